//! The way that requests, calls and messages take to each node: its link, a detour through a third node, or none.
//!
//! A link is useless if it is down, or if its peer has become *mute*: the connection is open, but the peer's regular
//! notes have stopped, as when its process is paused. A node then pings that peer through its other peers in turn. An
//! answered ping opens a detour at both ends, which lasts as long as the pings do. A peer that is really gone answers no
//! ping, so a request for it is still refused without having left.
//!
//! A connection can also be *stuck*: TCP reports no error, but nothing arrives, as behind a proxy that has stopped
//! forwarding. The end that hears nothing says so on its own link, and both ends then try a new connection. A link whose
//! connections stall again and again, as when it drops large packets, gets a detour although it is up.
//!
//! Raft's packets take no detour, because the witness of a link checks each batch of them. The leaders move instead.

use super::FIRST_CLIENT;
use super::network::Network;
use super::note::Note;
use crate::limits::{
    ANNOUNCEMENT_TICKS, DETOUR_TICKS, MUTE_TICKS, PEERS_MAX, PINGS_PER_TICK, REDIAL_TICKS_MAX,
    REDIAL_TICKS_MIN, SNAPSHOT_STUCK_TICKS, STALL_TICKS, WANTED_TICKS,
};
use ringleader_core::host::NodeId;
use ringleader_core::host::fitness::Fitness;
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::peer::PeerFrame;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Paths {
    nodes: RefCell<BTreeMap<NodeId, Path>>,
    /// Counts pings, so that each search for a detour tries another peer.
    turn: Cell<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Path {
    /// The ticks since bytes last came from the node directly.
    quiet: u32,
    /// What the node has last announced on the present connection. An earlier release announces nothing.
    fitness: Option<Fitness>,
    /// The node that relays, and the ticks for which it still does.
    detour: Option<(NodeId, u32)>,
    /// The ticks for which a detour is still sought to a node whose address is unknown.
    wanted: u32,
    /// Whether the link was useless at the last tick.
    was_useless: bool,
    /// Whether there was a way to the node at the last tick.
    had_way: bool,
    /// The ticks for which the node still counts as saying that it hears nothing from this one.
    complaint: u32,
    /// For how many ticks in a row a connection to or from the node has seemed stuck.
    stuck: u32,
    /// The ticks for which the link's last stall is remembered.
    stall: u32,
    /// The ticks for which requests avoid the link, because it has stalled repeatedly.
    avoided: u32,
    /// The ticks since the first unacknowledged part of a snapshot went on the second connection.
    unstaged: Option<u32>,
    /// The ticks for which snapshots use the main connection, because the second one seemed stuck.
    shared: u32,
    /// Whether the node has ever opened its link to this one.
    has_dialed: bool,
}

impl Path {
    fn is_mute(&self) -> bool {
        self.fitness.is_some() && self.quiet >= MUTE_TICKS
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

    /// Whether a node's last announcement has arrived, or any later bytes.
    pub(super) fn is_heard(&self, node: NodeId) -> bool {
        self.get(node).quiet <= ANNOUNCEMENT_TICKS + 1
    }

    /// Notes that a node has opened its link to this one. Returns whether it had done so before.
    pub(super) fn note_dial(&self, node: NodeId) -> bool {
        let had_dialed = self.get(node).has_dialed;
        self.change(node, |it| it.has_dialed = true);
        had_dialed
    }

    /// Notes that a node hears nothing from this one.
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

    /// Notes that a part of a snapshot goes on the second connection to a node.
    pub(super) fn note_part(&self, node: NodeId) {
        self.change(node, |it| it.unstaged = it.unstaged.or(Some(0)));
    }

    /// Notes that a node has acknowledged a part of a snapshot.
    pub(crate) fn note_staged(&self, node: NodeId) {
        self.change(node, |it| it.unstaged = None);
    }

    /// Whether snapshots for a node may have a connection of their own.
    pub(super) fn allows_second_connection(&self, node: NodeId) -> bool {
        self.get(node).shared == 0
    }

    /// Notes what a node has announced. `None` says that its connection has ended.
    pub(crate) fn set_fitness(&self, node: NodeId, fitness: Option<Fitness>) {
        self.change(node, |it| it.fitness = fitness);
    }

    /// Notes that a ping or its answer has come from a node through another.
    pub(crate) fn open_detour(&self, node: NodeId, through: NodeId) {
        self.change(node, |it| it.detour = Some((through, DETOUR_TICKS)));
    }

    pub(crate) fn has_detour(&self, node: NodeId) -> bool {
        self.get(node).detour.is_some()
    }

    pub(crate) fn has_any_detour(&self) -> bool {
        self.nodes.borrow().values().any(|it| it.detour.is_some())
    }
}

impl Network {
    fn has_useful_link(&self, to: NodeId) -> bool {
        self.is_up(to) && !self.paths.get(to).is_mute()
    }

    /// Whether a node answers, directly or by a detour.
    pub(crate) fn has_way(&self, to: NodeId) -> bool {
        self.paths.has_detour(to) || self.has_useful_link(to)
    }

    /// The grades of a node that answers.
    pub(crate) fn fitness(&self, of: NodeId) -> Option<Fitness> {
        self.has_way(of).then(|| self.paths.get(of).fitness.unwrap_or_default())
    }

    /// The peers that run, and that only a detour connects with this node.
    pub(crate) fn broken_links(&self) -> Vec<NodeId> {
        if !self.paths.has_any_detour() {
            return Vec::new();
        }
        self.peers().into_iter().filter(|&it| self.paths.has_detour(it)).collect()
    }

    /// Hands a note to the link to a node.
    pub(crate) fn push_note(&self, to: NodeId, note: &Note) -> bool {
        self.link(to).is_some_and(|link| link.push(&note.frame()))
    }

    /// Sends a frame by the way to a node. After `false` it has certainly not left.
    pub(crate) fn push(&self, to: NodeId, frame: &PeerFrame) -> bool {
        let path = self.paths.get(to);
        match (path.detour, self.link(to)) {
            _ if self.is_fenced(to) => false,
            (Some((through, _)), _) => self.push_note(through, &Note::relay(to, frame)),
            // Nobody waits for the answer to a message, so it may as well wait in the socket.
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

    /// Sends an answer. Without a way to its node, it waits for the next connection.
    pub(crate) fn push_answer(&self, to: NodeId, frame: &PeerFrame) {
        if !(self.paths.has_detour(to) && self.push(to, frame))
            && let Some(link) = self.link(to)
        {
            link.push_answer(frame);
        }
    }

    /// Counts a tick, and pings the peers whose links are useless. Returns the nodes to which the last way has ended.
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
            path.detour =
                path.detour.and_then(|(through, ticks)| Some((through, ticks.checked_sub(1)?)));
            self.watch_connection(node, path);
            self.watch_second_connection(node, path);
            let works = !path.is_mute() && self.is_up(node);
            let (has_way, is_useless) =
                (works || path.detour.is_some(), !works || path.avoided > 0);
            lost.extend(
                (std::mem::replace(&mut path.had_way, has_way) && !has_way).then_some(node),
            );
            // Most links are back within one tick.
            if std::mem::replace(&mut path.was_useless, is_useless)
                && is_useless
                && is_sought(&node, path)
            {
                useless.push((node, path.detour.map(|it| it.0)));
            }
            is_sought(&node, path) || path.detour.is_some()
        });
        self.ping(&peers, &useless);
        lost
    }

    /// Counts a tick of a link, and asks for a new connection if the present one seems stuck.
    fn watch_connection(&self, node: NodeId, path: &mut Path) {
        let has_complained = path.complaint > 0;
        for ticks in [&mut path.complaint, &mut path.stall, &mut path.avoided] {
            *ticks = ticks.saturating_sub(1);
        }
        // A client announces nothing, and watches its one connection itself.
        let Some(link) = self.link(node).filter(|it| it.is_up() && node < FIRST_CLIENT) else {
            return;
        };
        let announces = path.fitness.is_some() || link.supported() >= Some(FeatureLevel::SEVENTH);
        let is_silent = announces && path.quiet >= MUTE_TICKS;
        if is_silent {
            // This also gives TCP data to deliver, without which it never notices that a peer has lost power.
            link.push(&Note::Ping.frame());
        }
        path.stuck = if is_silent || has_complained { path.stuck.saturating_add(1) } else { 0 };
        if path.stuck >= REDIAL_TICKS_MIN
            && (path.stuck.is_power_of_two() || path.stuck.is_multiple_of(REDIAL_TICKS_MAX))
        {
            link.suspect();
        }
    }

    /// Counts a tick of the connection for snapshots, and closes it if it seems stuck. It carries no announcements, so
    /// only acknowledgements show that it works. A slow transfer goes on over the main connection.
    fn watch_second_connection(&self, node: NodeId, path: &mut Path) {
        path.shared = path.shared.saturating_sub(1);
        path.unstaged = path.unstaged.map(|ticks| ticks + 1);
        if path.unstaged.take_if(|ticks| *ticks >= SNAPSHOT_STUCK_TICKS).is_some() {
            path.shared = STALL_TICKS;
            self.close_second_connection(node);
        }
    }

    /// Pings each node through its detour, or through the next peer.
    fn ping(&self, peers: &[NodeId], nodes: &[(NodeId, Option<NodeId>)]) {
        let is_relay =
            |&it: &NodeId| self.has_useful_link(it) && self.paths.get(it).fitness.is_some();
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
