//! Log replication: append, acknowledge, commit, apply (Ongaro & Ousterhout 2014, sections 5.3 and
//! 5.4.2).
//!
//! The leader tracks each peer in one of three states (compare `tracker/progress.go` of etcd's raft):
//!
//! ```text
//!           acknowledged                         the next entry is trimmed
//!  Probe  ---------------->  Stream      Probe, Stream  ------------------>  Snapshot
//!         <----------------              Stream         <------------------
//!             rejected                                       installed
//! ```
//!
//! In `Probe` one append is in flight at a time. In `Stream` entries are pipelined, up to a bound.
//! Heartbeats detect lost messages: an empty append names the last entry sent, and a peer that lacks
//! that entry rejects it. `Snapshot` is described in `snapshot_sender`.

use super::{
    AnnounceCommit, Answer, Ask, Entry, Group, Leader, Message, Payload, Role, Tenure, Timer, Write,
};
use crate::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, RequestId, Term, Tick};
use crate::machine::{Effect, Effects};
use crate::quorum::Quorum;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// A peer's replication progress, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Progress {
    /// The index up to which the peer's durable log is known to match ours. It never decreases
    /// within a term.
    pub matched: LogIndex,
    /// The next entry to send. Invariant: above `matched`.
    pub next: LogIndex,
    /// The replication state.
    pub flow: Flow,
}

/// How a leader replicates to a peer: etcd's `StateReplicate`, `StateProbe` and `StateSnapshot`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Flow {
    /// Entries are pipelined: they are sent as they are appended, and `next` advances on sending.
    Stream,
    /// One append that starts at `next` is in flight. Nothing more is sent until the peer answers
    /// or a heartbeat repeats the append. Invariant: an acknowledgement of the probe advances
    /// `matched`, because the probe either carries entries or has a `prev` above `matched`.
    Probe,
    /// The entry before `next` was trimmed, so a snapshot is sent, part by part.
    Snapshot {
        /// The last entry that the snapshot includes.
        end: LogIndex,
        /// The number of parts that the peer has acknowledged.
        parts: u32,
    },
}

impl Progress {
    /// The initial progress for a leader whose log ends at `last`. An empty log needs no probe.
    pub(super) fn unknown(last: LogIndex) -> Self {
        let flow = if last == LogIndex::ZERO { Flow::Stream } else { Flow::Probe };
        Self { matched: LogIndex::ZERO, next: last.next(), flow }
    }

    /// Returns the index after which the peer needs the leader's log: the end of the snapshot that
    /// the peer is receiving, or else the last entry that the peer is known to hold.
    #[must_use]
    pub fn needs_log_after(&self) -> LogIndex {
        match self.flow {
            Flow::Snapshot { end, .. } => end,
            Flow::Stream | Flow::Probe => self.matched,
        }
    }

    /// Checks the invariants of the fields after a change, for a leader whose log ends at `last`.
    #[track_caller]
    pub(super) fn assert_valid(&self, last: LogIndex) {
        debug_assert!(self.matched < self.next, "`next` is not above `matched`: {self:?}");
        debug_assert!(
            self.next <= last.next(),
            "{self:?} is beyond the log, which ends at {last:?}"
        );
        debug_assert!(
            self.flow != Flow::Probe || self.matched < last,
            "a probe could tell nothing new: {self:?}"
        );
    }
}

/// The maximum number of entry vectors kept for reuse. A step needs one vector for its disk write
/// and one for each peer.
const SPARE_MAX: usize = 8;

impl<C: Clone + Debug + Eq + Ord + Hash> Effects<Group<C>> {
    /// Takes back the entry vector of a finished write or append, so that steps in the steady state
    /// do not allocate. Calling this is optional and does not change behavior.
    pub fn recycle(&mut self, mut entries: Vec<Entry<C>>) {
        if self.spare.len() < SPARE_MAX {
            entries.clear();
            self.spare.push(Write::Append { after: LogIndex::ZERO, entries });
        }
    }

    fn collect_entries(&mut self, new: impl Iterator<Item = Entry<C>>) -> Vec<Entry<C>> {
        let Some(Write::Append { mut entries, .. }) = self.spare.pop() else {
            return new.collect();
        };
        entries.extend(new);
        entries
    }
}

