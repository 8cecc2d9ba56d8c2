//! Connections between nodes: authenticating peers, tracking their addresses, and the tasks that
//! carry frames.
//!
//! A node sends on the connections that it dials and receives on those that it accepts. Only a client's
//! connection carries frames both ways.

mod addresses;
mod anonymous_tls;
mod cluster;
mod data_loss;
mod discovery;
mod fence;
mod handshake;
mod inbound;
mod link;
mod mismatch;
mod network;
mod note;
mod paths;
mod receive;
mod round_trips;
mod seeds;
#[cfg(test)]
mod tests;
mod tls;
mod transport;

pub(crate) use addresses::Addresses;
pub use cluster::Cluster;
pub(crate) use discovery::discover;
pub(crate) use handshake::{FIRST_CLIENT, HandshakeError, INITIATOR, Peers, WAITING};
pub(crate) use inbound::{Asker, Inbound};
pub(crate) use network::Network;
pub(crate) use note::{Note, unwrap};
pub(crate) use round_trips::RoundTrips;
pub(crate) use seeds::{Target, identify};
pub use tls::PeerTls;
pub(crate) use transport::{Connection, read_some};
