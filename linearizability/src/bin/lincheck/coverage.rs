//! Whether enough operations of a history succeeded for a pass to mean something.

use std::collections::HashMap;

use lincheck::format::datum::Datum;
use lincheck::format::jepsen;
use lincheck::format::record::{Kind, Record};

/// If at least so many reads, or writes, were attempted and none succeeded, the system was not working.
/// A few that fail are an ordinary example, and get only a note.
const ATTEMPTS_MIN: usize = 10;

#[derive(Clone, Copy, Default)]
struct Tally {
    attempted: usize,
    has_succeeded: bool,
}

/// Counts reads and writes until one of each has succeeded.
#[derive(Clone, Default)]
pub(crate) struct Coverage {
    /// Whether each process's open operation reads, and whether it writes.
    open: HashMap<u64, (bool, bool)>,
    reads: Tally,
    writes: Tally,
    has_succeeded: bool,
    /// A read returned something other than an empty state.
    has_seen_data: bool,
}

/// What a history lacks.
pub(crate) enum Gap {
    /// The history shows nothing, for this reason.
    Fatal(String),
    /// The user should know.
    Minor(String),
}

impl Coverage {
    pub(crate) fn observe(&mut self, record: &Record) {
        if self.reads.has_succeeded && self.writes.has_succeeded {
            return;
        }
        if record.kind == Kind::Invoke {
            let (reads, writes) = access(record);
            self.reads.attempted += usize::from(reads);
            self.writes.attempted += usize::from(writes);
            self.open.insert(record.process, (reads, writes));
            return;
        }
        let invoked = self.open.remove(&record.process);
        if record.kind == Kind::Ok {
            let (reads, writes) = invoked.unwrap_or_else(|| access(record));
            let is_refused = record.field("failed") == Some(&Datum::Bool(true));
            self.has_succeeded = true;
            self.reads.has_succeeded |= reads || is_refused;
            self.writes.has_succeeded |= writes && !is_refused;
            self.has_seen_data |= reads && record.value.as_ref().is_some_and(has_data);
        }
    }

    pub(crate) fn gap(&self) -> Option<Gap> {
        if !self.has_succeeded {
            return Some(Gap::Fatal("no operation succeeded, so nothing was shown".to_owned()));
        }
        let gap = |name: &str, tally: Tally, is_fatal: bool| {
            let text = format!("no {name} succeeded, of {} attempted", tally.attempted);
            (tally.attempted > 0 && !tally.has_succeeded).then(|| {
                if is_fatal && tally.attempted >= ATTEMPTS_MIN {
                    Gap::Fatal(format!("{text}, so nothing was shown"))
                } else {
                    Gap::Minor(text)
                }
            })
        };
        gap("read", self.reads, true).or_else(|| gap("write", self.writes, !self.has_seen_data))
    }
}

/// The micro-operations of a value, if it is a transaction.
fn steps(value: &Datum) -> Option<impl Iterator<Item = &[Datum]> + Clone> {
    let steps = value.members().filter(|_| jepsen::is_transaction(value))?;
    Some(steps.iter().filter_map(Datum::members))
}

/// Whether an operation reads, and whether it writes.
fn access(record: &Record) -> (bool, bool) {
    let is_read = |step: &[Datum]| matches!(step[0].word(), Some("r" | "read"));
    if let Some(mut steps) = record.value.as_ref().and_then(steps) {
        return (steps.clone().any(is_read), !steps.all(is_read));
    }
    let reads = ["get", "read", "contains", "dequeue", "drain", "generate"];
    let reads = reads.contains(&record.f.as_deref().unwrap_or_default());
    (reads, !reads)
}

fn has_data(value: &Datum) -> bool {
    if let Some(mut steps) = steps(value) {
        return steps.any(|step| step.get(2).is_some_and(has_data));
    }
    let empty =
        [Datum::Nil, Datum::Number(0), Datum::Text(String::new()), Datum::Vector(Vec::new())];
    // The balances of a bank are there before any transfer.
    !empty.contains(value) && !matches!(value, Datum::Map(_))
}
