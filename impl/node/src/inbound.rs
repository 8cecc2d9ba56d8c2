//! Connections from peers. After the handshake this node only reads from them.

use crate::cluster::outdated;
use crate::driver::Input;
use crate::handshake::{Accepted, Established, HandshakeError, Peers};
use crate::limits::{ACCEPT_RETRY_DELAY, HELLO_TIMEOUT, INBOUND_CONNECTIONS_MAX, WARNINGS_MAX};
use crate::repair::Asker;
use crate::transport::read_some;
use bytes::BytesMut;
use ringleader_core::ids::ReplicaId;
use ringleader_wire::cluster::Purpose;
use ringleader_wire::frame::{self, Frame, FrameError, GroupNumber, Hello, Incarnation, Repair};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// Why an accepted connection was closed.
#[derive(Debug, thiserror::Error)]
enum Closed {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the peer has opened another one")]
    Replaced,
    #[error("the peer sent a frame that does not belong on this connection")]
    Unexpected,
    #[error("this node has no group {0}")]
    NoGroup(u32),
    #[error("the peer asks for a repair")]
    Repair,
    #[error("the peer runs a release below the cluster's feature level")]
    Outdated,
    #[error("this node is stopping")]
    Stopping,
}

/// Accepts connections of peers.
#[derive(Debug)]
pub(crate) struct Inbound {
    peers: Rc<Peers>,
    /// One for each group.
    inputs: Vec<mpsc::Sender<Input>>,
    /// Closes the newest connection of each peer.
    senders: RefCell<BTreeMap<ReplicaId, Rc<Notify>>>,
    /// The connections that have not finished their handshake, oldest first.
    pending: RefCell<BTreeMap<u64, AbortHandle>>,
    /// The rejections that were logged. A rejected node tries again five times a second.
    warned: RefCell<BTreeSet<(IpAddr, Option<ReplicaId>, String)>>,
    /// Takes over the connections of those who ask for a repair.
    askers: Option<mpsc::Sender<Asker>>,
}

impl Inbound {
    pub(crate) fn new(peers: Rc<Peers>, inputs: Vec<mpsc::Sender<Input>>) -> Self {
        let (senders, pending, warned) = Default::default();
        Self { peers, inputs, senders, pending, warned, askers: None }
    }

    pub(crate) fn with_repairs(self, askers: mpsc::Sender<Asker>) -> Self {
        Self { askers: Some(askers), ..self }
    }

    /// Accepts until the node stops.
    pub(crate) async fn run(self, listener: TcpListener) {
        let inbound = Rc::new(self);
        // Dropped with this task, and all connections with it.
        let mut connections = JoinSet::new();
        for number in 0_u64.. {
            if inbound.inputs.iter().all(mpsc::Sender::is_closed) {
                return;
            }
            let (stream, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // No descriptors left, most likely: closing connections frees some.
                    tracing::warn!(%error, "cannot accept a connection from a peer");
                    sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            while connections.try_join_next().is_some() {}
            if connections.len() >= INBOUND_CONNECTIONS_MAX {
                // Silent strangers must not keep a peer out: the oldest of them makes room.
                let oldest = inbound.pending.borrow_mut().pop_first();
                let Some((_, oldest)) = oldest else { continue };
                oldest.abort();
                connections.join_next().await;
            }
            let task = connections.spawn_local(Rc::clone(&inbound).serve(number, stream, address));
            inbound.pending.borrow_mut().insert(number, task);
        }
    }

    async fn serve(self: Rc<Self>, number: u64, stream: TcpStream, address: SocketAddr) {
        let mut bytes = BytesMut::new();
        let accepted = timeout(HELLO_TIMEOUT, self.peers.accept(stream, &mut bytes)).await;
        self.pending.borrow_mut().remove(&number);
        match accepted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(accepted) if matches!(accepted.purpose, Purpose::Link | Purpose::Repair) => {
                let closed = self.listen(accepted, bytes).await;
                tracing::info!(%address, reason = %closed, "closed a connection on the peer port");
            }
            // The verdict was all that the dialer wanted.
            Ok(_) => {}
            Err(error) => self.report(address, &error),
        }
    }

