//! Flow control: passes a leader's appends through its followers' [send windows](super::window), and sends the
//! entries that a window has withheld once there is room.
//!
//! Withheld entries are not queued. They are read from the log again when they can be sent. For
//! Raft's safety, every append built here must be a slice of the leader's log and carry the
//! leader's commit index. The simulator exercises this code, but the model checker does not.

use super::action::HostAction;
use super::hosted::HostedReplica;
use super::log_reads::LogReads;
use super::node_window::NodeWindow;
use super::window::{SendWindow, Span};
use super::{Host, Now};
use crate::action::Event;
use crate::limits::BULKY_APPEND_BYTES;
use crate::replica::Replica;
use crate::state::{ReplicatedState, StateError};
use crate::stored::StoredRange;
use ringleader_core::group::{Entry, Flow, Group, Message, Progress};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::Command;
use ringleader_wire::limits::ENTRIES_LENGTH_MAX;
use ringleader_wire::record::{entry_length, length_of};
use std::collections::BTreeMap;

/// The send windows of one leader. A replica that does not lead has none.
#[derive(Default)]
pub(super) struct Windows {
    term: Term,
    followers: Vec<Follower>,
}

struct Follower {
    slot: ReplicaId,
    node: NodeId,
    window: SendWindow,
}

impl Windows {
    /// Updates the windows from the Raft machine's progress, and drops the windows of followers
    /// that are not being sent log entries anymore.
    fn follow(&mut self, raft: &Group<Command>) {
        if std::mem::replace(&mut self.term, raft.term()) != raft.term() {
            self.followers.clear();
        }
        self.followers.retain_mut(|Follower { slot, window, .. }| {
            let Some(progress) = log_progress(raft, *slot) else { return false };
            window.follow(progress);
            // A follower whose next entry was trimmed rejects the next heartbeat, and gets a snapshot.
            window.cursor().is_none_or(|cursor| cursor >= raft.log().start().index)
        });
    }

    /// Drops the idle windows to free their memory.
    pub(super) fn shrink(&mut self) {
        self.followers.retain(|it| !it.window.is_idle());
        self.followers.shrink_to_fit();
    }

    pub(super) fn is_paced(&self, slot: ReplicaId) -> bool {
        self.followers.iter().any(|it| it.slot == slot && it.window.cursor().is_some())
    }

    fn get(&mut self, slot: ReplicaId) -> Option<&mut Follower> {
        self.followers.iter_mut().find(|it| it.slot == slot)
    }
}

/// Returns a follower's progress, if this replica is the leader and is sending log entries to that
/// follower.
fn log_progress(raft: &Group<Command>, to: ReplicaId) -> Option<Progress> {
    raft.progress(to).filter(|it| matches!(it.flow, Flow::Stream | Flow::Probe))
}

/// The flow control state that all replicas of a host share.
#[derive(Default)]
pub(super) struct FlowControl {
    pub(super) log_reads: LogReads,
    nodes: BTreeMap<NodeId, NodeWindow>,
}

impl<S: ReplicatedState> Host<S> {
    /// Delivers a message to a replica. A response to an append also updates the send windows of
    /// that follower and of its node.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        group: GroupId,
        from: ReplicaId,
        message: Message<Command>,
    ) -> Result<(), StateError> {
        self.touch(group);
        let Some(hosted) = self.replicas.get_mut(&group) else { return Ok(()) };
        let HostedReplica { replica, windows, .. } = &mut **hosted;
        let is_current = message.term() == windows.term;
        match (&message, windows.get(from).filter(|_| is_current)) {
            (&Message::Appended { matched, .. }, Some(Follower { node, window, .. })) => {
                window.on_appended(self.flow.nodes.entry(*node).or_default(), matched);
            }
            (&Message::Rejected { prev, .. }, Some(Follower { window, .. })) => {
                let before = replica.group().progress(from);
                replica.accept(now.clock, Event::Receive { from, message })?;
                if let Some((before, after)) = before.zip(replica.group().progress(from)) {
                    window.on_rejected(prev, before, after);
                }
                return Ok(());
            }
            _ => {}
        }
        replica.accept(now.clock, Event::Receive { from, message })
    }

    /// Gives turns to the groups that are waiting for room in a node's window. Each turn allows one
    /// append, and turns continue while there is room.
    pub(super) fn serve_waiting_groups(&mut self, now: Now) -> Result<(), StateError> {
        while let Some(group) = self.flow.nodes.values_mut().find_map(|it| it.next_turn(now.timers))
        {
            self.collect_from(now, group)?;
            self.flow.nodes.values_mut().for_each(NodeWindow::end_turn);
        }
        Ok(())
    }
}

/// Sends the messages of one replica. The Raft machine takes no step while a sender exists.
pub(super) struct Sender<'a, S: ReplicatedState> {
    group: GroupId,
    pub(super) hosted: &'a mut HostedReplica<S>,
    shared: &'a mut FlowControl,
}

impl<'a, S: ReplicatedState> Sender<'a, S> {
    pub(super) fn new(
        group: GroupId,
        hosted: &'a mut HostedReplica<S>,
        shared: &'a mut FlowControl,
    ) -> Self {
        hosted.windows.follow(hosted.replica.group());
        Self { group, hosted, shared }
    }

