//! Checkpoints and snapshots. This module passes the Raft machine's requests to the state machine's
//! storage, and reports the results back.
//!
//! ```text
//!  core                         Replica                            state
//!                               begin_checkpoint, by size     ──▶  flushed in the background
//!  Told::Checkpointed      ◀──  checkpointed                  ◀──
//!  Ask::SendSnapshot part  ──▶  SnapshotPart to the peer      ◀──  the checkpoint, part by part
//!  Ask::Stage part         ──▶                                ──▶  staged
//!  Told::Staged            ◀──  after the last part, durable
//!  Ask::Install            ──▶  applied = the snapshot's end  ──▶  swapped
//! ```
//!
//! A peer that is catching up costs disk space: its snapshot pins an old checkpoint, and a learner
//! also keeps the log from being trimmed. The replica accepts this cost for as long as the peer
//! makes progress, however long the copy takes. After [`crate::Tuning::held_back_bytes`] of writes
//! without progress, the replica releases both the checkpoint and the log (`Told::Gone`), and the
//! peer starts over from the latest checkpoint.
//!
//! A storage voter that is down, or does not checkpoint, also keeps the log from being trimmed. The
//! same limit applies to it.
//!
//! Source: Ongaro & Ousterhout 2014, section 7. The rules are in the core's `group/snapshot.rs` and
//! `group/snapshot_sender.rs`.

use crate::checkpoint_interval::CheckpointInterval;
use crate::limits::{LOG_PER_CHECKPOINT, SNAPSHOT_PARTS_PER_STEP, STALLED_LOG_BYTES_MIN};
use crate::replica::Replica;
use crate::state::{ReplicatedState, Staging, StateError, StateSnapshot, unless_pending};
use ringleader_core::group::{Flow, Message, Progress, SnapshotMark, Told};
use ringleader_core::ids::{LogIndex, ReplicaId, Term, Tick};
use ringleader_core::machine::Input;
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_storage::wal::Lsn;
use ringleader_wire::Command;
use std::collections::BTreeMap;

/// A snapshot that is being sent to a peer.
#[derive(Debug)]
struct Sending<N> {
    mark: SnapshotMark,
    snapshot: N,
    /// The number of parts that have been read.
    parts: u32,
    /// The part that was read last, and whether it is the snapshot's final part.
    part: (Command, bool),
    /// The requested part and the leader's term, while the parts before it are being skipped.
    seeking: Option<(u32, Term)>,
    /// Whether the next part waits for the disk.
    is_pending: bool,
}

impl<N: StateSnapshot> Sending<N> {
    fn begin(mark: SnapshotMark, snapshot: N) -> Self {
        let part = (Command::default(), false);
        Self { mark, snapshot, parts: 0, part, seeking: None, is_pending: false }
    }

    /// Reads a bounded number of parts on the way to part `number`, and returns whether more must
    /// be read. The bound is needed because a receiver that resumes a transfer may be gigabytes
    /// ahead.
    fn seek(&mut self, number: u32) -> Result<bool, StateError> {
        let is_short = |it: &Self| it.parts <= number && !it.part.1;
        for _ in 0..SNAPSHOT_PARTS_PER_STEP {
            if !is_short(self) {
                break;
            }
            let part = unless_pending(self.snapshot.next_part())?;
            self.is_pending = part.is_none();
            let Some(part) = part else { break };
            self.part = part;
            self.parts += 1;
        }
        Ok(is_short(self))
    }

    /// Returns part `number`, if it is the part that was read last.
    fn part(&self, number: u32) -> Option<(Command, bool)> {
        (self.parts - 1 == number).then(|| self.part.clone())
    }
}

/// How far a peer has caught up.
#[derive(Clone, Copy, Debug)]
enum Position {
    /// The peer has staged `parts` parts of the snapshot that ends at `end`.
    Copying { end: LogIndex, parts: u32 },
    /// The peer lacks `lag` committed entries.
    Replaying { lag: u64 },
    /// The peer is a voter that holds all entries up to our checkpoint, but its own checkpoint is
    /// only at `index`.
    Checkpointing { index: LogIndex },
}

impl Position {
    fn of(progress: Progress, commit: LogIndex) -> Self {
        match progress.flow {
            Flow::Snapshot { end, parts } => Self::Copying { end, parts },
            Flow::Stream | Flow::Probe => {
                Self::Replaying { lag: commit.0.saturating_sub(progress.matched.0) }
            }
        }
    }

