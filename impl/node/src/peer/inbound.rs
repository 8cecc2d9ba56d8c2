//! The listener on the peer port, and the connections that it accepts.

use super::INITIATOR;
use super::handshake::{Accepted, Dialer, Established, HandshakeError};
use super::network::Network;
use super::receive::{Closed, Receiver, Sender};
use super::transport::Connection;
use crate::input::Input;
use crate::limits::{ACCEPT_RETRY_DELAY, HELLO_TIMEOUT, INBOUND_CONNECTIONS_MAX, WARNINGS_MAX};
use crate::system::{Listener, Stream};
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::NodeId;
use ringleader_wire::cluster::{Purpose, Rejection};
use ringleader_wire::frame::{GroupNumber, Layout};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// A peer that is waiting for a copy of a group's state, with which to repair its store.
pub(crate) struct Asker {
    pub(crate) from: ReplicaId,
    pub(crate) group: GroupNumber,
    pub(crate) layout: Layout,
    pub(crate) stream: Connection,
}

/// Accepts connections of peers and clients.
#[derive(Debug)]
pub(crate) struct Inbound {
    network: Rc<Network>,
    /// The signal that closes each dialer's newest connection. The key's flag is true for the
    /// separate connection that carries snapshots.
    newest: RefCell<BTreeMap<(NodeId, bool), Rc<Notify>>>,
    /// The connections that have not yet been accepted as a peer's or a client's, oldest first.
    pending: RefCell<BTreeMap<u64, AbortHandle>>,
    /// The rejections that have been logged as warnings. Each is logged only once, because a
    /// rejected node retries five times a second.
    warned: RefCell<BTreeSet<(IpAddr, Option<NodeId>, String)>>,
    /// The channel to the task that takes over the connections of nodes that request a repair.
    askers: Option<mpsc::Sender<Asker>>,
}

impl Inbound {
    pub(crate) fn new(network: Rc<Network>, askers: Option<mpsc::Sender<Asker>>) -> Self {
        let (newest, pending, warned) = Default::default();
        Self { network, newest, pending, warned, askers }
    }

    /// Accepts connections until the node stops.
    pub(crate) async fn run(self, listener: Listener) {
        let inbound = Rc::new(self);
        // When this task is dropped, the set is dropped too, which closes all connections.
        let mut connections = JoinSet::new();
        for number in 0_u64.. {
            if inbound.network.inputs.is_closed() {
                return;
            }
            let (stream, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // The likely cause is a lack of file descriptors, so wait for connections to
                    // close.
                    tracing::warn!(%error, "cannot accept a connection from a peer");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            if inbound.pending.borrow().len() >= INBOUND_CONNECTIONS_MAX {
                // Drop the oldest pending connection, so that idle unauthenticated connections
                // cannot lock out a peer.
                let oldest = inbound.pending.borrow_mut().pop_first();
                if let Some((_, task)) = oldest {
                    task.abort();
                }
                connections.join_next().await;
            }
            let task = connections.spawn_local(Rc::clone(&inbound).serve(number, stream, address));
            inbound.pending.borrow_mut().insert(number, task);
        }
    }

    async fn serve(self: Rc<Self>, number: u64, stream: Stream, address: SocketAddr) {
        let closed = match self.network.peers.accept(stream).await {
            Ok(Accepted { connection, hello, purpose: Purpose::Repair }) => {
                let asking = self.receive(connection, hello, Sender::Repair);
                Some(timeout(HELLO_TIMEOUT, asking).await.unwrap_or(Closed::Unexpected))
            }
            Ok(accepted) if !matches!(accepted.purpose, Purpose::Probe | Purpose::Compare) => {
                self.pending.borrow_mut().remove(&number);
                let is_client = accepted.purpose == Purpose::Client;
                let closed = self.serve_until_replaced(accepted).await;
                // Do not log a client that hangs up. A search for a peer connects as a client and
                // hangs up every few seconds.
                Some(closed).filter(|it| !(is_client && matches!(it, Closed::Io(_))))
            }
            // A probe or a comparison ends with the handshake's verdict.
            Ok(_) => None,
            Err(error) => {
                self.report(address, &error);
                None
            }
        };
        self.pending.borrow_mut().remove(&number);
        if let Some(reason) = closed {
            tracing::info!(%address, %reason, "closed a connection on the peer port");
        }
    }

    /// Warns once about each misconfigured dialer.
    fn report(&self, address: SocketAddr, error: &HandshakeError) {
        let claims =
            if let HandshakeError::Rejected(peer, _) | HandshakeError::Outdated(peer) = error {
                Some(*peer)
            } else {
                None
            };
        let mut warned = self.warned.borrow_mut();
        // Deduplicate by the text before the colon, because a certificate error includes the
        // current time after it.
        let reason = error.to_string().split(':').next().unwrap_or_default().to_owned();
        // This refusal is expected: it is how `init` finds out that a node has a store.
        let is_expected =
            matches!(error, HandshakeError::Rejected(INITIATOR, Rejection::Misdirected));
        let is_news = error.is_misconfiguration()
            && !is_expected
            && warned.len() < WARNINGS_MAX
            && warned.insert((address.ip(), claims, reason));
        let (claims, error) = (claims.map(|it| it.0), self.network.peers.explain(error));
        if is_news {
            tracing::warn!(%address, claims, reason = %error, "refused a node on the peer port");
        } else {
            tracing::debug!(%address, claims, reason = %error, "refused a node on the peer port");
        }
    }

    async fn serve_until_replaced(&self, accepted: Accepted) -> Closed {
        let Accepted { connection, hello, purpose } = accepted;
        let (key, replaced) = ((hello.from, purpose == Purpose::Snapshots), Rc::new(Notify::new()));
        if let Some(earlier) = self.newest.borrow_mut().insert(key, Rc::clone(&replaced)) {
            earlier.notify_one();
        }
        let serving = async {
            if purpose == Purpose::Client {
                self.network.serve_client((hello.from, hello.incarnation), connection).await
            } else {
                if purpose == Purpose::Link && self.network.paths.note_dial(hello.from) {
                    // The send fails only if the node is stopping.
                    let _ = self.network.inputs.send(Input::PeerRedialed(hello.from)).await;
                }
                self.receive(connection, hello, Sender::Peer).await
            }
        };
        let closed = tokio::select! {
            biased;
            () = replaced.notified() => Closed::Replaced,
            closed = serving => closed,
        };
        self.network.client_left(hello.from);
        let mut newest = self.newest.borrow_mut();
        if newest.get(&key).is_some_and(|it| Rc::ptr_eq(it, &replaced)) {
            newest.remove(&key);
        }
        closed
    }

    /// Passes a node's frames to the driver, until the connection ends or the node requests a
    /// repair.
    async fn receive(&self, connection: Established, hello: Dialer, sender: Sender) -> Closed {
        let Established { mut stream, bytes, .. } = connection;
        let Dialer { from, incarnation, .. } = hello;
        let Network { inputs, data_loss, paths, .. } = &*self.network;
        let receiver = Receiver { from, incarnation, sender, inputs, data_loss, paths };
        let closed = receiver.run(&mut stream, bytes).await;
        if let Closed::Repair(group, layout) = closed
            && let (Some(askers), Some(from)) = (&self.askers, from.configured())
        {
            // If the queue is full, the request is dropped and the node asks again.
            let _ = askers.try_send(Asker { from, group, layout, stream });
        }
        closed
    }
}
