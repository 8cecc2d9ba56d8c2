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

/// A record of a log.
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
    /// How many of them belong to the last WAL batch, in which damage looks like a torn write.
    last_group: usize,
    /// The fold of all.
    pub(crate) durable: Durable<Command>,
    /// Records below this may be gone.
    trimmed_below: Lsn,
    /// The number of snapshots installed.
    pub(crate) installed: u64,
}

impl DurableLog {
    /// Adds records that were reported durable, with their positions. The log of the process that
    /// wrote them is given if it still runs.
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

    /// The replica needs nothing below `below`, and the log begins at `start` now.
    pub(crate) fn trim(&mut self, below: Lsn, start: Lsn) {
        self.trimmed_below = self.trimmed_below.max(below);
        self.drop_below(start);
    }

    fn drop_below(&mut self, start: Lsn) {
        while self.records.front().is_some_and(|it| it.position < start) {
            self.records.pop_front();
        }
    }

    /// A durable record whose damage must be detected, if there is one. The closure picks an index
    /// below its argument.
    pub(crate) fn any_record(&self, choose: impl FnOnce(usize) -> usize) -> Option<Kept> {
        let count = self.records.len().checked_sub(self.last_group).filter(|&count| count > 0)?;
        Some(self.records[choose(count)])
    }

    /// `WAL-1`, `WAL-2`: recovery finds every durable record that was not trimmed, and at most the
    /// whole batch in flight in addition.
    pub(crate) fn check(&mut self, found: &[Kept], flight: &[LogRecord]) -> Result<(), Violation> {
        let lost = |detail: String| Err(Violation::new("WAL-1", detail));
        if let Some(first) = found.first() {
            // A trim that was cut short may have done its work.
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

/// Shares equal commands with the log of the process, to save memory: a run keeps them to its end,
/// for each node.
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
