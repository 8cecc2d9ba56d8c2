//! A node's links. There is one link to each known peer, a second link to a peer that has been sent
//! a snapshot, and one link for each connected client. Each link that this node dials has a task
//! that reconnects whenever the link breaks.

use super::cluster::Cluster;
use super::data_loss::SharedDetector;
use super::discovery::{PortLookup, discover};
use super::fence::Fence;
use super::handshake::{Established, FIRST_CLIENT, HandshakeError, Peers};
use super::link::Link;
use super::note::Note;
use super::receive::{Closed, Receiver, Sender};
use crate::input::Input;
use crate::limits::{CLIENTS_MAX, RECONNECT_DELAY_MAX, RECONNECT_DELAY_MIN};
use crate::tasks::Spawner;
use ringleader_core::group::Message;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::replica_health::ReplicaHealth;
use ringleader_wire::cluster::{Purpose, Rejection};
use ringleader_wire::frame::Incarnation;
use ringleader_wire::packet::Packet;
use ringleader_wire::peer::PeerFrame;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;
use tokio::time::sleep;

/// The peers of a node and its links to them.
#[derive(Debug)]
pub(crate) struct Network {
    pub(super) peers: Peers,
    pub(super) inputs: mpsc::Sender<Input>,
    pub(crate) data_loss: SharedDetector,
    pub(super) fence: RefCell<Fence>,
    pub(crate) paths: super::paths::Paths,
    spawner: Spawner,
    links: RefCell<BTreeMap<NodeId, Dialed>>,
    snapshot_links: RefCell<BTreeMap<NodeId, Dialed>>,
    clients: RefCell<BTreeMap<NodeId, Link>>,
    /// Whether the set of peers has changed since the driver last checked.
    has_changed: Cell<bool>,
    changed: Notify,
    /// Whether the first search for peers that have moved is still running. Until it ends, no peer
    /// counts as unreachable.
    pub(super) awaits_search: Cell<bool>,
    pub(super) last_failure: RefCell<Option<String>>,
    /// The peers that were too old at the last attempt to connect, each with the refusal's text.
    pub(crate) outdated: RefCell<BTreeMap<NodeId, String>>,
    pub(crate) port_lookup: Cell<Option<PortLookup>>,
}

/// A link that this node dials. Dropping it closes the connection.
#[derive(Debug)]
struct Dialed {
    link: Link,
    task: Option<AbortHandle>,
}

impl Drop for Dialed {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
    }
}

impl Network {
    /// Starts to connect to every peer whose address is known.
    pub(crate) fn start(peers: Peers, inputs: mpsc::Sender<Input>, spawner: Spawner) -> Rc<Self> {
        let network = Rc::new(Self {
            peers,
            inputs,
            data_loss: SharedDetector::default(),
            fence: RefCell::default(),
            paths: super::paths::Paths::default(),
            spawner,
            links: RefCell::default(),
            snapshot_links: RefCell::default(),
            clients: RefCell::default(),
            has_changed: Cell::new(true),
            changed: Notify::new(),
            awaits_search: Cell::new(false),
            last_failure: RefCell::default(),
            outdated: RefCell::default(),
            port_lookup: Cell::new(None),
        });
        network.peers().into_iter().for_each(|peer| network.connect(peer));
        network
    }

    pub(crate) fn id(&self) -> NodeId {
        self.peers.id
    }

    pub(crate) fn incarnation(&self) -> Incarnation {
        self.peers.incarnation
    }

    pub(crate) fn cluster(&self) -> Option<&Cluster> {
        self.peers.cluster.as_ref()
    }