    /// Warns once about each misconfigured dialer.
    fn report(&self, address: SocketAddr, error: &HandshakeError) {
        let claims = if let HandshakeError::Rejected(peer, _) = error { Some(*peer) } else { None };
        let mut warned = self.warned.borrow_mut();
        // A certificate's error names the current time, after a colon.
        let reason = error.to_string().split(':').next().unwrap_or_default().to_owned();
        let is_news = error.is_misconfiguration()
            && warned.len() < WARNINGS_MAX
            && warned.insert((address.ip(), claims, reason));
        let claims = claims.map(|it| it.0);
        if is_news {
            tracing::warn!(%address, claims, reason = %error, "refused a node on the peer port");
        } else {
            tracing::debug!(%address, claims, reason = %error, "refused a node on the peer port");
        }
    }

    fn of_group(&self, GroupNumber(group): GroupNumber) -> Option<&mpsc::Sender<Input>> {
        self.inputs.get(usize::try_from(group).ok()?)
    }

    /// Hands on what a peer sends, until the connection ends.
    async fn listen(&self, accepted: Accepted, mut bytes: BytesMut) -> Closed {
        let Accepted { connection: Established { mut stream, old }, hello, purpose } = accepted;
        let Hello { from, incarnation, .. } = hello;
        let replaced = Rc::new(Notify::new());
        if purpose == Purpose::Link
            && let Some(earlier) = self.senders.borrow_mut().insert(from, Rc::clone(&replaced))
        {
            earlier.notify_one();
        }
        let mut inputs = self.of_group(GroupNumber(0));
        loop {
            let mut frames = Vec::new();
            while let Some(frame) = match frame::take(&mut bytes) {
                Ok(frame) => frame,
                Err(error) => return error.into(),
            } {
                match frame {
                    Frame::Repair(said) => {
                        if let (Repair::Asks(group, layout), Some(askers)) = (said, &self.askers) {
                            // Whoever is turned away asks again.
                            let _ = askers.try_send(Asker { from, group, layout, stream });
                        }
                        return Closed::Repair;
                    }
                    // Only a link's dialer was verified as a member.
                    _ if purpose != Purpose::Link => return Closed::Unexpected,
                    Frame::Hello(_) => return Closed::Unexpected,
                    Frame::Message(_)
                    | Frame::Forward(_)
                    | Frame::Answered(_)
                    | Frame::Machine(_) => {
                        frames.push(frame);
                    }
                    Frame::Group(group) => {
                        let frames = std::mem::take(&mut frames);
                        if !hand_on(inputs, from, incarnation, frames).await {
                            return Closed::Stopping;
                        }
                        inputs = self.of_group(group);
                        if inputs.is_none() {
                            return Closed::NoGroup(group.0);
                        }
                    }
                }
            }
            if !hand_on(inputs, from, incarnation, frames).await {
                return Closed::Stopping;
            }
            tokio::select! {
                biased;
                () = replaced.notified() => return Closed::Replaced,
                () = outdated(old.as_ref()) => return Closed::Outdated,
                () = sleep(HELLO_TIMEOUT), if purpose != Purpose::Link => return Closed::Unexpected,
                read = read_some(&mut stream, &mut bytes) => if let Err(error) = read {
                    return error.into();
                },
            }
        }
    }
}

/// Hands on the frames of one group. False if the node is stopping.
async fn hand_on(
    inputs: Option<&mpsc::Sender<Input>>,
    from: ReplicaId,
    incarnation: Incarnation,
    frames: Vec<Frame>,
) -> bool {
    let Some(inputs) = inputs.filter(|_| !frames.is_empty()) else { return true };
    inputs.send(Input::Frames { from, incarnation, frames }).await.is_ok()
}