    /// Returns the action that sends a message, or `None` if the receiver's window withholds the
    /// message.
    pub(super) fn send(&mut self, to: ReplicaId, message: Message<Command>) -> Option<HostAction> {
        self.admits(to, &message, false).then(|| self.hosted.send(self.group, to, message))?
    }

    /// Returns the action that sends a message read from the disk, or `None` if the receiver's
    /// window withholds the message.
    pub(super) fn send_stored(
        &mut self,
        to: ReplicaId,
        message: Message<Command>,
    ) -> Option<HostAction> {
        self.admits(to, &message, true).then(|| self.hosted.send(self.group, to, message))?
    }

    /// Starts or queues a log read that the Raft machine has requested. Drops the request if the
    /// receiver is paced, because pacing issues its own reads.
    pub(super) fn read(&mut self, range: StoredRange) -> Option<HostAction> {
        if self.hosted.windows.get(range.to).is_some_and(|it| it.window.withholds()) {
            return None;
        }
        self.shared.log_reads.ask(self.hosted.stream, range)
    }

    fn admits(&mut self, to: ReplicaId, message: &Message<Command>, is_stored: bool) -> bool {
        let Message::Append { term, prev, entries, .. } = message else { return true };
        let HostedReplica { replica, record, windows, .. } = &mut *self.hosted;
        if entries.is_empty() {
            return !windows.get(to).is_some_and(|it| it.window.withholds());
        }
        let (raft, bytes) = (replica.group(), length_of(entries));
        let Some(progress) = log_progress(raft, to).filter(|_| *term == raft.term()) else {
            // The append is stale: an acknowledgment of it would be ignored. Send it only if it is
            // small.
            return bytes < BULKY_APPEND_BYTES;
        };
        if windows.get(to).is_none()
            && let Some(holder) = record.roster.in_slot(to)
        {
            windows.followers.push(Follower {
                slot: to,
                node: holder.node,
                window: SendWindow::default(),
            });
        }
        let last = LogIndex(prev.index.0 + entries.len() as u64);
        let span = Span { prev: prev.index, last, bytes, is_stored };
        windows.get(to).is_some_and(|it| {
            it.window.admits(self.shared.nodes.entry(it.node).or_default(), progress, span)
        })
    }

    /// Sends each paced follower the entries that fit in its window, or otherwise a heartbeat if
    /// one is due.
    pub(super) fn pace(&mut self, actions: &mut Vec<HostAction>) {
        for place in 0..self.hosted.windows.followers.len() {
            self.pace_one(place, actions);
        }
    }

    /// Sends the entries or the heartbeat that are due for one follower. Returns `None` if the
    /// follower is not paced, or if its cursor is not in the log anymore.
    fn pace_one(&mut self, place: usize, actions: &mut Vec<HostAction>) -> Option<()> {
        loop {
            let HostedReplica { replica, windows, stream, .. } = &mut *self.hosted;
            let Follower { slot: to, node, ref mut window } = windows.followers[place];
            let raft = replica.group();
            let end_at = |index| Some(LogEnd { term: raft.log().term_at(index)?, index });
            let (prev, progress) = (end_at(window.cursor()?)?, raft.progress(to)?);
            let (term, commit, end) = (raft.term(), raft.commit(), raft.log().last());
            let append = |entries| Message::Append { term, prev, entries, commit };
            let FlowControl { log_reads, nodes } = &mut *self.shared;
            let node = nodes.entry(node).or_default();
            match window.due(progress, end).filter(|_| !log_reads.is_busy(*stream, to)) {
                None => {}
                Some(_) if !node.is_open() => node.wait(self.group),
                Some(last) => {
                    let entries = entries_in_memory(replica, prev.index, last);
                    if !entries.is_empty() {
                        actions.push(self.send(to, append(entries))?);
                        continue;
                    }
                    let ends = (prev, end_at(last.min(raft.log().released()))?);
                    let range =
                        StoredRange::new(&replica.layout.positions, (to, term), ends, commit);
                    // If all readers are busy, the next heartbeat tries again.
                    actions.extend(log_reads.ask(*stream, range));
                    node.use_turn();
                }
            }
            let owes_heartbeat = window.take_heartbeat();
            window.end_pacing_at(progress, end);
            if owes_heartbeat {
                actions.extend(self.hosted.send(self.group, to, append(Vec::new())));
            }
            return Some(());
        }
    }
}

/// Returns the entries after `prev`, up to `last`, as far as they are in memory and fit in one
/// append. The result is empty only if the first entry must be read from the disk.
fn entries_in_memory<S: ReplicatedState>(
    replica: &Replica<S>,
    prev: LogIndex,
    last: LogIndex,
) -> Vec<Entry<Command>> {
    let find = |index| replica.group().log().entry(index).or_else(|| replica.stored.entry(index));
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for entry in (prev.0 + 1..=last.0).map(LogIndex).map_while(find) {
        bytes += entry_length(&entry);
        if bytes > ENTRIES_LENGTH_MAX && !entries.is_empty() {
            break;
        }
        entries.push(entry);
    }
    entries
}
