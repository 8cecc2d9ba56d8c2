//! The log that a node has reported durable, against which each recovery is checked.

use crate::digest;
use crate::violation::Violation;
use ringleader_core::group::{Durable, Group, Log, Write};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::Machine;
use ringleader_replica::LogRecord;
use ringleader_storage::wal::Lsn;
use ringleader_wire::Command;
use ringleader_wire::record::{self, Logged};
use std::collections::VecDeque;

/// The position, length and digest of a log record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kept {
    pub(crate) position: Lsn,
    pub(crate) length: usize,
    pub(crate) digest: u64,
}

impl Kept {
    pub(crate) fn new(position: Lsn, bytes: &[u8]) -> Self {
        Self { position, length: bytes.len(), digest: digest::of(bytes) }
    }
}

/// The log that a node has reported durable.
#[derive(Default)]
pub(crate) struct DurableLog {
    /// The records, oldest first, without those that were trimmed.
    records: VecDeque<Kept>,
    /// The number of records in the last WAL batch. Damage to these records is indistinguishable
    /// from a torn write.
    last_group: usize,
    /// The durable Raft state that results from applying all the records.
    pub(crate) durable: Durable<Command>,
    /// Records below this position may have been trimmed.
    trimmed_below: Lsn,
    /// The number of snapshots installed.
    pub(crate) installed: u64,
}

impl DurableLog {
    /// Adds records that were reported durable, with their positions. `held` is the in-memory log
    /// of the process that wrote them, if that process is still running.
    pub(crate) fn keep(
        &mut self,
        records: &[LogRecord],
        places: impl Iterator<Item = Lsn>,
        held: Option<&Log<Command>>,
    ) {
        for (LogRecord { bytes, .. }, position) in records.iter().zip(places) {
            self.records.push_back(Kept::new(position, bytes));
            match record::decode_any(bytes).expect("the replica encoded it") {
                Logged::Write(mut write) => {
                    if let Some(held) = held {
                        share(&mut write, held);
                    }
                    self.installed += u64::from(matches!(write, Write::Install { .. }));
                    Group::fold(&mut self.durable, &write);
                }
                Logged::Base(_) => {} // says what the others led to
            }
        }
        self.last_group = records.len();
    }

    /// Records a trim. The replica needs no record below `below`, and the log now begins at
    /// `start`.
    pub(crate) fn trim(&mut self, below: Lsn, start: Lsn) {
        self.trimmed_below = self.trimmed_below.max(below);
        self.drop_below(start);
    }

    fn drop_below(&mut self, start: Lsn) {
        while self.records.front().is_some_and(|it| it.position < start) {
            self.records.pop_front();
        }
    }

    /// Returns a durable record in which damage must be detected, if there is such a record.
    /// `choose` picks an index below its argument.
    pub(crate) fn any_record(&self, choose: impl FnOnce(usize) -> usize) -> Option<Kept> {
        let count = self.records.len().checked_sub(self.last_group).filter(|&count| count > 0)?;
        Some(self.records[choose(count)])
    }

    /// Checks `WAL-1` and `WAL-2`. Recovery must find every durable record that was not trimmed.
    /// Beyond those, it must find either the whole batch that was in flight, or nothing.
    pub(crate) fn check(&mut self, found: &[Kept], flight: &[LogRecord]) -> Result<(), Violation> {
        let lost = |detail: String| Err(Violation::new("WAL-1", detail));
        if let Some(first) = found.first() {
            // A trim that was interrupted may still have removed records.
            self.drop_below(first.position.min(self.trimmed_below));
        }
        let known = self.records.len();
        if found.len() < known {
            return lost(format!("it kept {} of {known} records", found.len()));
        }
        if let Some(at) = found.iter().zip(&self.records).position(|(found, kept)| found != kept) {
            return lost(format!("record {at} is not the one that was written"));
        }
        let beyond = &found[known..];
        let is_flight = |(it, wrote): (&Kept, &LogRecord)| it.digest == digest::of(&wrote.bytes);
        let whole = beyond.len() == flight.len() && beyond.iter().zip(flight).all(is_flight);
        if !beyond.is_empty() && !whole {
            let (beyond, flight) = (beyond.len(), flight.len());
            let detail = format!("it found {beyond} of the {flight} records in flight");
            return Err(Violation::new("WAL-2", detail));
        }
        if !beyond.is_empty() {
            self.keep(flight, beyond.iter().map(|it| it.position), None);
        }
        Ok(())
    }
}

/// Replaces the commands in `write` with shared references to equal commands in the process's log.
/// This saves memory, because a run keeps every node's commands until it ends.
fn share(write: &mut Write<Command>, log: &Log<Command>) {
    let Write::Append { after, entries } = write else { return };
    for (index, entry) in (after.0 + 1..).map(LogIndex).zip(entries) {
        if let Some(held) = log.payload(index)
            && *held == entry.payload
        {
            entry.payload.clone_from(held);
        }
    }
}
