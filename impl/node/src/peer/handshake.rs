//! Opens and accepts connections between nodes, and decides which nodes are accepted as peers.
//!
//! * `PEER-1`: If a secret is configured, both ends prove that they have it before anything else is
//!   exchanged.
//! * `PEER-2`: Two nodes with different cluster ids never exchange a replica's message.
//! * `PEER-3`: The acceptor *probes* the dialer: it connects to the address that its own
//!   configuration lists for the dialer's id. It refuses the dialer if a different process answers
//!   there under that id, unless that process is known to belong to another cluster. While either
//!   node has no cluster id, the acceptor also refuses if the probe gets no answer. A single wrong
//!   address therefore cannot merge two clusters, even at their first start.
//! * `PEER-4`: A peer whose release does not support [`FeatureLevel::OLDEST`] is refused, whichever
//!   end dials.
//! * `PEER-5`: A node that the acceptor does not list is accepted only if both have the same
//!   cluster id, and either one of them is a joined node or the acceptor has seeds. A client needs
//!   the secret, and must have either the same cluster id or none.
//! * `PEER-6`: If a secret is configured, a connection is encrypted, unless the other end proves
//!   that its release does not support [`FeatureLevel::ENCRYPTED_LINKS`]. The proofs cover both
//!   ends' reports, so nobody between two later releases can make them fall back to clear text.
//!
//! The messages are in [`ringleader_wire::cluster`].

use super::addresses::Addresses;
use super::cluster::{Cluster, are_foreign};
use super::seeds::Target;
use super::tls::PeerTls;
use super::transport::{self, Connection, Protection, step};
use crate::limits::{COMPARE_DELAY_MAX, HANDSHAKE_TIMEOUT, HELLO_TIMEOUT, PROBE_TIMEOUT};
use crate::system::{self, Stream};
use bytes::BytesMut;
use ringleader_protocols::host::NodeId;
use ringleader_wire::cluster::{
    FeatureLevel, HANDSHAKE_FRAME_LENGTH_MAX, Handshake, Identity, Nonce, Purpose, Rejection,
    Report,
};
use ringleader_wire::frame::{self, Frame, FrameError, Hello, Incarnation};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// What to do about a peer from which no rolling upgrade leads to this release.
const UPGRADE_STEP: &str = "stop all nodes and routers, upgrade them, and start them again";

/// The reason that a connection could not be established.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the other end does not follow the handshake")]
    Unexpected,
    #[error(
        "the other end closed the connection at the greeting: it is stopping, or it runs release \
         0.1.0, in which case {UPGRADE_STEP}"
    )]
    NoHandshake,
    #[error("the peer runs an older release, or is at an older feature level: {UPGRADE_STEP}")]
    Outdated(NodeId),
    #[error(
        "the peer connected without encryption, because something interrupted its TLS handshake"
    )]
    Unencrypted,
    #[error(
        "this is no peer address, and no node there tells its own: if it is an API address, the two \
         nodes do not have the same peer secret"
    )]
    OtherPort,
    #[error("{1}")]
    Rejected(NodeId, Rejection),
}

impl HandshakeError {
    /// Returns whether an operator must act. A peer that is merely down or starting never causes
    /// such an error.
    pub(crate) fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Rejected(_, why) => !matches!(why, Rejection::Unverified | Rejection::Unsettled),
            Self::Outdated(_) => true,
            // The TLS library uses this error kind when either end rejects a certificate.
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Frame(_)
            | Self::Unexpected
            | Self::NoHandshake
            | Self::Unencrypted
            | Self::OtherPort => false,
        }
    }
}

/// This node's identity and credentials, and the addresses of its peers.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) id: NodeId,
    pub(crate) incarnation: Incarnation,
    pub(crate) addresses: Addresses,
    pub(crate) tls: Option<PeerTls>,
    /// The node's view of its cluster. A [`crate::machine::Process`] has none. It does not use the
    /// handshake, and opens connections with only a [`Hello`].
    pub(crate) cluster: Option<Cluster>,
}

/// A connection on which both ends have accepted each other.
pub(crate) struct Established {
    pub(crate) stream: Connection,
    /// The bytes that were read from the other end after the end of the handshake.
    pub(crate) bytes: BytesMut,
    /// The highest feature level that the other end supports.
    pub(crate) supported: FeatureLevel,
}

/// An accepted connection, with the dialer's identity and purpose.
pub(crate) struct Accepted {
    pub(crate) connection: Established,
    pub(crate) hello: Dialer,
    pub(crate) purpose: Purpose,
}

