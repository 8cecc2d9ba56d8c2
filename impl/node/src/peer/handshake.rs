//! Opens and accepts connections between nodes, and decides who is a peer.
//!
//! * `PEER-1` with a secret, both ends prove that they have it before anything else is exchanged.
//! * `PEER-2` two nodes with different cluster ids never exchange a replica's message.
//! * `PEER-3` the acceptor connects to the address at which its own configuration lists the dialer, and
//!   refuses if another process answers there under that id, unless that one is known to be of another
//!   cluster. While either node has no id, it also refuses if none does.
//!   One wrong address therefore cannot join two clusters, even at their first start.
//! * `PEER-4` a peer that knows no handshake is accepted only at feature level 1 and without a secret.
//! * `PEER-5` a node that the acceptor does not list is accepted only if one of the two has joined or the
//!   acceptor has seeds, and both have the same cluster id. A client needs the secret, and no id or the same one.
//!
//! The messages are in [`ringleader_wire::cluster`].

use super::addresses::Addresses;
use super::cluster::{Cluster, OldConnection, are_foreign};
use super::seeds::Target;
use super::tls::PeerTls;
use super::transport::{self, Connection, step};
use crate::limits::{COMPARE_DELAY_MAX, HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, PROBE_TIMEOUT};
use crate::system::{self, Stream};
use bytes::BytesMut;
use ringleader_core::host::NodeId;
use ringleader_wire::cluster::{
    FeatureLevel, HANDSHAKE_FRAME_LENGTH_MAX, Handshake, Identity, Nonce, Purpose, Rejection,
    Report,
};
use ringleader_wire::frame::{self, Frame, FrameError, Hello, Incarnation};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Why no connection came about.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the other end does not follow the handshake")]
    Unexpected,
    #[error("the other end closed the connection at the greeting")]
    NoHandshake,
    #[error("{1}")]
    Rejected(NodeId, Rejection),
}

impl HandshakeError {
    /// Whether an operator must act: a peer that is merely down or starting causes no such error.
    pub(crate) fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Rejected(_, why) => !matches!(why, Rejection::Unverified | Rejection::Unsettled),
            // How the TLS library reports a certificate that either end does not accept.
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Frame(_) | Self::Unexpected | Self::NoHandshake => false,
        }
    }

    /// Whether a step has taken too long.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::TimedOut)
    }
}

/// This node as its peers see it, and where it finds them.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) id: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) addresses: Addresses,
    pub(crate) tls: Option<PeerTls>,
    /// Without it the node knows no handshake, and opens connections with [`Hello`] alone.
    pub(crate) cluster: Option<Cluster>,
}

/// A connection on which both ends have accepted each other.
pub(crate) struct Established {
    pub(crate) stream: Connection,
    /// What the other end has sent after the handshake.
    pub(crate) bytes: BytesMut,
    /// The highest feature level that the other end supports.
    pub(crate) supported: FeatureLevel,
    /// Set if the other end is of feature level 1.
    pub(crate) old: Option<OldConnection>,
}

/// What a dialer wants from this node.
pub(crate) struct Accepted {
    pub(crate) connection: Established,
    pub(crate) hello: Dialer,
    pub(crate) purpose: Purpose,
}

/// What a greeting of either form says about the two ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dialer {
    pub(crate) from: NodeId,
    to: Option<NodeId>,
    pub(crate) incarnation: Incarnation,
}

impl From<Hello> for Dialer {
    fn from(Hello { from, to, incarnation }: Hello) -> Self {
        Self { from: from.into(), to: Some(to.into()), incarnation }
    }
}

/// Clients choose random ids from here on. No node has one.
pub(crate) const FIRST_CLIENT: NodeId = NodeId(1 << 63);

impl Peers {
    fn tls(&self) -> Option<PeerTls> {
        self.cluster.as_ref().and_then(Cluster::tls).or_else(|| self.tls.clone())
    }

