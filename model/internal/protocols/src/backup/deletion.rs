//! The rules that keep the deletion of a table from breaking the guarantees of its backups.
//!
//! The first seal of a series of backup rounds *guards* the table's home group: a deletion then
//! waits until the coordinator lifts the guard. While the deletion waits, a table with
//! point-in-time recovery is *frozen*, so that none of its groups accepts writes, and gets a system
//! backup.
//!
//! * `BACKUP-4` a backup that was confirmed to its client is completed, whenever its table is deleted;
//! * `BACKUP-5` the system backup of a deleted table holds every acknowledged write;
//! * `BACKUP-6` every deletion ends.

/// Returns whether a group accepts client writes. A group freezes during a deletion only if the
/// coordinator has asked it to, so that log entries written by earlier releases keep their results.
#[must_use]
pub fn takes_writes(freezes: bool, is_deleting: bool) -> bool {
    !(freezes && is_deleting)
}

/// Returns whether a command of series `command_series` may lift the guard of a group whose journal
/// belongs to `journal_series`. The check is needed because a deposed coordinator's command can
/// arrive after a later series has begun.
#[must_use]
pub fn may_unguard(journal_series: u64, command_series: u64) -> bool {
    journal_series <= command_series
}

/// Returns whether a client may be told that its backup has begun. The client may delete the table
/// after that. `has_journal` must be read from the home group after the backup catalog has stored
/// the job.
#[must_use]
pub fn may_confirm(has_time: bool, has_journal: bool) -> bool {
    has_time || has_journal
}

/// Returns whether the system backup of a table may begin, which requires all of the table's groups
/// to have stopped accepting writes.
#[must_use]
pub fn may_begin_system_backup(mut are_frozen: impl Iterator<Item = bool>) -> bool {
    are_frozen.all(|is_frozen| is_frozen)
}

/// The stage of a table's series of backup rounds, according to the backup catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Stage {
    /// There is no series, and no guard.
    Idle,
    /// The series is running rounds.
    Open,
    /// The series has had its last round.
    Closing,
    /// The series has ended, and the home group may still be guarded.
    Closed,
}

/// What the coordinator does next for a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Begin a series, or run a round of it.
    Advance,
    /// Record in the backup catalog that the series is ending.
    BeginClosing,
    /// End the journals of all groups.
    Close,
    /// Keep the guard, and do nothing.
    Wait,
    /// Lift the guard, which lets a waiting deletion go on.
    Unguard,
    /// Delete the files that are no longer needed.
    Sweep,
}

/// Chooses the coordinator's next step. A running backup keeps the guard in place even when it
/// needs no further round, because it starts over from the live table if it finds damaged files.
#[must_use]
pub fn next_step(stage: Stage, wants_rounds: bool, has_running_backup: bool) -> Step {
    match stage {
        Stage::Closing => Step::Close,
        _ if wants_rounds => Step::Advance,
        Stage::Open => Step::BeginClosing,
        Stage::Closed if has_running_backup => Step::Wait,
        Stage::Closed => Step::Unguard,
        Stage::Idle => Step::Sweep,
    }
}