impl<C: Clone + Debug + Eq + Ord + Hash> Group<C> {
    /// Appends client commands, each of which is answered once it is applied. They are sent to the
    /// peers in parallel with the leader's own write (dissertation, section 10.2.1).
    pub(super) fn on_writes(
        &mut self,
        first: RequestId,
        commands: impl IntoIterator<Item = C>,
        effects: &mut Effects<Self>,
    ) {
        let ids = (first.0..).map(RequestId);
        let last = self.log.last();
        // A leader accepts no writes during a leadership transfer.
        let leader = self.gives_way_to().or(self.leader());
        let Role::Leader(Leader { writes, tenure: Tenure { transfer: None, .. }, .. }) =
            &mut self.role
        else {
            let answer = Answer::NotLeader { leader };
            let refuse = |(id, _)| Effect::Answer { id, answer, after: IoNumber::NONE };
            ids.zip(commands).map(refuse).for_each(|refusal| effects.push(refusal));
            return;
        };
        let term = self.term;
        let entry = |command| Entry { term, payload: Payload::Command(command) };
        let entries = effects.collect_entries(commands.into_iter().map(entry));
        if entries.is_empty() {
            return;
        }
        let indexes = (last.0 + 1..=last.0 + entries.len() as u64).map(LogIndex);
        debug_assert!(
            writes.back().is_none_or(|&(index, _)| index <= last),
            "open writes are out of log order"
        );
        writes.extend(indexes.zip(ids));
        self.write_entries(last, entries, effects);
        for peer in self.peers() {
            self.send_entries(peer, effects);
        }
    }

    /// Appends an entry of our own term to our own log.
    pub(super) fn write_own(&mut self, payload: Payload<C>, effects: &mut Effects<Self>) {
        debug_assert!(
            self.is_leader() && self.gives_way_to().is_none(),
            "TRANSFER-1: an entry is appended without leading, or during a transfer"
        );
        let entry = Entry { term: self.term, payload };
        self.write_entries(self.log.last(), vec![entry], effects);
    }

    /// Replaces the entries after `after` with `entries`. The log in memory changes at once, and
    /// the change goes to disk as one I/O.
    fn write_entries(
        &mut self,
        after: LogIndex,
        entries: Vec<Entry<C>>,
        effects: &mut Effects<Self>,
    ) {
        debug_assert!(after >= self.commit, "COMMIT-3: entry {} is committed", after.0 + 1);
        debug_assert!(!self.is_leader() || after == self.log.last(), "a leader only appends");
        self.log.truncate(after);
        for entry in &entries {
            self.log.append(entry.clone());
        }
        let io = self.disk.issue_append(after, self.log.last());
        effects.push(Effect::Write { io, write: Write::Append { after, entries } });
    }

    /// Sends a streaming peer the entries that it has not been sent yet, up to the limit on
    /// unacknowledged entries.
    pub(super) fn send_entries(&mut self, to: ReplicaId, effects: &mut Effects<Self>) {
        let last = self.log.last();
        while let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peers.get(&to)
            && peer.flow == Flow::Stream
            && peer.next <= last
            && peer.next.0 - peer.matched.0 <= self.config.inflight_entries_max
        {
            let sent = self.send_append(to, effects);
            if let Role::Leader(leader) = &mut self.role
                && let Some(peer) = leader.peers.get_mut(&to)
            {
                peer.next = sent.next();
                peer.assert_valid(last);
            }
        }
    }

    /// Sends one append with the entries from the peer's `next` on, and returns the last index that
    /// the append covers. Sends a snapshot instead if those entries are trimmed.
    fn send_append(&mut self, to: ReplicaId, effects: &mut Effects<Self>) -> LogIndex {
        let next = self.progress(to).map_or(self.log.last().next(), |peer| peer.next);
        if next.previous() < self.log.start().index {
            self.send_snapshot(to, effects);
            return next.previous();
        }
        let prev = self.log_end_at(next.previous());
        let count_max = self.config.append_entries_max;
        let (term, commit) = (self.term, self.commit);
        if next <= self.log.released() {
            let last = prev.index.0.saturating_add(count_max).min(self.log.released().0);
            let last = self.log_end_at(LogIndex(last));
            effects.push(Effect::Ask(Ask::SendRange { to, term, prev, last, commit }));
            return last.index;
        }
        let entries = effects.collect_entries(self.log.iter_after(prev.index, count_max));
        let last = LogIndex(prev.index.0 + entries.len() as u64);
        effects.send(to, Message::Append { term, prev, entries, commit }, IoNumber::NONE);
        last
    }