    /// Returns whether this position is progress compared with `best`. A peer that replays the log
    /// more slowly than the log grows makes no progress.
    fn is_beyond(self, best: Self) -> bool {
        match (self, best) {
            (Self::Copying { end, parts }, Self::Copying { end: best_end, parts: best_parts }) => {
                (end, parts) > (best_end, best_parts)
            }
            (Self::Replaying { lag }, Self::Replaying { lag: best }) => lag < best,
            (Self::Checkpointing { index }, Self::Checkpointing { index: best }) => index > best,
            (Self::Copying { .. } | Self::Replaying { .. } | Self::Checkpointing { .. }, _) => true,
        }
    }
}

/// A peer's best position so far, and how much had been applied and logged when the peer reached
/// it.
#[derive(Clone, Copy, Debug)]
struct LastProgress {
    position: Position,
    applied_bytes: u64,
    log_end: Option<Lsn>,
}

/// A step of receiving a snapshot that waits for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Receiving {
    /// The staged parts are being synced.
    Syncing(SnapshotMark),
    /// The state is being replaced, and cannot be read meanwhile.
    Swapping(SnapshotMark),
}

/// A replica's state of checkpoints and snapshot transfers.
#[derive(Debug)]
pub(crate) struct Snapshots<N> {
    sending: BTreeMap<ReplicaId, Sending<N>>,
    receiving: Option<Receiving>,
    /// The term in which the first of the staged parts arrived.
    staging_term: Option<Term>,
    /// The last checkpoint that was reported to the Raft machine.
    told: LogIndex,
    /// The last progress of each peer that may hold up cleanup: the learners, the peers in
    /// `sending`, and the voters whose checkpoints are behind ours.
    last_progress: BTreeMap<ReplicaId, LastProgress>,
    /// Bytes of commands applied since the replica started.
    applied_bytes: u64,
    pub(crate) interval: CheckpointInterval,
}

impl<N> Snapshots<N> {
    pub(crate) fn new(checkpointed: LogIndex, unbegun_bytes: usize) -> Self {
        Self {
            sending: BTreeMap::new(),
            receiving: None,
            staging_term: None,
            told: checkpointed,
            last_progress: BTreeMap::new(),
            applied_bytes: 0,
            interval: CheckpointInterval::new(unbegun_bytes),
        }
    }

    /// Returns whether any outgoing snapshot has not yet been read up to its requested part.
    pub(crate) fn is_seeking(&self) -> bool {
        self.sending.values().any(|it| it.seeking.is_some())
    }

    /// Returns whether any outgoing snapshot can be read further toward its requested part without
    /// waiting for the disk.
    pub(crate) fn can_seek(&self) -> bool {
        self.sending.values().any(|it| it.seeking.is_some() && !it.is_pending)
    }

    /// Returns whether the state is being replaced by a snapshot.
    pub(crate) fn is_swapping(&self) -> bool {
        matches!(self.receiving, Some(Receiving::Swapping(_)))
    }

    /// Returns whether a snapshot is waiting for the disk.
    pub(crate) fn is_pending(&self) -> bool {
        self.receiving.is_some() || self.sending.values().any(|it| it.is_pending)
    }

    /// Returns the last checkpoint that was reported to the Raft machine.
    pub(crate) fn checkpointed(&self) -> LogIndex {
        self.told
    }

    /// Counts an applied command of `bytes` bytes.
    pub(crate) fn applied(&mut self, bytes: usize) {
        self.interval.applied(bytes);
        self.applied_bytes += bytes as u64;
    }

    /// Records a peer's position, and returns whether the peer is stalled. A peer is stalled if,
    /// since its last progress, more than `bytes_max` bytes of commands were applied or the shared
    /// log grew by a few times that much. The second condition covers the writes of other groups.
    fn is_stalled(&mut self, peer: ReplicaId, position: Position, bytes_max: u64) -> bool {
        let log_end = self.interval.log_end();
        let now = LastProgress { position, applied_bytes: self.applied_bytes, log_end };
        let last = self.last_progress.entry(peer).or_insert(now);
        if position.is_beyond(last.position) {
            *last = now;
        }
        let logged = log_end.zip(last.log_end).map_or(0, |(now, then)| now.0 - then.0);
        now.applied_bytes - last.applied_bytes > bytes_max
            || logged > LOG_PER_CHECKPOINT.saturating_mul(bytes_max.max(STALLED_LOG_BYTES_MIN))
    }
}