    /// The text of an error. For an embedded member it names the library's settings instead of the server's.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other texts need few changes")]
    pub(crate) fn explain(&self, error: &HandshakeError) -> String {
        if !self.cluster.as_ref().is_some_and(Cluster::is_embedded) {
            return error.to_string();
        }
        let text = match error {
            HandshakeError::Rejected(_, Rejection::Secret) => {
                "the two members do not have the same peer secret: check `Config::secret`"
            }
            HandshakeError::Rejected(_, Rejection::Misdirected) => {
                "another member listens at that address, or one of the two members has not been added or was removed"
            }
            HandshakeError::Rejected(_, Rejection::Foreign) => {
                "the two members belong to different clusters: their names, founders, backups or kinds of state differ, \
                 or one is left over from an earlier cluster or runs an earlier release of the library"
            }
            _ => {
                return error
                    .to_string()
                    .replace("peer_tls", "`Config::tls`")
                    .replace("a peer address", "a member's address");
            }
        };
        text.to_owned()
    }

    /// The other nodes.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.addresses.nodes().into_iter().filter(|&peer| peer != self.id).collect()
    }

    /// Opens a connection to a peer, without a handshake if that peer knows none.
    pub(crate) async fn dial(
        &self,
        to: NodeId,
        purpose: Purpose,
    ) -> Result<Established, HandshakeError> {
        let (mut old, address) = (None, self.address(to)?);
        if let Some(cluster) = &self.cluster {
            let greeting = self.greet(cluster, (Some(to), &address), purpose, HANDSHAKE_TIMEOUT);
            let may_be_old = matches!(purpose, Purpose::Link | Purpose::Repair);
            match greeting.await {
                // A repair is not probed, so a peer without an id might belong to any cluster.
                Ok((_, report)) if purpose == Purpose::Repair && is_less_known(report, cluster) => {
                    return Err(HandshakeError::Rejected(to, Rejection::Foreign));
                }
                Ok((connection, report)) if cluster.learn(report.identity) => {
                    cluster.note_support(to, report.supported);
                    return Ok(connection);
                }
                Ok(_) => return Err(HandshakeError::Rejected(to, Rejection::Foreign)),
                Err(HandshakeError::NoHandshake) if may_be_old && self.hello(to).is_some() => {
                    old = Some(cluster.admit_old(to).ok_or(HandshakeError::NoHandshake)?);
                }
                Err(error) => return Err(error),
            }
        }
        let hello = Frame::Hello(self.hello(to).ok_or(HandshakeError::NoHandshake)?);
        let (mut stream, mut bytes) =
            (self.connect(&address, HANDSHAKE_TIMEOUT).await?, Vec::new());
        frame::encode_into(&hello, &mut bytes);
        send(&mut stream, &bytes).await?;
        Ok(Established { stream, bytes: BytesMut::new(), supported: FeatureLevel::FIRST, old })
    }

    /// Opens a client's connection to whichever node listens at `address`.
    pub(crate) async fn dial_seed(
        &self,
        cluster: &Cluster,
        address: &Target,
    ) -> Result<Established, HandshakeError> {
        let greeting = self.greet(cluster, (None, address), Purpose::Client, HANDSHAKE_TIMEOUT);
        let (connection, report) = greeting.await?;
        let foreign = HandshakeError::Rejected(self.id, Rejection::Foreign);
        if cluster.learn(report.identity) { Ok(connection) } else { Err(foreign) }
    }

    /// Asks which process listens at a peer's address.
    pub(crate) async fn probe(
        &self,
        cluster: &Cluster,
        to: NodeId,
    ) -> Result<Report, HandshakeError> {
        let address = self.address(to)?;
        Ok(self.greet(cluster, (Some(to), &address), Purpose::Probe, PROBE_TIMEOUT).await?.1)
    }

    /// Asks the peers for the cluster's identity until it is settled. Without a storage replica of group 0,
    /// a node or a client learns in no other way that the level has risen.
    pub(crate) async fn compare(&self) {
        let Some(cluster) = &self.cluster else { return };
        let mut delay = COMPARE_DELAY_MAX / 16;
        while !cluster.is_settled() {
            sleep(delay).await;
            delay = (delay * 2).min(COMPARE_DELAY_MAX);
            for peer in self.others().into_iter().take_while(|_| !cluster.is_settled()) {
                // The link to that peer reports what is wrong.
                if self.id < FIRST_CLIENT {
                    let _ = self.dial(peer, Purpose::Compare).await;
                } else if let Ok(address) = self.address(peer) {
                    // Under its own id, the connection would replace the client's link.
                    let _ = Self::client(cluster.clone(), self.tls())
                        .dial_seed(cluster, &address)
                        .await;
                }
            }
        }
    }

    /// The greeting that every release knows, if both nodes are configured ones.
    fn hello(&self, to: NodeId) -> Option<Hello> {
        let (from, to) = (self.id.configured()?, to.configured()?);
        Some(Hello { from, to, incarnation: self.incarnation })
    }

    fn address(&self, of: NodeId) -> io::Result<Target> {
        let target = self.addresses.get(of).map(|it| Target::named(&it));
        target.ok_or_else(|| io::Error::other("the node's address is unknown"))
    }

    async fn connect(&self, target: &Target, limit: Duration) -> io::Result<Connection> {
        let (socket, tls) = (target.to_string(), self.tls());
        transport::to_peer((&socket, &target.name), tls.as_ref(), limit).await
    }

    /// The dialer's half of the handshake. Each step may take `limit`, and the name lookup has its own.
    pub(crate) async fn greet(
        &self,
        cluster: &Cluster,
        (to, address): (Option<NodeId>, &Target),
        purpose: Purpose,
        limit: Duration,
    ) -> Result<(Established, Report), HandshakeError> {
        let (mut stream, mut bytes) = (self.connect(address, limit).await?, BytesMut::new());
        let own = Report::new(cluster.identity(), self.incarnation);
        let greeting = match to.and_then(|to| self.hello(to)) {
            Some(hello) => Handshake::Greeting(hello, purpose, own, nonce()?),
            None => Handshake::NodeGreeting(self.id, to, purpose, own, nonce()?),
        };
        let to = to.unwrap_or(self.id);
        send(&mut stream, &greeting.encode()).await?;
        let (began, answer) = (Instant::now(), receive(&mut stream, &mut bytes));
        let challenge = match step("the answer to the greeting", limit, answer).await {
            Ok(challenge @ Handshake::Challenge(_)) => challenge,
            Ok(_) => return Err(HandshakeError::Unexpected),
            Err(HandshakeError::Io(error)) if is_hang_up(&error) => {
                return Err(HandshakeError::NoHandshake);
            }
            Err(error) => return Err(error),
        };
        let proof = cluster.prove(&transcript(&[greeting, challenge]));
        send(&mut stream, &Handshake::Proof(proof).encode()).await?;
        // The acceptor's probe takes as many steps as this handshake, and may be the first to look up a name.
        let (limit, verdict) = (limit + 5 * began.elapsed(), receive(&mut stream, &mut bytes));
        let verdict = timeout(limit, verdict).await;
        let slow = |_| system::too_slow("the peer's check of this node's address", limit);
        let Handshake::Verdict(rejection, report, proof) = verdict.map_err(slow)?? else {
            return Err(HandshakeError::Unexpected);
        };
        let signed = [greeting, challenge, Handshake::Verdict(rejection, report, None)];
        match (rejection, report) {
            _ if !cluster.is_proven(&transcript(&signed), proof) => {
                Err(HandshakeError::Rejected(to, Rejection::Secret))
            }
            (Some(why), _) => Err(HandshakeError::Rejected(to, why)),
            (None, Some(report)) if bytes.is_empty() || purpose == Purpose::Client => {
                Ok((Established { stream, bytes, supported: report.supported, old: None }, report))
            }
            (None, _) => Err(HandshakeError::Unexpected),
        }
    }

    /// The acceptor's half. The dialer has [`HELLO_TIMEOUT`] to introduce itself, and this node's probe has its own limits.
    pub(crate) async fn accept(&self, stream: Stream) -> Result<Accepted, HandshakeError> {
        let (deadline, tls) = (Instant::now() + HELLO_TIMEOUT, self.tls());
        let mut stream = in_time(deadline, transport::from_peer(stream, tls.as_ref())).await?;
        let mut bytes = BytesMut::new();
        let first = read_until(&mut stream, &mut bytes, |it| Ok(Handshake::is_next(it)));
        let is_handshake = in_time(deadline, first).await?;
        let Some(cluster) = self.cluster.as_ref().filter(|_| is_handshake) else {
            return self.accept_hello(stream, bytes, deadline).await;
        };
        let greeting = in_time(deadline, receive(&mut stream, &mut bytes)).await?;
        let (hello, purpose, theirs) = match greeting {
            Handshake::Greeting(hello, purpose, theirs, _) => (hello.into(), purpose, theirs),
            Handshake::NodeGreeting(from, to, purpose, theirs, _) => {
                (Dialer { from, to, incarnation: theirs.incarnation }, purpose, theirs)
            }
            Handshake::Challenge(_) | Handshake::Proof(_) | Handshake::Verdict(..) | _ => {
                return Err(HandshakeError::Unexpected);
            }
        };
        let challenge = Handshake::Challenge(nonce()?);
        send(&mut stream, &challenge.encode()).await?;
        let Handshake::Proof(proof) = in_time(deadline, receive(&mut stream, &mut bytes)).await?
        else {
            return Err(HandshakeError::Unexpected);
        };
        if !cluster.is_proven(&transcript(&[greeting, challenge]), proof) {
            let verdict = Handshake::Verdict(Some(Rejection::Secret), None, None);
            send(&mut stream, &verdict.encode()).await?;
            return Err(HandshakeError::Rejected(hello.from, Rejection::Secret));
        }
        let rejection = self.judge(cluster, hello, purpose, theirs).await.err();
        let own = Some(Report::new(cluster.identity(), self.incarnation));
        let signed = [greeting, challenge, Handshake::Verdict(rejection, own, None)];
        let verdict = Handshake::Verdict(rejection, own, cluster.prove(&transcript(&signed)));
        send(&mut stream, &verdict.encode()).await?;
        if let Some(why) = rejection {
            return Err(HandshakeError::Rejected(hello.from, why));
        }
        let connection = Established { stream, bytes, supported: theirs.supported, old: None };
        Ok(Accepted { connection, hello, purpose })
    }

    /// Whether a dialer that has the secret belongs to this cluster.
    async fn judge(
        &self,
        cluster: &Cluster,
        hello: Dialer,
        purpose: Purpose,
        theirs: Report,
    ) -> Result<(), Rejection> {
        self.check_ids(hello, purpose)?;
        if purpose == Purpose::Probe {
            return Ok(());
        }
        let ours = cluster.identity();
        if cluster.merged_with(theirs.identity).is_none() {
            return Err(Rejection::Foreign);
        }
        if theirs.identity.level > FeatureLevel::SUPPORTED || ours.level > theirs.supported {
            return Err(Rejection::Level);
        }
        // A client does not listen. It learns the id, so there must be one.
        if purpose == Purpose::Client {
            let is_ready = ours.cluster.is_some() && ours.level >= FeatureLevel::THIRD;
            return if is_ready { Ok(()) } else { Err(Rejection::Unsettled) };
        }
        // A node under repair does not listen, and cannot change a replica.
        if purpose == Purpose::Repair {
            return Ok(());
        }
        match self.probe(cluster, hello.from).await {
            // The dialer has moved, and a node of another cluster has its old address.
            Ok(listed)
                if ours.cluster.is_some() && are_foreign(listed.identity, theirs.identity) => {}
            // Also with equal ids: a cluster that was started from copied directories has the same one.
            Ok(listed) if listed.incarnation != hello.incarnation => {
                return Err(Rejection::Foreign);
            }
            Err(_) if ours.cluster.and(theirs.identity.cluster).is_none() => {
                return Err(Rejection::Unverified);
            }
            Ok(_) | Err(_) => {}
        }
        cluster.note_support(hello.from, theirs.supported);
        // A new store begins at the highest level. It must not pass that level on to a cluster that
        // may still have old members: it waits until that cluster has raised its own.
        let ours = cluster.identity();
        let is_ahead =
            |new: Identity, old: Identity| new.cluster.is_none() && new.level > old.level;
        if is_ahead(ours, theirs.identity) || is_ahead(theirs.identity, ours) {
            return Err(Rejection::Level);
        }
        if cluster.learn(theirs.identity) { Ok(()) } else { Err(Rejection::Foreign) }
    }

    /// Accepts a dialer that knows no handshake.
    async fn accept_hello(
        &self,
        mut stream: Connection,
        mut bytes: BytesMut,
        deadline: Instant,
    ) -> Result<Accepted, HandshakeError> {
        let first = read_until(&mut stream, &mut bytes, frame::take);
        let Frame::Hello(hello) = in_time(deadline, first).await? else {
            return Err(HandshakeError::Unexpected);
        };
        let hello = Dialer::from(hello);
        let rejected = |why| HandshakeError::Rejected(hello.from, why);
        self.check_ids(hello, Purpose::Link).map_err(rejected)?;
        let mut old = None;
        if let Some(cluster) = &self.cluster {
            if !cluster.is_proven(&[], None) {
                return Err(rejected(Rejection::Secret));
            }
            if cluster.identity().level == FeatureLevel::FIRST {
                match self.probe(cluster, hello.from).await {
                    // An old node hangs up; its `repair` holds the port and does not answer.
                    Err(HandshakeError::NoHandshake) => {}
                    Err(error) if error.is_timeout() => {}
                    // The dialer is not the listed peer, or took this node for an old one.
                    Ok(_) | Err(_) => return Err(rejected(Rejection::Unverified)),
                }
            }
            old = Some(cluster.admit_old(hello.from).ok_or_else(|| rejected(Rejection::Level))?);
        }
        let connection = Established { stream, bytes, supported: FeatureLevel::FIRST, old };
        Ok(Accepted { connection, hello, purpose: Purpose::Link })
    }

    fn check_ids(
        &self,
        Dialer { from, to, .. }: Dialer,
        purpose: Purpose,
    ) -> Result<(), Rejection> {
        let is_right = if purpose == Purpose::Client || from >= FIRST_CLIENT {
            purpose == Purpose::Client && from >= FIRST_CLIENT && to.is_none_or(|to| to == self.id)
        } else {
            // Configured nodes list each other, unless they may move.
            let must_be_listed =
                from.configured().and(self.id.configured()).is_some() && !self.addresses.may_move();
            let is_listed = self.addresses.get(from).is_some();
            to == Some(self.id) && from != self.id && (is_listed || !must_be_listed)
        };
        if is_right { Ok(()) } else { Err(Rejection::Misdirected) }
    }
}

