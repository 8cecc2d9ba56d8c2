//! Seeds: addresses at which some node of the cluster may listen, whatever its id.

use super::addresses::Addresses;
use super::cluster::Cluster;
use super::handshake::{Established, FIRST_CLIENT, HandshakeError, Peers};
use super::tls::PeerTls;
use super::transport::{read_some, step};
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::system;
use ringleader_protocols::host::NodeId;
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::{self, AnyFrame, PeerFrame};
use std::net::SocketAddr;
use std::{fmt, io};

/// The destination of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// A host and a port. With TLS, the certificate must name this host.
    pub(crate) name: String,
    /// The specific address to use, if the host has several.
    socket: Option<SocketAddr>,
}

impl Target {
    pub(crate) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), socket: None }
    }

    /// Resolves a name, and returns one target for each of its addresses.
    pub(crate) async fn resolve(name: &str) -> io::Result<Vec<Self>> {
        let mut sockets = system::resolve(name).await?;
        sockets.sort_unstable();
        sockets.dedup();
        // Treat one IPv4 and one IPv6 address as a single target. For example, `localhost` has both
        // for one machine, and a node listens on only one of them.
        let ipv4 = sockets.iter().filter(|it| it.is_ipv4()).count();
        if ipv4 <= 1 && sockets.len() - ipv4 <= 1 {
            return Ok(vec![Self::named(name)]);
        }
        Ok(sockets.into_iter().map(|it| Self { name: name.to_owned(), socket: Some(it) }).collect())
    }
}

/// Formats the address to connect to.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket {
            Some(socket) => socket.fmt(f),
            None => self.name.fmt(f),
        }
    }
}

/// The information that a node sends to a newly connected client.
pub(crate) struct Welcome {
    pub(crate) node: NodeId,
    /// The addresses that the node knows, its own included if it announces one.
    pub(crate) known: Vec<(NodeId, String)>,
}

pub(crate) fn random() -> u64 {
    let mut bytes = [0; 8];
    system::fill_random(&mut bytes).expect("the system has random numbers");
    u64::from_le_bytes(bytes)
}

impl Peers {
    /// Creates the identity of a client, which has a random id and knows no addresses yet.
    pub(crate) fn client(cluster: Cluster, tls: Option<PeerTls>) -> Self {
        let random = random();
        let (id, incarnation) = (NodeId(FIRST_CLIENT.0 | random), Incarnation(random));
        Self { id, incarnation, addresses: Addresses::default(), tls, cluster: Some(cluster) }
    }
}

/// Asks which node of the cluster listens at a target. Each call uses a new client id, because a node keeps
/// only the newest connection of a client.
pub(crate) async fn identify(
    cluster: &Cluster,
    tls: Option<&PeerTls>,
    target: &Target,
) -> Result<Welcome, HandshakeError> {
    let client = Peers::client(cluster.clone(), tls.cloned());
    let Established { mut stream, mut bytes, .. } = client.dial_seed(cluster, target).await?;
    loop {
        match peer::take(&mut bytes)? {
            None => {
                step("the welcome", HANDSHAKE_TIMEOUT, read_some(&mut stream, &mut bytes)).await?;
            }
            Some(AnyFrame::Peer(PeerFrame::Welcome(node, known))) => {
                return Ok(Welcome { node, known });
            }
            Some(_) => return Err(HandshakeError::Unexpected),
        }
    }
}
