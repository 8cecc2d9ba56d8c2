//! Decides when a replica begins a checkpoint.
//!
//! A checkpoint limits how many entries a restart must apply again, and allows the log to be
//! trimmed. A checkpoint is therefore due when the replica has applied a set number of command
//! bytes (the *interval*), or when the node's shared log has grown by a few times that number.
//!
//! The shared store also flushes when its memory is full or when another group asks it to, and
//! every flush is a checkpoint for all groups. Such a checkpoint restarts the interval too.
//! Otherwise each large flush would be followed by a small one, and the store would compact twice
//! as often.
//!
//! The replica learns only the log index of such a checkpoint. To convert that index to bytes it
//! keeps *marks*, each of which records how many bytes had been applied at some index.

use crate::limits::{CHECKPOINT_MARKS, LOG_PER_CHECKPOINT};
use ringleader_core::ids::LogIndex;
use ringleader_storage::wal::Lsn;
use std::collections::VecDeque;

/// An amount of work that a restart may have to repeat.
#[derive(Clone, Copy, Debug, Default)]
struct Work {
    command_bytes: u64,
    /// The growth of the node's log, which includes overhead and the writes of other groups.
    log_bytes: u64,
}

impl Work {
    /// Returns two flags: whether the command bytes have grown by their interval since `earlier`,
    /// and whether the log bytes have. `bytes` is the interval for command bytes.
    fn exceeds(self, earlier: Self, bytes: u64) -> (bool, bool) {
        (
            self.command_bytes - earlier.command_bytes >= bytes,
            self.log_bytes - earlier.log_bytes > LOG_PER_CHECKPOINT * bytes,
        )
    }
}

/// Counts a replica's work since its last checkpoint.
#[derive(Debug, Default)]
pub(crate) struct CheckpointInterval {
    /// The work since the replica started.
    total: Work,
    /// The part of `total` that a finished or running checkpoint covers.
    covered: Work,
    /// Values of `total` taken after `covered`, oldest first, each with the last applied index at
    /// that time. The list stays short, because a checkpoint becomes due and clears it.
    marks: VecDeque<(LogIndex, Work)>,
    log_end: Option<Lsn>,
    is_requested: bool,
    /// Whether this replica has begun a checkpoint since it started.
    pub(crate) has_begun: bool,
}

impl CheckpointInterval {
    /// Returns an interval of which `command_bytes` have already passed.
    pub(crate) fn new(command_bytes: usize) -> Self {
        Self {
            total: Work { command_bytes: command_bytes as u64, log_bytes: 0 },
            ..Self::default()
        }
    }

    /// Returns where the node's log ended at this replica's last record.
    pub(crate) fn log_end(&self) -> Option<Lsn> {
        self.log_end
    }

    pub(crate) fn log_ends(&mut self, end: Lsn) {
        self.total.log_bytes += end.0 - self.log_end.replace(end).unwrap_or(end).0;
    }

    pub(crate) fn applied(&mut self, command_bytes: usize) {
        self.total.command_bytes += command_bytes as u64;
    }

    /// Makes a checkpoint due.
    pub(crate) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Returns whether a checkpoint is due, given an interval of `bytes`. Growth of the log counts
    /// only if the state has changed since its last checkpoint (`has_changed`).
    pub(crate) fn is_due(&self, bytes: usize, has_changed: bool) -> bool {
        let (by_commands, by_log) = self.total.exceeds(self.covered, bytes as u64);
        self.is_requested || by_commands || (by_log && has_changed)
    }

    /// Notes that a checkpoint begins, which will cover all work so far.
    pub(crate) fn begin(&mut self) {
        (self.covered, self.is_requested, self.has_begun) = (self.total, false, true);
        self.marks = VecDeque::new();
    }

    /// Adds a mark for the entry `applied`, if the work since the last mark has reached a fixed
    /// fraction of the interval `bytes`.
    pub(crate) fn mark(&mut self, bytes: usize, applied: LogIndex) {
        let last = self.marks.back().map_or(self.covered, |it| it.1);
        if self.total.exceeds(last, (bytes as u64).div_ceil(CHECKPOINT_MARKS)) != (false, false) {
            self.marks.push_back((applied, self.total));
        }
    }

    /// Notes that a checkpoint up to `index` has finished, whether or not this replica began it.
    /// Work counts as covered only up to the last mark at or before `index`, so the next checkpoint
    /// may come early but never late.
    pub(crate) fn checkpointed(&mut self, index: LogIndex) {
        while let Some((_, work)) = self.marks.pop_front_if(|it| it.0 <= index) {
            self.covered = work;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_makes_a_checkpoint_due_if_anything_is_applied() {
        let mut interval = CheckpointInterval::new(0);
        interval.log_ends(Lsn(1_000));
        interval.log_ends(Lsn(1_400));
        assert!(!interval.is_due(100, true));
        interval.log_ends(Lsn(1_401));
        assert!(!interval.is_due(100, false), "the checkpoint has all that is applied");
        assert!(interval.is_due(100, true));
        interval.begin();
        assert!(!interval.is_due(100, true), "it counts from there");
        interval.applied(100);
        assert!(interval.is_due(100, true));
    }

    #[test]
    fn the_interval_counts_from_a_flush_that_the_store_has_begun() {
        let (mut interval, bytes) = (CheckpointInterval::new(0), 6_400);
        let due_at = (1..100_000).find(|&index| {
            interval.applied(100);
            interval.log_ends(Lsn(400 * index));
            interval.mark(bytes, LogIndex(index));
            // The flush of the first 50 entries finishes ten entries later.
            if index == 60 {
                interval.checkpointed(LogIndex(50));
            }
            interval.is_due(bytes, true)
        });
        assert_eq!(due_at, Some(50 + 64));
    }
}