    pub(crate) fn peers(&self) -> Vec<NodeId> {
        self.peers.others().into_iter().filter(|&it| !self.is_fenced(it)).collect()
    }

    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.peers.addresses.get(node)
    }

    /// Returns the link to a peer or a connected client, unless that node is fenced.
    pub(crate) fn link(&self, to: NodeId) -> Option<Link> {
        self.any_link(to).filter(|_| !self.is_fenced(to))
    }

    /// Returns the link to a peer or a connected client, even if that node is fenced.
    pub(super) fn any_link(&self, to: NodeId) -> Option<Link> {
        if to >= FIRST_CLIENT {
            return self.clients.borrow().get(&to).cloned();
        }
        self.links.borrow().get(&to).map(|dialed| dialed.link.clone())
    }

    pub(crate) fn is_up(&self, to: NodeId) -> bool {
        self.link(to).is_some_and(|link| link.is_up())
    }

    pub(crate) fn supported_levels(&self) -> Vec<(NodeId, ringleader_wire::cluster::FeatureLevel)> {
        self.peers_and_clients()
            .into_iter()
            .filter_map(|id| Some((id, self.link(id)?.supported()?)))
            .collect()
    }

    /// Sends a message to every peer and every connected client.
    pub(crate) fn announce(&self, frame: &PeerFrame) {
        for node in self.peers_and_clients() {
            self.push(node, frame);
        }
    }

    /// Sends this node's health levels to every peer and every connected client. For a node that is
    /// reached through a relay, they are also sent over the direct link, because nothing else would
    /// show that node that the link works again.
    pub(crate) fn announce_replica_health(&self, replica_health: ReplicaHealth) {
        let note = Note::ReplicaHealth(replica_health);
        self.announce(&note.frame());
        if self.paths.has_any_relay_route() {
            for node in
                self.peers_and_clients().into_iter().filter(|&it| self.paths.has_relay_route(it))
            {
                self.push_note(node, &note);
            }
        }
    }

    fn peers_and_clients(&self) -> Vec<NodeId> {
        let mut all = self.peers();
        all.extend(self.clients.borrow().keys());
        all
    }

    /// Sends a packet, which may be lost. The first part of a snapshot opens a second connection to
    /// the receiver. Snapshot parts use the main connection until the second is up.
    pub(crate) fn send_packet(self: &Rc<Self>, to: NodeId, packet: Packet) {
        let Some(mut link) = self.link(to) else { return };
        if matches!(packet.message(), Some(Message::SnapshotPart { .. }))
            && link.is_up()
            && self.paths.allows_second_connection(to)
        {
            let mut links = self.snapshot_links.borrow_mut();
            let second = links.entry(to).or_insert_with(|| self.dial(to, Purpose::Snapshots));
            if second.link.is_up() {
                link = second.link.clone();
                self.paths.note_part(to);
            }
        }
        link.push_packet(packet);
    }

    pub(super) fn close_second_connection(&self, to: NodeId) {
        self.snapshot_links.borrow_mut().remove(&to);
    }

    /// Records a node's address. An open connection is kept, and the next connection goes to the
    /// new address.
    pub(crate) fn learn(self: &Rc<Self>, node: NodeId, address: String) {
        let is_peer = node != self.id() && node < FIRST_CLIENT;
        if is_peer && self.peers.addresses.set(node, Some(address)) {
            self.connect(node);
            self.note_change();
        }
    }

    /// Closes the links to a node and drops its address, unless the address is configured.
    pub(crate) fn forget(&self, node: NodeId) {
        if !self.awaits_notice(node) && self.peers.addresses.set(node, None) {
            self.links.borrow_mut().remove(&node);
            self.outdated.borrow_mut().remove(&node);
            self.close_second_connection(node);
            self.data_loss.give_up_on(node);
            // If the input channel is full, the open requests time out instead.
            let _ = self.inputs.try_send(Input::LinkDown(node));
            self.note_change();
        }
    }

    fn note_change(&self) {
        self.has_changed.set(true);
        self.changed.notify_one();
    }

    /// Waits until the peers may have changed.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the peers if they have changed since the last call.
    pub(crate) fn take_changed_peers(&self) -> Option<Vec<NodeId>> {
        self.has_changed.take().then(|| self.peers())
    }

    /// Returns the reason that the last attempt to connect failed.
    pub(crate) fn last_failure(&self) -> Option<String> {
        self.last_failure.borrow().clone()
    }

    /// Asks peers for the cluster's identity until it is settled.
    pub(crate) async fn compare(self: Rc<Self>) {
        self.peers.compare().await;
    }

    /// Returns whether a node that may belong to this cluster listens at a peer's address, even if
    /// it refuses this node.
    pub(crate) async fn finds_running(&self, peer: NodeId) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        match self.peers.probe(cluster, peer).await {
            Ok(report) => cluster.merged_with(report.identity).is_some(),
            Err(error) => matches!(error, HandshakeError::Rejected(..)),
        }
    }

    /// Releases the store, once the node has stopped.
    pub(crate) fn close(&self) {
        self.peers.addresses.close();
        self.data_loss.close();
    }

    pub(super) fn is_client(&self) -> bool {
        self.id() >= FIRST_CLIENT
    }

    fn connect(self: &Rc<Self>, to: NodeId) {
        let purpose = if self.is_client() { Purpose::Client } else { Purpose::Link };
        self.links.borrow_mut().entry(to).or_insert_with(|| self.dial(to, purpose));
    }

    fn dial(self: &Rc<Self>, to: NodeId, purpose: Purpose) -> Dialed {
        let link = Link::default();
        let task = self.spawner.spawn(Rc::clone(self).keep_connected(to, purpose, link.clone()));
        Dialed { link, task }
    }

    async fn keep_connected(self: Rc<Self>, to: NodeId, purpose: Purpose, link: Link) {
        let (peer, mut delay) = (to.0, RECONNECT_DELAY_MIN);
        // These flags ensure that a failure and a misconfiguration are each logged only once, until
        // the peer accepts a connection again.
        let (mut reported, mut warned) = (false, false);
        let mut has_stalled = false;
        while !self.inputs.is_closed() {
            let address = self.address(to).unwrap_or_default();
            let follows_stall = std::mem::take(&mut has_stalled);
            let dialed = self.peers.dial(to, purpose).await;
            if let Err(error @ HandshakeError::Outdated(_)) = &dialed {
                self.outdated.borrow_mut().insert(to, self.peers.explain(error));
            } else {
                self.outdated.borrow_mut().remove(&to);
            }
            match dialed {
                // A snapshot link does not reconnect by itself. The next snapshot part opens a new
                // one.
                dialed if purpose == Purpose::Snapshots => {
                    match dialed {
                        Ok(connection) => drop(self.send_on(to, &link, connection).await),
                        Err(_) => sleep(RECONNECT_DELAY_MAX).await,
                    }
                    self.close_second_connection(to);
                    return;
                }
                Ok(connection) => {
                    tracing::info!(peer, %address, "connected to peer");
                    (delay, reported, warned) = (RECONNECT_DELAY_MIN, false, false);
                    if follows_stall {
                        self.paths.note_stall(to);
                    }
                    let error = self.carry(to, purpose, &link, connection).await;
                    has_stalled = self.is_stall(to, &error);
                    tracing::info!(peer, %error, "lost the connection to peer");
                    // The send fails only if the node is stopping.
                    let _ = self.inputs.send(Input::LinkDown(to)).await;
                }
                Err(error) => {
                    if !matches!(error, HandshakeError::Rejected(_, Rejection::Unverified))
                        && !self.awaits_search.get()
                        && self.address(to).as_ref() == Some(&address)
                    {
                        self.data_loss.give_up_on(to);
                    }
                    let (is_misconfiguration, error) =
                        (error.is_misconfiguration(), self.peers.explain(&error));
                    if is_misconfiguration && !std::mem::replace(&mut warned, true) {
                        tracing::warn!(peer, %address, reason = %error, "cannot use a peer");
                    } else if !reported {
                        tracing::info!(peer, %address, %error, "peer is down");
                    }
                    reported = true;
                    self.last_failure.replace(Some(format!("{address}: {error}")));
                }
            }
            sleep(delay).await;
            delay = (delay * 2).min(RECONNECT_DELAY_MAX);
        }
    }

    /// Uses a dialed connection until it breaks, or until it appears to be stuck although the peer
    /// accepts a new connection. A paused peer accepts no new connection, so its existing
    /// connection is kept.
    async fn carry(
        &self,
        to: NodeId,
        purpose: Purpose,
        link: &Link,
        connection: Established,
    ) -> Closed {
        let carrying = async {
            if purpose == Purpose::Client {
                // The sender's incarnation is irrelevant here, because each answer names the
                // incarnation that it is addressed to.
                self.exchange((to, Incarnation(0)), link, connection, None).await
            } else {
                self.send_on(to, link, connection).await
            }
        };
        let testing = async {
            link.suspected().await;
            while Box::pin(self.peers.dial(to, purpose)).await.is_err() {
                link.suspected().await;
            }
        };
        tokio::select! {
            biased;
            closed = carrying => closed,
            () = testing => Closed::Stuck,
        }
    }

    /// Returns whether a connection closed because it stopped carrying data although the peer is
    /// running. `Closed::Stuck` counts only on a client. Two nodes use one connection in each
    /// direction, so the fault may be in the other connection.
    fn is_stall(&self, to: NodeId, closed: &Closed) -> bool {
        let has_timed_out =
            matches!(closed, Closed::Io(it) if it.kind() == io::ErrorKind::TimedOut);
        has_timed_out && self.paths.is_heard(to)
            || matches!(closed, Closed::Stuck) && self.is_client()
    }

    /// Sends a link's frames until the connection breaks. The peer never sends on this connection,
    /// so any completed read means that the connection has ended.
    async fn send_on(&self, to: NodeId, link: &Link, connection: Established) -> Closed {
        let Established { stream, supported, .. } = connection;
        let (mut reading, writing) = tokio::io::split(stream);
        let open = link.open(supported, self.data_loss.greeting(to));
        if (self.peers.addresses.may_move()
            || self.id().configured().and(to.configured()).is_none())
            && let Some(own) = self.address(self.id())
        {
            link.push(&PeerFrame::Address(own));
        }
        let mut unexpected = [0; 1];
        tokio::select! {
            biased;
            read = reading.read(&mut unexpected) => match read {
                Ok(0) => io::Error::from(io::ErrorKind::ConnectionReset).into(),
                Ok(_) => Closed::Unexpected,
                Err(error) => error.into(),
            },
            error = open.write_to(writing, Some(&self.data_loss)) => error.into(),
        }
    }

    /// Carries frames both ways on a client's connection, at either end, until it breaks.
    async fn exchange(
        &self,
        (from, incarnation): (NodeId, Incarnation),
        link: &Link,
        connection: Established,
        first: Option<PeerFrame>,
    ) -> Closed {
        let (reading, writing) = tokio::io::split(connection.stream);
        let open = link.open(connection.supported, first);
        let Self { inputs, data_loss, paths, .. } = self;
        let receiver =
            Receiver { from, incarnation, sender: Sender::Client, inputs, data_loss, paths };
        tokio::select! {
            biased;
            error = open.write_to(writing, None) => error.into(),
            closed = receiver.run(reading, connection.bytes) => closed,
        }
    }

    /// Serves a client that was accepted. A newer connection of the same client takes over its link.
    pub(super) async fn serve_client(
        &self,
        client: (NodeId, Incarnation),
        connection: Established,
    ) -> Closed {
        if self.clients.borrow().len() >= CLIENTS_MAX {
            return Closed::TooManyClients;
        }
        let link = Link::default();
        self.clients.borrow_mut().insert(client.0, link.clone());
        let nodes = self.peers.addresses.nodes();
        let known = nodes.into_iter().filter_map(|it| Some((it, self.address(it)?)));
        let welcome = PeerFrame::Welcome(self.id(), known.collect());
        self.exchange(client, &link, connection, Some(welcome)).await
    }

    /// Drops the link of a client whose connection has ended, unless the client has a newer
    /// connection.
    pub(super) fn client_left(&self, client: NodeId) {
        if !self.is_up(client) {
            self.clients.borrow_mut().remove(&client);
        }
    }

    /// Makes this node announce `address` as its own, and starts the search for unreachable peers.
    /// The configured addresses become additional seeds.
    pub(crate) fn allow_moves(self: &Rc<Self>, address: String, mut seeds: Vec<String>) {
        seeds.extend(self.peers.addresses.allow_moves(self.id(), address));
        self.awaits_search.set(true);
        self.spawner.spawn(discover(Rc::clone(self), seeds));
    }

    /// On a client, adds the peers that a connected node has reported. Addresses that are already
    /// known are kept, because the node's may be older.
    pub(crate) fn on_welcome(self: &Rc<Self>, known: Vec<(NodeId, String)>) {
        for (node, address) in known {
            if self.is_client() && self.address(node).is_none() {
                self.learn(node, address);
            }
        }
    }
}
