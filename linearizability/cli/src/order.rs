//! Decides how the events of a history are ordered: by their times, or by the lines of the file.

use std::collections::HashMap;
use std::time::Duration;

use clap::ValueEnum;
use lincheck::format::datum::Datum;
use lincheck::format::jepsen;
use lincheck::format::record::{Entry, Kind, Record};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Order {
    /// By the times, which must come from one clock. Among equal times, only each client's own
    /// order counts
    Time,
    /// By the lines of the file, regardless of the times
    Lines,
}

/// The field and value with which the first event declares that the file is ordered by time.
pub(crate) const MARK: (&str, &str) = ("ordered_by", "time");

/// The field in which the first event gives the most nanoseconds by which two clocks may differ.
pub(crate) const SKEW: &str = "clock_skew";

/// Converts a duration to the unit of a history's times.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns whether the first event of a history declares that the events are ordered by time.
pub(crate) fn is_marked(first: &Record) -> bool {
    first.field(MARK.0).and_then(Datum::word) == Some(MARK.1)
}

/// Moves an event's time after `previous` if necessary, so that the times follow the order of the
/// lines.
pub(crate) fn place_after(previous: &mut Option<u64>, record: &mut Record) {
    record.time = record.time.max(previous.map_or(0, |time| time.saturating_add(1)));
    *previous = Some(record.time);
}

/// Detects whether the times and the lines of a file give different orders.
#[derive(Clone, Copy, Default)]
pub(crate) struct Clock {
    now: u64,
    recorded: u64,
    returned: Option<u64>,
    /// Whether an operation is invoked at exactly the time at which an operation on an earlier line
    /// returned.
    pub(crate) has_tie: bool,
    /// Whether a time recorded in the file is earlier than that of the preceding event.
    pub(crate) steps_back: bool,
    /// Whether the times also go backward after the reader has adjusted them. If so, the events
    /// must be sorted.
    pub(crate) is_unsorted: bool,
}

impl Clock {
    pub(crate) fn observe(&mut self, record: &Record) {
        let recorded = jepsen::recorded_time(record);
        self.steps_back |= recorded < std::mem::replace(&mut self.recorded, recorded);
        self.is_unsorted |= record.time < std::mem::replace(&mut self.now, record.time);
        match record.kind {
            Kind::Ok => self.returned = Some(record.time),
            Kind::Invoke => self.has_tie |= self.returned == Some(record.time),
            Kind::Fail | Kind::Info => {}
        }
    }
}

/// Sorts entries, each paired with its line number, by their recorded times, and preserves the
/// order within each process. If the times of one process go backward, they are moved forward when
/// `may_step_back` is set. Otherwise the entries stay unsorted, so that the reader rejects them.
///
/// Returns whether the file is a concatenation of per-process logs, each with a clock that never
/// goes backward. The line order of such a file says nothing about the order between processes.
pub(crate) fn sort_by_time(entries: &mut [(usize, Entry)], may_step_back: bool) -> bool {
    let mut clocks: HashMap<u64, u64> = HashMap::new();
    let (mut previous, mut is_joined, mut marks) = (None, true, Vec::new());
    let mut own_steps_back = false;
    for (_, entry) in entries.iter_mut() {
        let Entry::Event(record) = entry else { continue };
        if previous.is_none() {
            marks.extend(record.more.extract_if(.., |(name, _)| name == "conventions"));
        }
        let (recorded, clock) = (jepsen::recorded_time(record), clocks.get(&record.process));
        is_joined &= clock.is_none_or(|it| previous == Some(record.process) && *it <= recorded);
        own_steps_back |= clock.is_some_and(|it| *it > recorded);
        record.time = recorded.max(clock.copied().filter(|_| may_step_back).unwrap_or_default());
        clocks.insert(record.process, record.time);
        previous = Some(record.process);
    }
    let is_sortable = may_step_back || !own_steps_back;
    let sortable = if is_sortable { entries.len() } else { 0 };
    entries[..sortable].sort_by_key(|(_, entry)| match entry {
        Entry::Event(record) => record.time,
        Entry::Fault(fault) => fault.time,
    });
    let first = entries.iter_mut().find(|(_, entry)| matches!(entry, Entry::Event(_)));
    if let Some((_, Entry::Event(record))) = first {
        record.more.append(&mut marks);
    }
    is_joined
}
