//! Recovery: rebuilds a replica's durable state from the records of its log.

use crate::base::Bases;
use crate::layout::Positions;
use crate::relocation::Copied;
use crate::state::StateError;
use ringleader_core::group::{Durable, Entry, Group, Payload, Write};
use ringleader_core::ids::{LogIndex, Term};
use ringleader_core::machine::Machine;
use ringleader_storage::wal::{Lsn, ReadError, Record};
use ringleader_wire::record::{self, Logged};
use ringleader_wire::{Command, DecodeError};

/// A replica's log as it was found at startup.
#[derive(Clone, Debug)]
pub struct FoundLog<R> {
    /// The replica's records, possibly mixed with those of other streams.
    pub records: R,
    /// The stream that holds this replica's records.
    pub stream: u64,
    /// Whether earlier records have been deleted from the front of the log.
    pub trimmed: bool,
}

impl<R: IntoIterator<Item = Result<Record, ReadError>>> FoundLog<R> {
    /// Returns whether the log is complete from its first entry, so that a lost state machine can
    /// be rebuilt from it. A log is incomplete if it began with a snapshot or was trimmed, even if
    /// the trimmed records are still on disk.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub fn is_whole(self) -> Result<bool, RecoverError> {
        if self.trimmed {
            return Ok(false);
        }
        for found in self.records {
            let Record { lsn, stream, payload } = found?;
            if stream != self.stream || Copied::of(&payload).is_some() {
                continue;
            }
            let logged = decode(&payload, lsn)?;
            if matches!(logged, Logged::Write(Write::Trim { .. } | Write::Install { .. })) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Why a replica cannot start from its disk.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The log cannot be read.
    #[error("{0}")]
    Read(#[from] ReadError),
    /// A record cannot be decoded.
    #[error("record at position {position} of the log: {source}")]
    Record {
        /// The record's position in the log.
        position: Lsn,
        /// The decoding error.
        source: DecodeError,
    },
    /// An append record is inconsistent with the records before it.
    #[error(
        "record at position {position} of the log: entries after {after}, of term {term}, in term \
         {current}, where the log ends with entry {last} of term {last_term}"
    )]
    Contradiction {
        /// The record's position in the log.
        position: Lsn,
        /// The entry after which the record appends.
        after: u64,
        /// The term of the record's first entry.
        term: u64,
        /// The current term.
        current: u64,
        /// The last entry of the log before this record.
        last: u64,
        /// The term of the entry `last`.
        last_term: u64,
    },
    /// A record trims up to an entry that is not in the log, or that the state machine has not
    /// applied.
    #[error(
        "record at position {position} of the log: it trims up to entry {upto}, the log holds \
         {first} to {last} and the state ends with {applied}"
    )]
    Trims {
        /// The record's position in the log.
        position: Lsn,
        /// The last entry that the record trims.
        upto: u64,
        /// The first entry of the log.
        first: u64,
        /// The last entry of the log.
        last: u64,
        /// The last entry that the state machine has applied.
        applied: u64,
    },
    /// A base record is malformed or contradicts the records before it.
    #[error("record at position {position} of the log: it contradicts the records before it")]
    WrongBase {
        /// The record's position in the log.
        position: Lsn,
    },
    /// The log was trimmed, and no base record summarizes the missing records.
    #[error("the front of the log is missing, and no base record summarizes it")]
    NoBase,
    /// The state that the log begins with cannot be installed.
    #[error("{0}")]
    State(#[from] StateError),
    /// The state machine has applied entries that the log does not hold.
    #[error(
        "the tree holds entry {applied}, the log ends with entry {last}: they do not belong together"
    )]
    LogBehindState {
        /// The last entry that the state machine has applied.
        applied: u64,
        /// The last entry of the log.
        last: u64,
    },
}

/// The Raft state and the log layout that were recovered from a replica's disk.
#[derive(Debug)]
pub(crate) struct OnDisk {
    pub(crate) durable: Durable<Command>,
    pub(crate) positions: Positions,
    pub(crate) bases: Bases,
}

