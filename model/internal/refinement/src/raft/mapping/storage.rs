//! Checks the state that a replica keeps in addition to its abstract log: its vote and its state
//! machine.
//!
//! The abstract log is never trimmed, and it survives a crash. That abstraction is faithful only if
//! the state machine has applied every entry that the real log has dropped, and if a restart
//! recovers exactly what was durable.

use super::{Event, Run, Turn};
use crate::raft::logs::LogId;
use anyhow::{Context, Result, bail, ensure};
use ringleader_core::group::{Durable, Log, Membership, SnapshotMark};
use ringleader_core::ids::{LogIndex, ReplicaId, Term};
use ringleader_proof::Structure;
use std::rc::Rc;

/// The error of a restart whose disk is right, except that it has dropped this entry from memory.
#[derive(Debug)]
pub(in crate::raft) struct NeverApplied(pub(in crate::raft) LogIndex);

impl std::fmt::Display for NeverApplied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "it restarts without entry {}, which it has never applied", self.0.0)
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Storage {
    /// The vote in the last hard state that was written. `disk_vote` is the vote in the last hard
    /// state that is durable.
    vote: Option<ReplicaId>,
    pub(super) disk_vote: Option<ReplicaId>,
    /// The last entry that this process has applied.
    applied: LogIndex,
    /// The last entry that any run of the replica has applied, has received in a snapshot or, as a
    /// log replica, has known to be committed. After a restart, the entries up to here may stay on
    /// disk without being loaded.
    reached: LogIndex,
    trimmed: LogIndex,
}

impl Storage {
    pub(super) fn after_crash(self) -> Self {
        Self { vote: self.disk_vote, applied: LogIndex::ZERO, ..self }
    }
}

fn in_words(vote: Option<ReplicaId>) -> String {
    vote.map_or("no vote".to_owned(), |it| format!("a vote for replica {}", it.0))
}

impl Run {
    /// Compares the vote in a replica's memory with the one that the replica has written.
    pub(in crate::raft) fn check_vote(&self, id: ReplicaId, vote: Option<ReplicaId>) -> Result<()> {
        let written = self.replicas[usize::from(id.0)].storage.vote;
        ensure!(
            vote == written,
            "it has {}, but has written {}",
            in_words(vote),
            in_words(written)
        );
        Ok(())
    }

    /// Clears the vote on a replica's disk, although the abstract state still records it. A story
    /// may start from such a disk.
    pub(in crate::raft) fn overlook_vote(&mut self, id: ReplicaId) {
        let storage = &mut Rc::make_mut(&mut self.replicas[usize::from(id.0)]).storage;
        (storage.vote, storage.disk_vote) = (None, None);
    }
}