    pub(super) fn log_end_at(&self, index: LogIndex) -> LogEnd {
        let term = self.log.term_at(index).expect("a replica sends only entries of its own log");
        LogEnd { term, index }
    }

    /// Sends every peer a heartbeat: an empty append that carries the commit index and names the
    /// last entry sent. A peer that is being probed gets its probe again instead.
    pub(super) fn announce(&mut self, effects: &mut Effects<Self>) {
        for peer in self.peers() {
            self.announce_one(peer, effects);
        }
    }

    pub(super) fn announce_one(&mut self, peer: ReplicaId, effects: &mut Effects<Self>) {
        match self.progress(peer) {
            // If the last entry sent has been trimmed, this guard fails and the last match arm
            // starts a snapshot.
            Some(progress)
                if progress.flow == Flow::Stream
                    && progress.next.previous() >= self.log.start().index =>
            {
                let (term, commit) = (self.term, self.commit);
                let prev = self.log_end_at(progress.next.previous());
                let append = Message::Append { term, prev, entries: Vec::new(), commit };
                effects.send(peer, append, IoNumber::NONE);
            }
            // A peer that is receiving a snapshot is probed separately at each heartbeat, and does
            // not need the commit index yet.
            Some(Progress { flow: Flow::Snapshot { .. }, .. }) | None => {}
            Some(_) => {
                self.send_append(peer, effects);
            }
        }
    }

    /// Starts replication to every peer. A peer gets a probe first, unless its log is already known
    /// to match.
    pub(super) fn start_peers(&mut self, effects: &mut Effects<Self>) {
        for peer in self.peers() {
            self.start_peer(peer, effects);
        }
    }

    pub(super) fn start_peer(&mut self, peer: ReplicaId, effects: &mut Effects<Self>) {
        let last = self.log.last();
        let streams = |it: &Progress| it.flow == Flow::Stream && it.next <= last;
        if self.progress(peer).as_ref().is_some_and(streams) {
            self.send_entries(peer, effects);
        } else {
            self.announce_one(peer, effects);
        }
    }

    /// Sends heartbeats, which keep followers from campaigning and reveal lost messages.
    pub(super) fn on_heartbeat(&mut self, effects: &mut Effects<Self>) {
        if self.is_leader() {
            self.probe_snapshot_receivers(effects);
            self.announce(effects);
            self.repeat_round(effects);
            // After a membership change the confirmations received so far may be a quorum.
            self.finish_round(effects);
            self.renew_lease(effects);
            self.send_timeout_now(effects);
            self.announce_trim(effects);
            self.arm_heartbeat(effects);
        }
    }

    /// Accepts a leader's entries if they continue a common prefix (section 5.3).
    pub(super) fn on_append(
        &mut self,
        from: ReplicaId,
        prev: LogEnd,
        entries: Vec<Entry<C>>,
        commit: LogIndex,
        effects: &mut Effects<Self>,
    ) {
        if self.is_leader() {
            self.halt("ELECTION-1: another replica leads our term", effects);
            return;
        }
        if !is_well_formed(self.term, prev, &entries) {
            return; // Not from a correct peer.
        }
        self.follow(Some(from), effects);
        self.arm_election(effects);
        let (prev, entries) = match self.beyond_start(prev, entries) {
            Ok(rest) => rest,
            Err(contradicted) => {
                self.halt(contradicted, effects);
                return;
            }
        };
        if self.log.term_at(prev.index) != Some(prev.term) {
            self.reject(from, prev.index, effects);
            return;
        }
        let verified = LogIndex(prev.index.0 + entries.len() as u64);
        if !self.take_entries(prev.index, entries, effects) {
            return;
        }
        self.commit = self.commit.max(commit.min(verified));
        debug_assert!(self.commit <= self.log.last(), "COMMIT: an append commits beyond the log");
        let acknowledged = Message::Appended { term: self.term, matched: verified };
        effects.send(from, acknowledged, self.disk.everything());
        self.report_checkpoint(effects);
        self.apply_committed(effects);
    }