/// Rebuilds a replica's durable state by replaying the records of its stream in order.
///
/// The payloads of the entries up to `checkpointed` are already in the state machine, so they are
/// not kept. They are dropped one by one, rather than by releasing the log up to that index,
/// because a later record may still truncate the log below it. A log replica has no checkpoint. It
/// drops the payloads that a base record marks as released, which are known to be committed.
///
/// If the log was trimmed, the records before the first base record are ignored.
pub(crate) fn fold<R: IntoIterator<Item = Result<Record, ReadError>>>(
    log: FoundLog<R>,
    checkpointed: Option<LogIndex>,
) -> Result<OnDisk, RecoverError> {
    let mut fold = Fold::new(!log.trimmed, checkpointed);
    for found in log.records {
        let found = found?;
        if found.stream == log.stream {
            fold.add(&found)?;
        }
    }
    fold.finish()
}

/// Rebuilds a replica's durable state from its stream, one record at a time.
#[derive(Debug)]
pub(crate) struct Fold {
    /// The state rebuilt so far. If the front of the stream is missing, this is `None` until the
    /// first base record.
    disk: Option<OnDisk>,
    /// The state from a relocated copy of the log whose last record has not been read yet.
    copy: Option<OnDisk>,
    checkpointed: Option<LogIndex>,
    /// The position of the first record that the rebuilt state depends on.
    first: Option<Lsn>,
    is_empty: bool,
}

impl Fold {
    /// Creates an empty fold. `is_whole` says that no record of the stream is missing.
    pub(crate) fn new(is_whole: bool, checkpointed: Option<LogIndex>) -> Self {
        let disk = is_whole.then(|| OnDisk::of(Durable::default()));
        Self { disk, copy: None, checkpointed, first: None, is_empty: true }
    }

