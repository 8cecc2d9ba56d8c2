//! Chooses the path that requests, calls and messages take to each node: the direct link, a relay
//! through a third node, or none.
//!
//! A link is *useless* if it is down or its peer is *mute*. A peer is mute if the connection is
//! open but the peer's regular notes have stopped, for example because its process is paused. A
//! node pings such a peer through each of its other peers in turn. An answered ping sets up a relay
//! at both ends, which lasts for as long as the pings continue. A peer that is really down answers
//! no ping, so a request for it is still refused without being sent.
//!
//! A connection can also be *stuck*: TCP reports no error but nothing arrives, for example behind a
//! proxy that has stopped forwarding. The end that receives nothing reports this on its own
//! outgoing link, and both ends then try a new connection. If a link's connections stall
//! repeatedly, for example because it drops large packets, a relay is used even though the link is
//! up.
//!
//! Raft's packets are never relayed, because data-loss detection must check each batch of them on
//! the direct link. Leadership is transferred to other nodes instead.

use super::FIRST_CLIENT;
use super::network::Network;
use super::note::Note;
use crate::limits::{
    ANNOUNCEMENT_TICKS, MUTE_TICKS, PEERS_MAX, PINGS_PER_TICK, REDIAL_TICKS_MAX, REDIAL_TICKS_MIN,
    RELAY_ROUTE_TICKS, SNAPSHOT_STUCK_TICKS, STALL_TICKS, WANTED_TICKS,
};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::replica_health::ReplicaHealth;
use ringleader_wire::peer::PeerFrame;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Paths {
    nodes: RefCell<BTreeMap<NodeId, Path>>,
    /// A counter of ping rounds, so that each search for a relay tries a different peer.
    turn: Cell<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Path {
    /// The number of ticks since bytes last arrived directly from the node.
    quiet: u32,
    /// The health levels that the node last announced on the current connection.
    replica_health: Option<ReplicaHealth>,
    /// The node that acts as the relay, and the number of ticks until the relay expires.
    relay_route: Option<(NodeId, u32)>,
    /// The remaining ticks for which to search for a relay to a node whose address is unknown.
    wanted: u32,
    /// Whether the link was useless at the last tick.
    was_useless: bool,
    /// Whether there was a path to the node at the last tick.
    had_way: bool,
    /// The remaining ticks for which the node's report that it receives nothing from this node
    /// stays in effect.
    complaint: u32,
    /// The number of consecutive ticks for which a connection to or from the node has appeared to
    /// be stuck.
    stuck: u32,
    /// The remaining ticks for which the link's last stall is remembered.
    stall: u32,
    /// The remaining ticks for which requests avoid the link, because it has stalled repeatedly.
    avoided: u32,
    /// The number of ticks since the oldest unacknowledged snapshot part was sent on the second
    /// connection.
    unstaged: Option<u32>,
    /// The remaining ticks for which snapshots use the main connection, because the second one
    /// appeared to be stuck.
    shared: u32,
    /// Whether the node has ever opened its link to this node.
    has_dialed: bool,
}

impl Path {
    fn is_mute(&self) -> bool {
        self.replica_health.is_some() && self.quiet >= MUTE_TICKS
    }
}

impl Paths {
    fn get(&self, node: NodeId) -> Path {
        self.nodes.borrow().get(&node).copied().unwrap_or_default()
    }

    fn change(&self, node: NodeId, change: impl FnOnce(&mut Path)) {
        let mut nodes = self.nodes.borrow_mut();
        if nodes.len() < 2 * PEERS_MAX || nodes.contains_key(&node) {
            change(nodes.entry(node).or_default());
        }
    }

    /// Notes that bytes have come from a node directly.
    pub(super) fn hear(&self, node: NodeId) {
        if let Some(path) = self.nodes.borrow_mut().get_mut(&node) {
            path.quiet = 0;
        }
    }

    /// Returns whether bytes have arrived from a node recently enough that none of its regular
    /// announcements is overdue.
    pub(super) fn is_heard(&self, node: NodeId) -> bool {
        self.get(node).quiet <= ANNOUNCEMENT_TICKS + 1
    }

    /// Records that a peer has opened its link to this node. Returns whether it had done so before.
    pub(super) fn note_dial(&self, node: NodeId) -> bool {
        let had_dialed = self.get(node).has_dialed;
        self.change(node, |it| it.has_dialed = true);
        had_dialed
    }

    /// Records a peer's report that it is receiving nothing from this node.
    pub(crate) fn note_complaint(&self, node: NodeId) {
        if let Some(path) = self.nodes.borrow_mut().get_mut(&node) {
            path.complaint = 2;
        }
    }

    /// Notes that a connection to a running node has stopped carrying data, although a new one works.
    pub(super) fn note_stall(&self, node: NodeId) {
        self.change(node, |it| {
            if std::mem::replace(&mut it.stall, STALL_TICKS) > 0 {
                it.avoided = STALL_TICKS;
            }
        });
    }

    /// Records that a snapshot part is being sent on the second connection to a node.
    pub(super) fn note_part(&self, node: NodeId) {
        self.change(node, |it| it.unstaged = it.unstaged.or(Some(0)));
    }

    /// Notes that a node has acknowledged a part of a snapshot.
    pub(crate) fn note_staged(&self, node: NodeId) {
        self.change(node, |it| it.unstaged = None);
    }

    /// Returns whether snapshots for a node may use a separate connection.
    pub(super) fn allows_second_connection(&self, node: NodeId) -> bool {
        self.get(node).shared == 0
    }

    /// Records the health levels that a node has announced. `None` means that its connection has
    /// ended.
    pub(crate) fn set_replica_health(&self, node: NodeId, replica_health: Option<ReplicaHealth>) {
        self.change(node, |it| it.replica_health = replica_health);
    }

    /// Opens or renews the relay to `node`, after a ping or pong from it has arrived via the node
    /// `through`.
    pub(crate) fn open_relay_route(&self, node: NodeId, through: NodeId) {
        self.change(node, |it| it.relay_route = Some((through, RELAY_ROUTE_TICKS)));
    }

    pub(crate) fn has_relay_route(&self, node: NodeId) -> bool {
        self.get(node).relay_route.is_some()
    }

    pub(crate) fn has_any_relay_route(&self) -> bool {
        self.nodes.borrow().values().any(|it| it.relay_route.is_some())
    }
}

impl Network {
    fn has_useful_link(&self, to: NodeId) -> bool {
        self.is_up(to) && !self.paths.get(to).is_mute()
    }

    /// Returns whether a node is responding, either directly or through a relay.
    pub(crate) fn has_way(&self, to: NodeId) -> bool {
        self.paths.has_relay_route(to) || self.has_useful_link(to)
    }

    /// Returns a node's health levels, or `None` if the node is not responding.
    pub(crate) fn replica_health(&self, of: NodeId) -> Option<ReplicaHealth> {
        self.has_way(of).then(|| self.paths.get(of).replica_health.unwrap_or_default())
    }

    /// Returns the peers that are running, but that this node reaches only through a relay.
    pub(crate) fn broken_links(&self) -> Vec<NodeId> {
        if !self.paths.has_any_relay_route() {
            return Vec::new();
        }
        self.peers().into_iter().filter(|&it| self.paths.has_relay_route(it)).collect()
    }

    /// Queues a note on the direct link to a node.
    pub(crate) fn push_note(&self, to: NodeId, note: &Note) -> bool {
        self.link(to).is_some_and(|link| link.push(&note.frame()))
    }

    /// Sends a frame to a node, through a relay if one is in use. Returns `false` only if the frame
    /// was definitely not sent.
    pub(crate) fn push(&self, to: NodeId, frame: &PeerFrame) -> bool {
        let path = self.paths.get(to);
        match (path.relay_route, self.link(to)) {
            _ if self.is_fenced(to) => false,
            (Some((through, _)), _) => self.push_note(through, &Note::relay(to, frame)),
            // Send only one-way messages to a mute peer. No caller waits for an answer to them, so
            // it does no harm if they sit in the socket.
            (None, Some(link)) => {
                (!path.is_mute() || matches!(frame, PeerFrame::Message(..))) && link.push(frame)
            }
            (None, None) => {
                if to < FIRST_CLIENT && !matches!(frame, PeerFrame::Message(..)) {
                    self.paths.change(to, |it| it.wanted = WANTED_TICKS);
                }
                false
            }
        }
    }

    /// Sends an answer. If there is no path to the node, the answer is kept for the next
    /// connection.
    pub(crate) fn push_answer(&self, to: NodeId, frame: &PeerFrame) {
        if !(self.paths.has_relay_route(to) && self.push(to, frame))
            && let Some(link) = self.link(to)
        {
            link.push_answer(frame);
        }
    }

    /// Advances all paths by one tick, and pings the peers whose links are useless. Returns the
    /// nodes to which the last path has just been lost.
    pub(crate) fn tick_paths(&self) -> Vec<NodeId> {
        let peers = self.peers();
        for &peer in &peers {
            self.paths.change(peer, |_| {});
        }
        let is_sought =
            |node: &NodeId, path: &Path| path.wanted > 0 || peers.binary_search(node).is_ok();
        let (mut lost, mut useless) = (Vec::new(), Vec::new());
        self.paths.nodes.borrow_mut().retain(|&node, path| {
            (path.quiet, path.wanted) =
                (path.quiet.saturating_add(1), path.wanted.saturating_sub(1));
            path.relay_route = path
                .relay_route
                .and_then(|(through, ticks)| Some((through, ticks.checked_sub(1)?)));
            self.watch_connection(node, path);
            self.watch_second_connection(node, path);
            let works = !path.is_mute() && self.is_up(node);
            let (has_way, is_useless) =
                (works || path.relay_route.is_some(), !works || path.avoided > 0);
            lost.extend(
                (std::mem::replace(&mut path.had_way, has_way) && !has_way).then_some(node),
            );
            // Search for a relay only if the link was useless at the previous tick too, because
            // most links recover within one tick.
            if std::mem::replace(&mut path.was_useless, is_useless)
                && is_useless
                && is_sought(&node, path)
            {
                useless.push((node, path.relay_route.map(|it| it.0)));
            }
            is_sought(&node, path) || path.relay_route.is_some()
        });
        self.ping(&peers, &useless);
        lost
    }

    /// Advances a link's counters by one tick, and asks for a new connection if the current one
    /// appears to be stuck.
    fn watch_connection(&self, node: NodeId, path: &mut Path) {
        let has_complained = path.complaint > 0;
        for ticks in [&mut path.complaint, &mut path.stall, &mut path.avoided] {
            *ticks = ticks.saturating_sub(1);
        }
        // Skip clients. A client sends no announcements, and monitors its single connection itself.
        let Some(link) = self.link(node).filter(|it| it.is_up() && node < FIRST_CLIENT) else {
            return;
        };
        let is_silent = path.quiet >= MUTE_TICKS;
        if is_silent {
            // The ping also gives TCP something to deliver. Without outstanding data, TCP never
            // notices that a peer has lost power.
            link.push(&Note::Ping.frame());
        }
        path.stuck = if is_silent || has_complained { path.stuck.saturating_add(1) } else { 0 };
        if path.stuck >= REDIAL_TICKS_MIN
            && (path.stuck.is_power_of_two() || path.stuck.is_multiple_of(REDIAL_TICKS_MAX))
        {
            link.suspect();
        }
    }

    /// Advances the snapshot connection's counters by one tick, and closes the connection if it
    /// appears to be stuck. It carries no announcements, so only acknowledgments show that it
    /// works. A transfer that was merely slow continues over the main connection.
    fn watch_second_connection(&self, node: NodeId, path: &mut Path) {
        path.shared = path.shared.saturating_sub(1);
        path.unstaged = path.unstaged.map(|ticks| ticks + 1);
        if path.unstaged.take_if(|ticks| *ticks >= SNAPSHOT_STUCK_TICKS).is_some() {
            path.shared = STALL_TICKS;
            self.close_second_connection(node);
        }
    }

    /// Pings each node through its current relay or, if it has none, through the next peer in turn.
    fn ping(&self, peers: &[NodeId], nodes: &[(NodeId, Option<NodeId>)]) {
        let is_relay =
            |&it: &NodeId| self.has_useful_link(it) && self.paths.get(it).replica_health.is_some();
        let relays: Vec<_> =
            peers.iter().copied().filter(|_| !nodes.is_empty()).filter(is_relay).collect();
        let turn = self.paths.turn.replace(self.paths.turn.get().wrapping_add(1));
        let Some(next) = turn.checked_rem(relays.len()).map(|at| relays[at]) else { return };
        let skipped = turn / relays.len() % nodes.len().div_ceil(PINGS_PER_TICK) * PINGS_PER_TICK;
        let searches = nodes.iter().skip(skipped).take(PINGS_PER_TICK).filter(|it| it.1.is_none());
        for &(node, through) in nodes.iter().filter(|it| it.1.is_some()).chain(searches) {
            self.push_note(through.unwrap_or(next), &Note::relay(node, &Note::Ping.frame()));
        }
    }
}