impl Turn<'_> {
    /// Records a written vote, and checks that it does not change an earlier vote in the same term.
    /// The abstract `voted` never becomes false, so a vote must last for its whole term.
    pub(super) fn write_vote(&mut self, term: Term, vote: Option<ReplicaId>) -> Result<()> {
        let before = std::mem::replace(&mut self.replica_mut().storage.vote, vote);
        ensure!(
            term.0 != self.own("term_of") || before.is_none() || before == vote,
            "it replaces {} by {} in term {}",
            in_words(before),
            in_words(vote),
            term.0
        );
        Ok(())
    }

    pub(super) fn trim(&mut self, upto: LogIndex) -> Result<()> {
        ensure!(upto <= self.memory.commit, "it trims entry {}, which is not committed", upto.0);
        let storage = &mut self.replica_mut().storage;
        storage.trimmed = storage.trimmed.max(upto);
        Ok(())
    }

    /// Returns the committed log for which a snapshot stands.
    pub(super) fn snapshot(&self, mark: SnapshotMark) -> Result<LogId> {
        let log = self.prefix_at(self.run.committed, mark.end.index);
        let log = log.filter(|it| self.mapping.ends_at(*it, mark.end));
        let log = log.context("no leader has committed its last entry")?;
        ensure!(
            self.has_members(log, Some((mark.members_index, mark.members))),
            "its configuration is not that of its entries"
        );
        Ok(log)
    }

    pub(super) fn note_reached(&mut self, end: LogIndex) {
        let storage = &mut self.replica_mut().storage;
        storage.reached = storage.reached.max(end);
    }

    /// Returns whether `members` is the last configuration entry of a log. A real log may also
    /// state its initial configuration explicitly, which counts as having no such entry.
    fn has_members(&self, log: LogId, members: Option<(LogIndex, Membership)>) -> bool {
        let members = members.map(|(index, it)| (self.mapping.length(index), it));
        members.filter(|it| it.0 > 0) == self.mapping.logs.members(log)
    }

    /// Checks that the state machine has applied only entries that are committed and durable, and
    /// has applied every entry that is trimmed.
    pub(super) fn check_state_machine(&mut self) -> Result<()> {
        let (applied, before) = (self.memory.applied, self.replica().storage);
        ensure!(
            before.trimmed <= applied || !self.memory.has_state,
            "it has trimmed entry {}, which it has not applied",
            before.trimmed.0
        );
        if !self.memory.has_state && self.memory.commit > before.reached {
            self.note_reached(self.memory.commit);
        }
        if applied == before.applied {
            return Ok(());
        }
        ensure!(applied > before.applied, "its state goes back to entry {}", applied.0);
        let log = self.prefix_at(self.own("commit_of"), applied);
        let log = log.with_context(|| {
            format!("it applies entry {}, which it does not know to be committed", applied.0)
        })?;
        ensure!(
            self.mapping.logs.is_prefix(log, self.own("disk_log")),
            "it applies entry {}, which is not on its disk",
            applied.0
        );
        self.replica_mut().storage.applied = applied;
        self.note_reached(applied);
        Ok(())
    }

    /// Follows a restart from this disk. The abstract actions are a sync of each pending write that
    /// the disk has kept, and then `crash`. A write can be on disk while still pending, because a
    /// process may be killed between a sync and the report of that sync.
    pub(in crate::raft) fn restart(&mut self, disk: &Durable<u32>) -> Result<()> {
        let first = self.compare(disk);
        if first.is_err() {
            while self.compare(disk).is_err() {
                if self.replica().pending.is_empty() {
                    return first;
                }
                self.sync()?;
            }
        }
        let Storage { reached, trimmed, .. } = self.replica().storage;
        let released = disk.log.released();
        ensure!(
            released <= reached.max(trimmed).max(self.mapping.origin.index),
            NeverApplied(released)
        );
        self.event(Event::Crashed)
    }

    /// Compares a real disk with the abstract one.
    fn compare(&self, Durable { term, vote, log }: &Durable<u32>) -> Result<()> {
        let (durable_term, durable_vote) =
            (self.own("disk_term"), self.replica().storage.disk_vote);
        ensure!(
            (term.0, *vote) == (durable_term, durable_vote),
            "it restarts in term {} with {}, but term {durable_term} with {} was durable",
            term.0,
            in_words(*vote),
            in_words(durable_vote)
        );
        let (durable, end) = (self.own("disk_log"), log.end());
        ensure!(
            self.mapping.ends_at(durable, end),
            "it restarts with a log up to {}@t{}, but {} was durable",
            end.index.0,
            end.term.0,
            self.mapping.logs.describe("log", durable)
        );
        if let Some(index) = self.last_difference(durable, log) {
            bail!("it restarts with another entry {} than was durable", index.0);
        }
        ensure!(
            self.has_members(durable, log.members()),
            "it restarts with another configuration than was durable"
        );
        Ok(())
    }

    /// Returns the last index at which a real log differs from an abstract log of the same length.
    /// Entries before the start of the real log are not compared, and neither are the payloads that
    /// it has released.
    fn last_difference(&self, expected: LogId, found: &Log<u32>) -> Option<LogIndex> {
        let logs = &self.mapping.logs;
        let indexes = (found.start().index.0..=found.last().0).rev().map(LogIndex);
        let differs = |&(index, log): &(LogIndex, LogId)| {
            found.term_at(index) != Some(Term(logs.get(log).last_term))
                || found.payload(index).is_some_and(|it| it != logs.payload(log))
        };
        indexes.zip(logs.prefixes(expected)).find(differs).map(|it| it.0)
    }
}
