//! Opens and accepts connections between nodes, and decides who is a peer.
//!
//! * `PEER-1` with a secret, both ends prove that they have it before anything else is exchanged.
//! * `PEER-2` two nodes with different cluster ids never exchange a replica's message.
//! * `PEER-3` the acceptor connects to the address at which its own configuration lists the dialer, and
//!   refuses if another process answers there. While either node has no id, it also refuses if none does.
//!   One wrong address therefore cannot join two clusters, even at their first start.
//! * `PEER-4` a peer that knows no handshake is accepted only at feature level 1 and without a secret.
//!
//! The messages are in [`ringleader_wire::cluster`].

use crate::cluster::{Cluster, OldConnection, are_foreign};
use crate::limits::{COMPARE_DELAY_MAX, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, PROBE_TIMEOUT};
use crate::transport::{self, Connection, PeerTls};
use bytes::BytesMut;
use ring::rand::{SecureRandom as _, SystemRandom};
use ringleader_core::ids::ReplicaId;
use ringleader_wire::cluster::{
    FeatureLevel, HANDSHAKE_FRAME_LENGTH_MAX, Handshake, Nonce, Purpose, Rejection, Report,
};
use ringleader_wire::frame::{self, Frame, FrameError, Hello, Incarnation};
use std::collections::BTreeMap;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

/// Why no connection came about.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the handshake timed out")]
    Timeout(#[from] Elapsed),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the other end does not follow the handshake")]
    Unexpected,
    #[error("the other end closed the connection at the greeting")]
    NoHandshake,
    #[error("{1}")]
    Rejected(ReplicaId, Rejection),
}

impl HandshakeError {
    /// Whether an operator must act: a peer that is merely down or starting causes no such error.
    pub(crate) fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Rejected(_, why) => *why != Rejection::Unverified,
            // How the TLS library reports a certificate that either end does not accept.
            Self::Io(error) => error.kind() == io::ErrorKind::InvalidData,
            Self::Timeout(_) | Self::Frame(_) | Self::Unexpected | Self::NoHandshake => false,
        }
    }
}

/// This node as its peers see it, and where it finds them.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) id: ReplicaId,
    pub(crate) incarnation: Incarnation,
    /// Everybody whose greeting is accepted, member or not.
    pub(crate) addresses: BTreeMap<ReplicaId, String>,
    pub(crate) tls: Option<PeerTls>,
    /// Without it the node knows no handshake, and opens connections with [`Hello`] alone.
    pub(crate) cluster: Option<Cluster>,
}

/// A connection on which both ends have accepted each other.
pub(crate) struct Established {
    pub(crate) stream: Connection,
    /// Set if the other end is of feature level 1.
    pub(crate) old: Option<OldConnection>,
}

/// What a dialer wants from this node.
pub(crate) struct Accepted {
    pub(crate) connection: Established,
    pub(crate) hello: Hello,
    pub(crate) purpose: Purpose,
}

impl Peers {
    /// The other nodes.
    pub(crate) fn others(&self) -> impl Iterator<Item = ReplicaId> {
        self.addresses.keys().copied().filter(|&peer| peer != self.id)
    }

    /// Opens a connection to a peer, without a handshake if that peer knows none.
    pub(crate) async fn dial(
        &self,
        to: ReplicaId,
        purpose: Purpose,
    ) -> Result<Established, HandshakeError> {
        let mut old = None;
        if let Some(cluster) = &self.cluster {
            match timeout(HANDSHAKE_TIMEOUT, self.greet(cluster, to, purpose)).await? {
                // A repair is not probed, so a peer without an id might be anybody's.
                Ok((_, report)) if purpose == Purpose::Repair && is_less_known(report, cluster) => {
                    return Err(HandshakeError::Rejected(to, Rejection::Foreign));
                }
                Ok((stream, report)) if cluster.learn(report.identity) => {
                    cluster.note_support(to, report.supported);
                    return Ok(Established { stream, old: None });
                }
                Ok(_) => return Err(HandshakeError::Rejected(to, Rejection::Foreign)),
                Err(HandshakeError::NoHandshake) if purpose != Purpose::Compare => {
                    old = Some(cluster.admit_old(to).ok_or(HandshakeError::NoHandshake)?);
                }
                Err(error) => return Err(error),
            }
        }
        let mut stream = self.connect(to).await?;
        let mut hello = Vec::new();
        frame::encode_into(&Frame::Hello(self.hello(to)), &mut hello);
        send(&mut stream, &hello).await?;
        Ok(Established { stream, old })
    }

    /// Asks which process listens at a peer's address.
    pub(crate) async fn probe(
        &self,
        cluster: &Cluster,
        to: ReplicaId,
    ) -> Result<Report, HandshakeError> {
        Ok(timeout(PROBE_TIMEOUT, self.greet(cluster, to, Purpose::Probe)).await??.1)
    }

    /// Asks the peers for the cluster's identity until it is settled. A log replica learns it in no other
    /// way, because it applies nothing.
    pub(crate) async fn compare(&self) {
        let Some(cluster) = &self.cluster else { return };
        let mut delay = COMPARE_DELAY_MAX / 16;
        while !cluster.is_settled() {
            sleep(delay).await;
            delay = (delay * 2).min(COMPARE_DELAY_MAX);
            for peer in self.others().take_while(|_| !cluster.is_settled()) {
                // The link to that peer reports what is wrong.
                let _ = self.dial(peer, Purpose::Compare).await;
            }
        }
    }

    fn hello(&self, to: ReplicaId) -> Hello {
        Hello { from: self.id, to, incarnation: self.incarnation }
    }

    async fn connect(&self, to: ReplicaId) -> Result<Connection, HandshakeError> {
        let connecting = transport::to_peer(&self.addresses[&to], self.tls.as_ref());
        Ok(timeout(CONNECT_TIMEOUT, connecting).await??)
    }