/// Waits for a part of the dialer's introduction.
async fn in_time<T, E: From<io::Error>>(
    deadline: Instant,
    part: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let slow = |_| system::too_slow("the dialer's introduction", HELLO_TIMEOUT);
    timeout_at(deadline, part).await.map_err(slow)?
}

/// Whether this node knows its cluster id and the peer knows none.
fn is_less_known(peer: Report, cluster: &Cluster) -> bool {
    peer.identity.cluster.is_none() && cluster.identity().cluster.is_some()
}

/// What a proof covers. The dialer's has two messages and the acceptor's three, so neither can stand for
/// the other.
fn transcript(messages: &[Handshake]) -> Vec<u8> {
    messages.iter().flat_map(Handshake::encode).collect()
}

fn nonce() -> io::Result<Nonce> {
    let mut nonce = Nonce::default();
    system::fill_random(&mut nonce).map(|()| nonce)
}

fn is_hang_up(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

async fn send(stream: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

async fn receive(
    stream: &mut Connection,
    bytes: &mut BytesMut,
) -> Result<Handshake, HandshakeError> {
    read_until(stream, bytes, Handshake::take).await
}

/// Reads until `take` finds something, but no more than a handshake needs.
async fn read_until<T>(
    stream: &mut Connection,
    bytes: &mut BytesMut,
    take: impl Fn(&mut BytesMut) -> Result<Option<T>, FrameError>,
) -> Result<T, HandshakeError> {
    loop {
        super::mismatch::check_protocol(bytes)?;
        if let Some(found) = take(bytes)? {
            return Ok(found);
        }
        if bytes.len() >= HANDSHAKE_FRAME_LENGTH_MAX {
            return Err(HandshakeError::Unexpected);
        }
        bytes.reserve(HANDSHAKE_FRAME_LENGTH_MAX);
        if stream.read_buf(bytes).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
}