impl<S: ReplicatedState> Replica<S> {
    /// Starts a checkpoint when one is due, and reports a finished one to the machine.
    pub(crate) fn poll_checkpoint(&mut self, now: Tick) -> Result<(), StateError> {
        match self.snapshots.receiving {
            Some(Receiving::Syncing(mark)) => self.finish_staging(mark)?,
            Some(Receiving::Swapping(mark)) => self.install(mark)?,
            None => {}
        }
        self.tell(now)?;
        if self.snapshots.is_swapping() {
            return Ok(());
        }
        let (bytes, applied) = (self.tuning.checkpoint_bytes, self.state.applied());
        let has_changed = applied > self.snapshots.told;
        if self.snapshots.interval.is_due(bytes, has_changed) {
            self.snapshots.interval.begin();
            self.state.begin_checkpoint()?;
        } else if has_changed {
            self.snapshots.interval.mark(bytes, applied);
        }
        let index = self.state.checkpointed()?;
        // A shared store is also flushed on behalf of other groups. Such a flush must not cause a
        // complete log to be trimmed, because a lost store can still be rebuilt from a complete
        // log.
        let may_trim =
            self.snapshots.interval.has_begun || self.group.log().start().index > LogIndex::ZERO;
        if index > self.snapshots.told && may_trim {
            self.snapshots.told = index;
            self.snapshots.interval.checkpointed(index);
            self.feed(now, Input::Told(Told::Checkpointed(index)))?;
        }
        let group = &self.group;
        self.snapshots.sending.retain(|&peer, sending| {
            let end = sending.mark.end.index;
            group
                .progress(peer)
                .is_some_and(|it| matches!(it.flow, Flow::Snapshot { end: of, .. } if of == end))
        });
        self.continue_seeking(now)?;
        self.give_up_on_stalled_peers(now)
    }

    /// Continues to read each outgoing snapshot whose requested part has not been reached yet.
    fn continue_seeking(&mut self, now: Tick) -> Result<(), StateError> {
        if !self.snapshots.is_seeking() {
            return Ok(());
        }
        let sending = self.snapshots.sending.iter();
        let seeks: Vec<_> =
            sending.filter_map(|(&to, it)| Some((to, it.mark, it.seeking?))).collect();
        for (to, mark, (number, term)) in seeks {
            // The peer is waiting for this replica, so it is not stalled.
            self.snapshots.last_progress.remove(&to);
            self.send_snapshot((to, term), (mark, number))?;
        }
        self.tell(now)
    }

    /// Releases the checkpoint and the log that are kept for peers that make no progress.
    fn give_up_on_stalled_peers(&mut self, now: Tick) -> Result<(), StateError> {
        let receivers = self.snapshots.sending.keys().copied();
        let (group, told) = (&self.group, self.snapshots.told);
        let trims = group.is_leader() && group.trims();
        let voters = if trims { group.members().storage_voters() } else { ReplicaSet::default() };
        let behind = voters.without(group.id()).iter().filter(|it| group.checkpoint_of(*it) < told);
        let behind: ReplicaSet = behind.collect();
        let reserves = |it: &ReplicaId| group.log_reserved_for(*it).is_some_and(|it| it < told);
        let learners = group.lasting_learners().iter().filter(reserves).chain(group.learner());
        let peers: ReplicaSet = receivers.chain(learners).chain(behind.iter()).collect();
        self.snapshots.last_progress.retain(|&peer, _| peers.contains(peer));
        for peer in peers.iter() {
            let Some(progress) = self.group.progress(peer) else { continue };
            let position = if behind.contains(peer) && progress.matched >= told {
                Position::Checkpointing { index: self.group.checkpoint_of(peer) }
            } else {
                Position::of(progress, self.group.commit())
            };
            let holds_back = progress.needs_log_after() < told
                || (behind.contains(peer) && self.group.log().start().index < told);
            let is_stalled =
                self.snapshots.is_stalled(peer, position, self.tuning.held_back_bytes as u64);
            // Giving up frees no log unless there is a later checkpoint.
            if is_stalled && holds_back && !self.must_keep_log_for(peer, progress) {
                self.snapshots.last_progress.remove(&peer);
                self.snapshots.sending.remove(&peer);
                self.feed(now, Input::Told(Told::Gone(peer)))?;
            } else if is_stalled && self.snapshots.sending.remove(&peer).is_some() {
                // The group is idle, but its snapshot pins a checkpoint of the whole store. The next
                // request for a part opens the snapshot again.
                self.snapshots.last_progress.remove(&peer);
            }
        }
        Ok(())
    }