    /// Returns whether the stream holds no records other than those of incomplete copies.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty
    }

    /// Returns the position of the first record that the rebuilt state depends on.
    pub(crate) fn first(&self) -> Option<Lsn> {
        self.first
    }

    pub(crate) fn add(&mut self, found: &Record) -> Result<(), RecoverError> {
        let position = found.lsn;
        if let Some(copied) = Copied::of(&found.payload) {
            return self.add_copied(copied, position);
        }
        // An ordinary record in the middle of a copy means that a crash interrupted the copy, so
        // discard the copy.
        (self.copy, self.is_empty) = (None, false);
        match (decode(&found.payload, position)?, &mut self.disk) {
            (Logged::Base(base), Some(disk)) => {
                if !base.log.is_sound() || !is_led_to(&disk.durable, &base) {
                    return Err(RecoverError::WrongBase { position });
                }
                if self.checkpointed.is_none() {
                    disk.durable.log.release(base.log.released());
                }
                disk.bases.found(position);
            }
            (Logged::Base(base), None) => self.disk = Some(OnDisk::from_base(base, position)?),
            (Logged::Write(write), Some(disk)) => disk.fold(write, position, self.checkpointed)?,
            (Logged::Write(_), None) => return Ok(()),
        }
        self.first.get_or_insert(position);
        Ok(())
    }

    fn add_copied(&mut self, copied: Copied<'_>, position: Lsn) -> Result<(), RecoverError> {
        match (decode(copied.record, position)?, &mut self.copy) {
            (Logged::Base(base), _) if copied.is_first => {
                self.copy = Some(OnDisk::from_base(base, position)?);
            }
            (Logged::Write(write), Some(copy)) => copy.fold(write, position, self.checkpointed)?,
            (Logged::Base(base), Some(copy)) if copied.is_last => {
                if !is_led_to(&copy.durable, &base) {
                    return Err(RecoverError::WrongBase { position });
                }
                if self.checkpointed.is_none() {
                    copy.durable.log.release(base.log.released());
                }
                self.first = copy.bases.first();
                (self.disk, self.is_empty) = (self.copy.take(), false);
            }
            // The beginning of this copy was trimmed. Ignore the rest of it, because a later base
            // record supersedes it.
            (Logged::Base(_) | Logged::Write(_), _) => {}
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<OnDisk, RecoverError> {
        let disk = self.disk.ok_or(RecoverError::NoBase)?;
        let last = disk.durable.log.last();
        if let Some(checkpointed) = self.checkpointed.filter(|it| *it > last) {
            return Err(RecoverError::LogBehindState { applied: checkpointed.0, last: last.0 });
        }
        Ok(disk)
    }
}

fn decode(record: &[u8], position: Lsn) -> Result<Logged, RecoverError> {
    record::decode_any(record).map_err(|source| RecoverError::Record { position, source })
}

/// Returns whether a base record matches the state that the records before it add up to.
fn is_led_to(durable: &Durable<Command>, base: &Durable<Command>) -> bool {
    let shape = |it: &Durable<Command>| (it.term, it.vote, it.log.start(), it.log.end());
    // Ignore a configuration at index 0, where a copy stores the initial configuration explicitly.
    let members = |it: &Durable<Command>| it.log.members().filter(|(at, _)| *at > LogIndex::ZERO);
    shape(durable) == shape(base) && members(durable) == members(base)
}

impl OnDisk {
    /// Wraps a durable state for which the positions of the entries are not known.
    pub(crate) fn of(durable: Durable<Command>) -> Self {
        let mut positions = Positions::default();
        positions.begin_after(durable.log.last());
        Self { durable, positions, bases: Bases::default() }
    }

    fn from_base(base: Durable<Command>, position: Lsn) -> Result<Self, RecoverError> {
        if !base.log.is_sound() {
            return Err(RecoverError::WrongBase { position });
        }
        let mut disk = Self::of(base);
        disk.bases.found(position);
        Ok(disk)
    }

    fn fold(
        &mut self,
        mut write: Write<Command>,
        position: Lsn,
        checkpointed: Option<LogIndex>,
    ) -> Result<(), RecoverError> {
        match &mut write {
            Write::Append { after, entries } => {
                check_follows(&self.durable, *after, entries, position)?;
                self.positions.record(*after, entries.len() as u64, position);
                drop_payloads(*after, entries, checkpointed.unwrap_or_default());
            }
            Write::Ballot { .. } => {}
            Write::Trim { upto } => {
                let log = &self.durable.log;
                let checkpointed = checkpointed.unwrap_or(log.last());
                if !(log.start().index..=log.last()).contains(upto) || *upto > checkpointed {
                    let (first, last) = (log.start().index.next().0, log.last().0);
                    let (upto, applied) = (upto.0, checkpointed.0);
                    return Err(RecoverError::Trims { position, upto, first, last, applied });
                }
                self.positions.trim(*upto);
            }
            Write::Install { mark } => self.positions.begin_after(mark.end.index),
        }
        Group::fold(&mut self.durable, &write);
        Ok(())
    }
}

fn check_follows(
    durable: &Durable<Command>,
    after: LogIndex,
    entries: &[Entry<Command>],
    position: Lsn,
) -> Result<(), RecoverError> {
    let log = &durable.log;
    let before = log.term_at(after);
    let terms = || before.into_iter().chain(entries.iter().map(|entry| entry.term));
    if before.is_some() && terms().is_sorted() && terms().all(|term| term <= durable.term) {
        return Ok(());
    }
    let term = entries.first().map_or(Term(0), |entry| entry.term).0;
    let (current, last, last_term) = (durable.term.0, log.last().0, log.end().term.0);
    Err(RecoverError::Contradiction { position, after: after.0, term, current, last, last_term })
}

fn drop_payloads(after: LogIndex, entries: &mut [Entry<Command>], checkpointed: LogIndex) {
    for (index, entry) in (after.0 + 1..).zip(entries) {
        // Keep configurations, because Raft uses a configuration for as long as its entry is in the
        // log.
        if index <= checkpointed.0 && !matches!(entry.payload, Payload::Members(_)) {
            entry.payload = Payload::NoOp;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_was_trimmed_in_the_books_only_does_not_build_a_state_again() {
        let hard_state = record::encode(&Write::Ballot { term: Term(1), vote: None });
        let trim = record::encode(&Write::Trim { upto: LogIndex(3) });
        let is_whole = |payloads: &[&Vec<u8>], trimmed: bool| {
            let record =
                |payload: &&Vec<u8>| Record { lsn: Lsn(0), stream: 0, payload: (*payload).clone() };
            let records: Vec<_> = payloads.iter().map(record).map(Ok).collect();
            FoundLog { records, stream: 0, trimmed }.is_whole().ok()
        };
        assert_eq!(is_whole(&[&hard_state], false), Some(true));
        assert_eq!(is_whole(&[&hard_state], true), Some(false));
        assert_eq!(is_whole(&[&hard_state, &trim, &hard_state], false), Some(false));
        assert_eq!(is_whole(&[&vec![9]], false), None, "no record of ours");
    }
}