    /// Drops the entries of an append that lie at or before the start of our log, because they are
    /// committed and already in our state. An append that ends before the start is treated as
    /// ending at the start.
    fn beyond_start(
        &self,
        prev: LogEnd,
        mut entries: Vec<Entry<C>>,
    ) -> Result<(LogEnd, Vec<Entry<C>>), &'static str> {
        let start = self.log.start();
        let ends = (prev.index.0..start.index.0).zip(&entries);
        let ends =
            ends.map(|(index, entry)| LogEnd { term: entry.term, index: LogIndex(index + 1) });
        if self.contradicts_start(prev) || ends.last().is_some_and(|it| self.contradicts_start(it))
        {
            return Err("COMMIT-3: an append contradicts a committed entry");
        }
        let Some(before @ 1..) = start.index.0.checked_sub(prev.index.0) else {
            return Ok((prev, entries));
        };
        let before = usize::try_from(before).unwrap_or(usize::MAX);
        entries.drain(..before.min(entries.len()));
        Ok((start, entries))
    }

    /// Returns whether `entry` conflicts with the committed entry at which our log starts, so that
    /// no log could hold both. Terms never decrease along a log, so an earlier entry with a higher
    /// term is a conflict too, even though we no longer know the terms of trimmed entries.
    pub(super) fn contradicts_start(&self, entry: LogEnd) -> bool {
        let start = self.log.start();
        entry.index == start.index && entry.term != start.term
            || entry.index < start.index && entry.term > start.term
    }

    /// Appends the entries that our log does not hold yet. Returns false, and halts, if they
    /// contradict a committed entry.
    ///
    /// The log is truncated only at a conflict. The append may be stale, and truncating at its end
    /// would remove entries that we have acknowledged since.
    pub(super) fn take_entries(
        &mut self,
        prev: LogIndex,
        mut entries: Vec<Entry<C>>,
        effects: &mut Effects<Self>,
    ) -> bool {
        let index_of = |offset: usize| LogIndex(prev.0 + offset as u64 + 1);
        let agrees = |(offset, entry): (usize, &Entry<C>)| self.holds(index_of(offset), entry);
        let known = entries.iter().enumerate().take_while(|&pair| agrees(pair)).count();
        if known == entries.len() {
            return true;
        }
        let after = index_of(known).previous();
        if after < self.commit {
            self.halt("COMMIT-3: an append contradicts a committed entry", effects);
            return false;
        }
        entries.drain(..known);
        self.write_entries(after, entries, effects);
        true
    }

    /// Returns whether our log has `entry` at `index`. By `LOG-4`, comparing the terms should be
    /// enough. But if a majority restarts from old copies of its disks, it can elect a second
    /// leader in the same term. So the payload of an uncommitted entry is compared too.
    fn holds(&self, index: LogIndex, entry: &Entry<C>) -> bool {
        self.log.term_at(index) == Some(entry.term)
            && (index <= self.commit
                || self.log.payload(index).is_none_or(|it| *it == entry.payload))
    }

    /// Rejects an append that does not continue our log. The hint skips the whole run of a
    /// conflicting term (end of section 5.3).
    fn reject(&mut self, to: ReplicaId, prev: LogIndex, effects: &mut Effects<Self>) {
        let last = self.log.last();
        let hint = if prev > last { last } else { self.log.run_start(prev).previous() };
        let hint = hint.max(self.commit.min(prev.previous()));
        let rejected = Message::Rejected { term: self.term, prev, hint };
        effects.send(to, rejected, IoNumber::NONE);
    }

    /// Handles a peer's acknowledgement that its durable log matches ours up to `matched`.
    pub(super) fn on_appended(
        &mut self,
        from: ReplicaId,
        matched: LogIndex,
        effects: &mut Effects<Self>,
    ) {
        let last = self.log.last();
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        // A correct peer cannot acknowledge beyond our log, and a stale acknowledgement adds no
        // information.
        if matched > last || matched <= peer.matched {
            return;
        }
        peer.matched = matched;
        if matched.next() >= peer.next {
            peer.next = matched.next();
            peer.flow = Flow::Stream;
            leader.probes.remove(&from);
        }
        peer.assert_valid(last);
        self.promote_learner(effects);
        self.advance_commit(effects);
        self.send_entries(from, effects);
        self.advance_transfer(effects);
    }

    /// Handles a rejected append: moves `next` back to where the peer's log may match, and probes
    /// there.
    pub(super) fn on_rejected(
        &mut self,
        from: ReplicaId,
        prev: LogIndex,
        hint: LogIndex,
        effects: &mut Effects<Self>,
    ) {
        let last = self.log.last();
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(peer) = leader.peers.get_mut(&from) else { return };
        if let Flow::Snapshot { end, .. } = peer.flow {
            if prev == end {
                self.on_probe_rejected(from, effects);
            }
            return;
        }
        // A rejection is stale if `prev` is already known to match, or if `next` has already moved
        // back to `prev` or below.
        if prev <= peer.matched || prev >= peer.next {
            return;
        }
        // Moving `next` back makes the rejections of all later appends in flight stale, since their
        // `prev` is at or above `next`. So one lost message causes only one retransmission.
        peer.next = hint.min(prev.previous()).max(peer.matched).next();
        peer.flow = Flow::Probe;
        peer.assert_valid(last);
        self.send_append(from, effects);
    }

    /// Advances the commit index to the last entry that a commit quorum holds durably, provided
    /// that the entry is of the current term. An entry of an earlier term may still be replaced,
    /// however many replicas hold it (section 5.4.2, figure 8).
    pub(super) fn advance_commit(&mut self, effects: &mut Effects<Self>) {
        let Role::Leader(leader) = &self.role else { return };
        let own = self.disk.end();
        let held = Quorum::Commit
            .reached(self.voters(), |id| leader.peers.get(&id).map_or(own, |peer| peer.matched));
        if held <= self.commit || self.log.term_at(held) != Some(self.term) {
            return;
        }
        self.commit = held;
        self.apply_committed(effects);
        if self.config.announce_commit == AnnounceCommit::AtOnce {
            self.announce(effects);
        }
        self.start_round(effects);
        self.leave_if_removed(effects);
    }

    /// Hands the entries that are committed and locally durable to the state machine (`APPLY-1`). A
    /// leader first tells the driver which of these entries answer client requests.
    pub(super) fn apply_committed(&mut self, effects: &mut Effects<Self>) {
        let upto = self.commit.min(self.disk.end());
        // A log replica has no state (`PULL-2`).
        if upto <= self.applying || self.snapshots.is_installing() || self.is_log_replica() {
            return;
        }
        if let Role::Leader(leader) = &mut self.role {
            let ready = leader.writes.partition_point(|&(index, _)| index <= upto);
            for (index, id) in leader.writes.drain(..ready) {
                effects.push(Effect::Ask(Ask::AnswerFrom { id, index }));
            }
        }
        debug_assert!(upto <= self.log.last(), "APPLY-1: applying beyond the log");
        self.applying = upto;
        effects.push(Effect::Ask(Ask::Apply { upto }));
        self.advance_transfer(effects);
    }

    /// Releases applied entries from memory. Lagging peers get them from the disk.
    pub(super) fn on_applied(&mut self, index: LogIndex) {
        assert!(index <= self.releasable(), "APPLY-1: applied {} unasked", index.0);
        if index > self.log.released() {
            self.log.release(index);
        }
    }

    pub(super) fn arm_heartbeat(&self, effects: &mut Effects<Self>) {
        let delay = self.config.heartbeat_interval;
        effects.push(Effect::Arm { timer: Timer::Heartbeat, delay, jitter: Tick(0) });
    }
}

/// Returns whether a correct leader could have sent this append: the terms of its entries never
/// decrease, and none is above `term`.
pub(super) fn is_well_formed<C>(term: Term, prev: LogEnd, entries: &[Entry<C>]) -> bool {
    let terms = || core::iter::once(prev.term).chain(entries.iter().map(|entry| entry.term));
    (prev.index == LogIndex::ZERO) == (prev.term == Term(0))
        && terms().is_sorted()
        && entries.iter().all(|entry| entry.term > Term(0))
        && terms().all(|of_entry| of_entry <= term)
}