    /// The dialer's half of the handshake.
    async fn greet(
        &self,
        cluster: &Cluster,
        to: ReplicaId,
        purpose: Purpose,
    ) -> Result<(Connection, Report), HandshakeError> {
        let (mut stream, mut bytes) = (self.connect(to).await?, BytesMut::new());
        let own = Report::new(cluster.identity(), self.incarnation);
        let greeting = Handshake::Greeting(self.hello(to), purpose, own, nonce()?);
        send(&mut stream, &greeting.encode()).await?;
        let challenge = match receive(&mut stream, &mut bytes).await {
            Ok(challenge @ Handshake::Challenge(_)) => challenge,
            Ok(_) => return Err(HandshakeError::Unexpected),
            Err(HandshakeError::Io(error)) if is_hang_up(&error) => {
                return Err(HandshakeError::NoHandshake);
            }
            Err(error) => return Err(error),
        };
        let proof = cluster.prove(&transcript(&[greeting, challenge]));
        send(&mut stream, &Handshake::Proof(proof).encode()).await?;
        let Handshake::Verdict(rejection, report, proof) = receive(&mut stream, &mut bytes).await?
        else {
            return Err(HandshakeError::Unexpected);
        };
        let signed = [greeting, challenge, Handshake::Verdict(rejection, report, None)];
        match (rejection, report) {
            _ if !cluster.is_proven(&transcript(&signed), proof) => {
                Err(HandshakeError::Rejected(to, Rejection::Secret))
            }
            (Some(why), _) => Err(HandshakeError::Rejected(to, why)),
            (None, Some(report)) if bytes.is_empty() => Ok((stream, report)),
            (None, _) => Err(HandshakeError::Unexpected),
        }
    }

    /// The acceptor's half. What the dialer sent after it stays in `bytes`.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        bytes: &mut BytesMut,
    ) -> Result<Accepted, HandshakeError> {
        let mut stream = transport::from_peer(stream, self.tls.as_ref()).await?;
        let is_handshake = read_until(&mut stream, bytes, |it| Ok(Handshake::is_next(it))).await?;
        let Some(cluster) = self.cluster.as_ref().filter(|_| is_handshake) else {
            return self.accept_hello(stream, bytes).await;
        };
        let greeting = receive(&mut stream, bytes).await?;
        let Handshake::Greeting(hello, purpose, theirs, _) = greeting else {
            return Err(HandshakeError::Unexpected);
        };
        let challenge = Handshake::Challenge(nonce()?);
        send(&mut stream, &challenge.encode()).await?;
        let Handshake::Proof(proof) = receive(&mut stream, bytes).await? else {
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
        match rejection {
            Some(why) => Err(HandshakeError::Rejected(hello.from, why)),
            None => Ok(Accepted { connection: Established { stream, old: None }, hello, purpose }),
        }
    }

    /// Whether a dialer that has the secret belongs to this cluster.
    async fn judge(
        &self,
        cluster: &Cluster,
        hello: Hello,
        purpose: Purpose,
        theirs: Report,
    ) -> Result<(), Rejection> {
        self.check_ids(hello)?;
        if purpose == Purpose::Probe {
            return Ok(());
        }
        let ours = cluster.identity();
        if are_foreign(ours, theirs.identity) {
            return Err(Rejection::Foreign);
        }
        if theirs.identity.level > FeatureLevel::SUPPORTED || ours.level > theirs.supported {
            return Err(Rejection::Level);
        }
        // A node under repair does not listen, and cannot change a replica.
        if purpose == Purpose::Repair {
            return Ok(());
        }
        match self.probe(cluster, hello.from).await {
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
        let is_raised = ours.cluster.or(theirs.identity.cluster).is_some();
        if !is_raised && ours.level != theirs.identity.level {
            return Err(Rejection::Level);
        }
        if cluster.learn(theirs.identity) { Ok(()) } else { Err(Rejection::Foreign) }
    }

    /// Accepts a dialer that knows no handshake.
    async fn accept_hello(
        &self,
        mut stream: Connection,
        bytes: &mut BytesMut,
    ) -> Result<Accepted, HandshakeError> {
        let Frame::Hello(hello) = read_until(&mut stream, bytes, frame::take).await? else {
            return Err(HandshakeError::Unexpected);
        };
        let rejected = |why| HandshakeError::Rejected(hello.from, why);
        self.check_ids(hello).map_err(rejected)?;
        let mut old = None;
        if let Some(cluster) = &self.cluster {
            if !cluster.is_proven(&[], None) {
                return Err(rejected(Rejection::Secret));
            }
            if cluster.identity().level == FeatureLevel::FIRST {
                match self.probe(cluster, hello.from).await {
                    // An old node hangs up; its `repair` holds the port and does not answer.
                    Err(HandshakeError::NoHandshake | HandshakeError::Timeout(_)) => {}
                    // The dialer is not the listed peer, or took this node for an old one.
                    Ok(_) | Err(_) => return Err(rejected(Rejection::Unverified)),
                }
            }
            old = Some(cluster.admit_old(hello.from).ok_or_else(|| rejected(Rejection::Level))?);
        }
        Ok(Accepted { connection: Established { stream, old }, hello, purpose: Purpose::Link })
    }

    fn check_ids(&self, Hello { from, to, .. }: Hello) -> Result<(), Rejection> {
        let is_right = to == self.id && self.others().any(|peer| peer == from);
        if is_right { Ok(()) } else { Err(Rejection::Misdirected) }
    }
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
    let filled = SystemRandom::new().fill(&mut nonce);
    filled.map(|()| nonce).map_err(|_| io::Error::other("the system has no random numbers"))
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