/// The identities of the two ends, as stated in a greeting of either format.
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

/// The lowest client id. Clients choose random ids from this value upward, and all node ids are
/// below it.
pub(crate) const FIRST_CLIENT: NodeId = NodeId(1 << 63);

/// The id in the handshake of an empty node that waits for a cluster to be founded. A node that has
/// a store refuses a greeting that is not addressed to its own id.
pub(crate) const WAITING: NodeId = NodeId(FIRST_CLIENT.0 - 1);

/// The id in the handshake of the process that asks the waiting nodes to found a cluster.
pub(crate) const INITIATOR: NodeId = NodeId(FIRST_CLIENT.0 - 2);

impl Peers {
    fn tls(&self) -> Option<PeerTls> {
        self.cluster.as_ref().and_then(Cluster::tls).or_else(|| self.tls.clone())
    }

    fn has_secret(&self) -> bool {
        self.cluster.as_ref().is_some_and(Cluster::has_secret)
    }

    /// Returns the message for an error. For an embedded member, the message names the library's
    /// settings instead of the server's.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other texts need few changes")]
    pub(crate) fn explain(&self, error: &HandshakeError) -> String {
        if !self.cluster.as_ref().is_some_and(Cluster::is_embedded) {
            return error.to_string();
        }
        let text = match error {
            HandshakeError::Rejected(_, Rejection::Secret) => {
                "the two members do not have the same peer secret: check `Config::secret`"
            }
            HandshakeError::NoHandshake => "the other end closed the connection at the greeting",
            HandshakeError::Rejected(_, Rejection::Misdirected) => {
                "another member listens at that address, or one of the two members has not been added or was removed"
            }
            HandshakeError::Rejected(_, Rejection::Foreign) => {
                "the two members belong to different clusters: their names, founders, backups or kinds of state differ, \
                 or one is left over from an earlier cluster"
            }
            HandshakeError::Outdated(_) => {
                "the peer runs an older release of the library: stop all members, upgrade them, and start them again"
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

    /// Returns the ids of all known nodes except this one.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.addresses.nodes().into_iter().filter(|&peer| peer != self.id).collect()
    }

    /// Opens a connection to a peer.
    pub(crate) async fn dial(
        &self,
        to: NodeId,
        purpose: Purpose,
    ) -> Result<Established, HandshakeError> {
        let address = self.address(to)?;
        let Some(cluster) = &self.cluster else { return self.say_hello(to, &address).await };
        let greeting = self.greet(cluster, (Some(to), &address), purpose, HANDSHAKE_TIMEOUT);
        let (connection, report) = greeting.await?;
        // A repair connection is not probed, so a peer without a cluster id might belong to any
        // cluster.
        let is_doubtful = purpose == Purpose::Repair && is_less_known(report, cluster);
        if is_doubtful || !cluster.learn(report.identity) {
            return Err(HandshakeError::Rejected(to, Rejection::Foreign));
        }
        Ok(connection)
    }

    /// Opens a connection without a handshake.
    async fn say_hello(&self, to: NodeId, address: &Target) -> Result<Established, HandshakeError> {
        let hello = Frame::Hello(self.hello(to).ok_or(HandshakeError::Unexpected)?);
        let (mut stream, mut bytes) =
            (self.connect(address, HANDSHAKE_TIMEOUT).await?.0, Vec::new());
        frame::encode_into(&hello, &mut bytes);
        send(&mut stream, &bytes).await?;
        Ok(Established { stream, bytes: BytesMut::new(), supported: FeatureLevel::SUPPORTED })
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

    /// Asks the peers for the cluster's identity until it is settled. A node or client without a
    /// storage replica of group 0 has no other way to learn that the feature level has risen.
    pub(crate) async fn compare(&self) {
        let Some(cluster) = &self.cluster else { return };
        let mut delay = COMPARE_DELAY_MAX / 16;
        while !cluster.is_settled() {
            sleep(delay).await;
            delay = (delay * 2).min(COMPARE_DELAY_MAX);
            for peer in self.others().into_iter().take_while(|_| !cluster.is_settled()) {
                // Errors are ignored here, because the link to that peer reports them.
                if self.id < FIRST_CLIENT {
                    let _ = self.dial(peer, Purpose::Compare).await;
                } else if let Ok(address) = self.address(peer) {
                    // Dial under a fresh client id. A connection under the client's own id would
                    // replace its link.
                    let _ = Self::client(cluster.clone(), self.tls())
                        .dial_seed(cluster, &address)
                        .await;
                }
            }
        }
    }

    /// Returns the ids of both ends, or `None` unless both are configured nodes.
    fn hello(&self, to: NodeId) -> Option<Hello> {
        let (from, to) = (self.id.configured()?, to.configured()?);
        Some(Hello { from, to, incarnation: self.incarnation })
    }

    fn address(&self, of: NodeId) -> io::Result<Target> {
        let target = self.addresses.get(of).map(|it| Target::named(&it));
        target.ok_or_else(|| io::Error::other("the node's address is unknown"))
    }

    async fn connect(
        &self,
        target: &Target,
        limit: Duration,
    ) -> io::Result<(Connection, Protection)> {
        let (socket, tls) = (target.to_string(), self.tls());
        transport::to_peer((&socket, &target.name), (tls.as_ref(), self.has_secret()), limit).await
    }

    /// Runs the dialer's side of the handshake. Each step may take up to `limit`. The name lookup
    /// has a separate time limit.
    pub(crate) async fn greet(
        &self,
        cluster: &Cluster,
        (to, address): (Option<NodeId>, &Target),
        purpose: Purpose,
        limit: Duration,
    ) -> Result<(Established, Report), HandshakeError> {
        let ((mut stream, protection), mut bytes) =
            (self.connect(address, limit).await?, BytesMut::new());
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
        let proof = cluster.prove(&transcript(protection, &[greeting, challenge]));
        send(&mut stream, &Handshake::Proof(proof).encode()).await?;
        // Allow extra time for the verdict. The acceptor's probe takes as many steps as this
        // handshake, and may have to look up a name for the first time.
        let (limit, verdict) = (limit + 5 * began.elapsed(), receive(&mut stream, &mut bytes));
        let verdict = timeout(limit, verdict).await;
        let slow = |_| system::too_slow("the peer's check of this node's address", limit);
        let Handshake::Verdict(rejection, report, proof) = verdict.map_err(slow)?? else {
            return Err(HandshakeError::Unexpected);
        };
        let signed = [greeting, challenge, Handshake::Verdict(rejection, report, None)];
        match (rejection, report) {
            _ if !cluster.is_proven(&transcript(protection, &signed), proof) => {
                Err(HandshakeError::Rejected(to, Rejection::Secret))
            }
            (why, Some(theirs)) if is_outdated(own, theirs, purpose, why) => {
                Err(HandshakeError::Outdated(to))
            }
            (Some(why), _) => Err(HandshakeError::Rejected(to, why)),
            (None, Some(report)) if bytes.is_empty() || purpose == Purpose::Client => {
                Ok((Established { stream, bytes, supported: report.supported }, report))
            }
            (None, _) => Err(HandshakeError::Unexpected),
        }
    }

    /// Runs the acceptor's side of the handshake. The dialer has [`HELLO_TIMEOUT`] to identify
    /// itself. This node's probe has separate time limits.
    pub(crate) async fn accept(&self, stream: Stream) -> Result<Accepted, HandshakeError> {
        let (deadline, tls) = (Instant::now() + HELLO_TIMEOUT, self.tls());
        let securing = transport::from_peer(stream, (tls.as_ref(), self.has_secret()));
        let (mut stream, protection) = in_time(deadline, securing).await?;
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
        if !cluster.is_proven(&transcript(protection, &[greeting, challenge]), proof) {
            let verdict = Handshake::Verdict(Some(Rejection::Secret), None, None);
            send(&mut stream, &verdict.encode()).await?;
            return Err(HandshakeError::Rejected(hello.from, Rejection::Secret));
        }
        let could_encrypt =
            cluster.has_secret() && theirs.supported >= FeatureLevel::ENCRYPTED_LINKS;
        if could_encrypt && protection == Protection::None {
            return Err(HandshakeError::Unencrypted);
        }
        let rejection = self.judge(cluster, hello, purpose, theirs).await.err();
        let ours = Report::new(cluster.identity(), self.incarnation);
        let own = Some(ours);
        let signed = [greeting, challenge, Handshake::Verdict(rejection, own, None)];
        let verdict =
            Handshake::Verdict(rejection, own, cluster.prove(&transcript(protection, &signed)));
        send(&mut stream, &verdict.encode()).await?;
        if rejection == Some(Rejection::Level) && is_outdated(ours, theirs, purpose, rejection) {
            return Err(HandshakeError::Outdated(hello.from));
        }
        if let Some(why) = rejection {
            return Err(HandshakeError::Rejected(hello.from, why));
        }
        let connection = Established { stream, bytes, supported: theirs.supported };
        Ok(Accepted { connection, hello, purpose })
    }

    /// Checks whether a dialer that has proved the secret belongs to this cluster.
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
        if theirs.supported < FeatureLevel::OLDEST {
            return Err(Rejection::Level);
        }
        let ours = cluster.identity();
        if cluster.merged_with(theirs.identity).is_none() {
            return Err(Rejection::Foreign);
        }
        if theirs.identity.level > FeatureLevel::SUPPORTED || ours.level > theirs.supported {
            return Err(Rejection::Level);
        }
        // A client does not listen, so it cannot be probed. It learns the cluster id from this
        // node, so this node must have one.
        if purpose == Purpose::Client {
            return if ours.cluster.is_some() { Ok(()) } else { Err(Rejection::Unsettled) };
        }
        // A node under repair does not listen, so it cannot be probed. That is safe, because it
        // cannot change a replica.
        if purpose == Purpose::Repair {
            return Ok(());
        }
        match self.probe(cluster, hello.from).await {
            // The dialer has moved, and a node of another cluster has its old address.
            Ok(listed)
                if ours.cluster.is_some() && are_foreign(listed.identity, theirs.identity) => {}
            // A different process answers at the dialer's address. Refuse even if the cluster ids
            // match, because a cluster that was started from copied directories has the same id.
            Ok(listed) if listed.incarnation != hello.incarnation => {
                return Err(Rejection::Foreign);
            }
            Err(_) if ours.cluster.and(theirs.identity.cluster).is_none() => {
                return Err(Rejection::Unverified);
            }
            Ok(_) | Err(_) => {}
        }
        // A new store starts at the highest feature level. It must not pass that level on to a
        // cluster that may still have old members, so it is refused until that cluster has raised
        // its own level.
        let ours = cluster.identity();
        let is_ahead =
            |new: Identity, old: Identity| new.cluster.is_none() && new.level > old.level;
        if is_ahead(ours, theirs.identity) || is_ahead(theirs.identity, ours) {
            return Err(Rejection::Level);
        }
        if cluster.learn(theirs.identity) { Ok(()) } else { Err(Rejection::Foreign) }
    }

    /// Accepts a dialer that opens with a [`Hello`], if this node uses no handshake either.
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
        self.check_ids(hello, Purpose::Link)
            .map_err(|why| HandshakeError::Rejected(hello.from, why))?;
        // Of all releases of the server, only 0.1.0 has no handshake.
        if self.cluster.is_some() {
            return Err(HandshakeError::Outdated(hello.from));
        }
        let connection = Established { stream, bytes, supported: FeatureLevel::SUPPORTED };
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

/// Waits for one step of the dialer's side of the handshake, and fails at `deadline`.
async fn in_time<T, E: From<io::Error>>(
    deadline: Instant,
    part: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let slow = |_| system::too_slow("the dialer's introduction", HELLO_TIMEOUT);
    timeout_at(deadline, part).await.map_err(slow)?
}

/// Returns whether a handshake with this verdict must fail because the peer is too old.
///
/// A node that is behind only in its level learns the level from a peer's link. It learns nothing
/// from a client, which would then send commands that its cluster does not allow yet.
fn is_outdated(ours: Report, theirs: Report, purpose: Purpose, verdict: Option<Rejection>) -> bool {
    let is_behind = theirs.identity.level < ours.identity.level.min(FeatureLevel::OLDEST);
    let stays_behind = verdict == Some(Rejection::Level) || purpose == Purpose::Client;
    purpose != Purpose::Probe
        && (theirs.supported < FeatureLevel::OLDEST || is_behind && stays_behind)
}

/// Returns whether this node has a cluster id and the peer has none.
fn is_less_known(peer: Report, cluster: &Cluster) -> bool {
    peer.identity.cluster.is_none() && cluster.identity().cluster.is_some()
}

/// Returns the bytes that a proof covers. The dialer's proof covers two messages and the acceptor's
/// covers three, so neither can be replayed as the other. Over anonymous TLS, a proof also covers the
/// channel binding, so it is worthless on any other connection.
fn transcript(protection: Protection, messages: &[Handshake]) -> Vec<u8> {
    let binding = match &protection {
        Protection::Anonymous(binding) => binding.as_slice(),
        Protection::None | Protection::Certificates => &[],
    };
    binding.iter().copied().chain(messages.iter().flat_map(Handshake::encode)).collect()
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

/// Reads until `take` returns a value. Fails once more bytes are buffered than a handshake frame
/// can have.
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