    /// Returns whether `SNAPSHOT-8` keeps the log for this voter even if it is stalled. Giving up
    /// on such a voter would free nothing and only send it a needless snapshot. The snapshot would
    /// make it skip splits, which would leave the child groups with only one copy.
    fn must_keep_log_for(&self, peer: ReplicaId, progress: Progress) -> bool {
        let members = self.group.members();
        members.storage_voters().contains(peer)
            && Quorum::Election.is_met(members.log_replicas.with(peer), members.voters)
            && !matches!(progress.flow, Flow::Snapshot { .. })
    }

    /// Sends a part of the snapshot `mark`. If that checkpoint does not exist anymore, reports the
    /// current checkpoint to the Raft machine, which then starts the transfer over.
    pub(crate) fn send_snapshot(
        &mut self,
        (to, term): (ReplicaId, Term),
        (mark, number): (SnapshotMark, u32),
    ) -> Result<(), StateError> {
        if self.snapshots.sending.get(&to).is_none_or(|it| it.mark != mark) {
            self.snapshots.sending.remove(&to);
            let newest = self.state.checkpointed()?;
            if newest == mark.end.index {
                let sending = Sending::begin(mark, self.state.snapshot()?);
                self.snapshots.sending.insert(to, sending);
            } else if newest > self.snapshots.told {
                self.snapshots.told = newest;
                self.told.push_back(Told::Checkpointed(newest));
            }
        }
        if let Some(sending) = self.snapshots.sending.get_mut(&to) {
            match sending.seek(number) {
                Ok(true) => {
                    sending.seeking = Some((number, term));
                    return Ok(());
                }
                Ok(false) => sending.seeking = None,
                Err(error) if error.is_abandoned_transfer() => {
                    self.snapshots.sending.remove(&to);
                }
                Err(error) => return Err(error),
            }
        }
        let sending = self.snapshots.sending.get(&to);
        if let Some((content, last)) = sending.and_then(|it| it.part(number)) {
            let (part, content) = (number, vec![content]);
            let message = Message::SnapshotPart { term, mark, part, last, content };
            self.outbox.push(to, message);
        } else {
            self.snapshots.sending.remove(&to);
            self.told.push_back(Told::Gone(to));
        }
        Ok(())
    }

    /// Stages a part of the leader's snapshot.
    pub(crate) fn stage(
        &mut self,
        (mark, part): (SnapshotMark, u32),
        (content, last): (&[Command], bool),
    ) -> Result<(), StateError> {
        self.snapshots.receiving = None;
        let term = Some(self.group.term());
        if part == 0 {
            self.snapshots.staging_term = term;
        }
        let staged = match content {
            // The parts of another leader would not fit those that are staged.
            _ if !S::HAS_CANONICAL_SNAPSHOTS && self.snapshots.staging_term != term => {
                Staging::Refused
            }
            [content] => self.state.stage(part, content)?,
            _ => Staging::Refused, // Not from a correct peer.
        };
        match staged {
            Staging::Refused => self.told.push_back(Told::Failed(mark)),
            Staging::Done if last => self.finish_staging(mark)?,
            Staging::Done => {}
        }
        Ok(())
    }

    fn finish_staging(&mut self, mark: SnapshotMark) -> Result<(), StateError> {
        let synced = unless_pending(self.state.finish_staging(mark.end.index))?;
        self.snapshots.receiving = synced.is_none().then_some(Receiving::Syncing(mark));
        self.told.extend(synced.map(|()| Told::Staged(mark)));
        Ok(())
    }

    /// Replaces the state by the staged snapshot.
    pub(crate) fn install(&mut self, mark: SnapshotMark) -> Result<(), StateError> {
        let index = mark.end.index;
        let swapped = unless_pending(self.state.install(index))?;
        self.snapshots.receiving = swapped.is_none().then_some(Receiving::Swapping(mark));
        if swapped.is_none() {
            return Ok(());
        }
        (self.applied, self.apply_upto) = (index, index);
        self.stored.begin_after(index);
        self.tell_members();
        self.snapshots.told = index;
        self.told.push_back(Told::Installed(index));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_stalls_while_other_groups_fill_the_log() {
        let mut snapshots = Snapshots::<()>::new(LogIndex(7), 0);
        let mut is_stalled_at = |log_end: u64, parts| {
            snapshots.interval.log_ends(Lsn(log_end << 20));
            let position = Position::Copying { end: LogIndex(7), parts };
            snapshots.is_stalled(ReplicaId(3), position, 10 << 20)
        };
        assert!(!is_stalled_at(0, 1) && !is_stalled_at(40, 1));
        assert!(!is_stalled_at(80, 2), "it has made progress");
        assert!(is_stalled_at(121, 2));
    }
}
