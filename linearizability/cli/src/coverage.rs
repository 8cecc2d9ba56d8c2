//! Checks whether enough operations of a history succeeded for a legal verdict to be meaningful.

use std::collections::{HashMap, HashSet};

use lincheck::format::datum::Datum;
use lincheck::format::jepsen;
use lincheck::format::record::{Kind, Record};

use crate::names::ModelName;

/// If at least this many reads (or writes) were attempted and none succeeded, the system under test
/// was not working. Fewer failed attempts are normal in a small example, and only produce a note.
const ATTEMPTS_MIN: usize = 10;

#[derive(Clone, Copy, Default)]
struct Tally {
    attempted: usize,
    has_succeeded: bool,
}

/// Whether an operation reads or writes, and which keys.
#[derive(Clone)]
struct Access {
    reads: bool,
    writes: bool,
    /// Whether the result depends on the current state even though the operation is a write, as
    /// with `cas`.
    is_conditional: bool,
    keys_read: Vec<String>,
    keys_written: Vec<String>,
}

/// Counts reads and writes until one of each has succeeded and some result could have revealed a
/// lost write.
#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a history")]
pub(crate) struct Coverage {
    /// The open operation of each process.
    open: HashMap<u64, Access>,
    reads: Tally,
    writes: Tally,
    keys_written: HashSet<String>,
    has_succeeded: bool,
    /// A read returned something other than an empty state.
    has_seen_data: bool,
    /// Some result could have shown a lost write.
    has_evidence: bool,
    /// Index 0 is set if some invocation had no key, and index 1 if some invocation had a key.
    /// Transactions are not counted.
    keyed: [bool; 2],
    /// Whether the model is a user's program. The meaning of the operations is then unknown, so
    /// each may both read and write.
    is_opaque: bool,
    /// Whether the model is `log`, whose own check demands that every record is polled.
    is_log: bool,
    is_jepsen: bool,
    /// The processes whose open read has no key. In a Jepsen history that matters only if the read succeeds.
    keyless_reads: HashSet<u64>,
}

/// Why a history with [`Coverage::has_missing_keys`] does not pass.
pub(crate) const MISSING_KEYS: &str =
    "some operations have a key and others have none; give every invocation its key";

/// A way in which a history fails to exercise the system.
pub(crate) enum Gap {
    /// The history proves nothing. The string gives the reason.
    Fatal(String),
    /// A gap that only produces a note for the user.
    Minor(String),
}

impl Coverage {
    pub(crate) fn of(model: ModelName, is_jepsen: bool) -> Self {
        let (is_opaque, is_log) = (model == ModelName::Program, model == ModelName::Log);
        Self { is_opaque, is_log, is_jepsen, ..Self::default() }
    }

    pub(crate) fn observe(&mut self, record: &Record) {
        if self.is_log {
            return;
        }
        let f = record.f.as_deref();
        if record.kind == Kind::Invoke {
            let may_lack_key = self.is_jepsen && matches!(f, Some("read" | "get"));
            if may_lack_key && record.key.is_none() {
                self.keyless_reads.insert(record.process);
            } else if self.is_opaque || f != Some("txn") {
                self.keyed[usize::from(record.key.is_some())] = true;
            }
        } else if !self.keyless_reads.is_empty() && self.keyless_reads.remove(&record.process) {
            self.keyed[0] |= record.kind == Kind::Ok;
        }
        if self.reads.has_succeeded && self.writes.has_succeeded && self.has_evidence {
            return;
        }
        if record.kind == Kind::Invoke {
            let mut access = Access::of(record);
            self.reads.attempted += usize::from(access.reads);
            self.writes.attempted += usize::from(access.writes);
            self.keys_written.extend(access.keys_written.drain(..));
            self.open.insert(record.process, access);
            return;
        }
        let invoked = self.open.remove(&record.process);
        if record.kind != Kind::Ok {
            return;
        }
        let access = invoked.unwrap_or_else(|| Access::of(record));
        let is_refused = record.field("failed") == Some(&Datum::Bool(true));
        let read = record.value.as_ref().filter(|_| access.reads);
        self.has_succeeded |= access.reads || access.writes;
        self.reads.has_succeeded |= access.reads || is_refused;
        self.writes.has_succeeded |= access.writes && !is_refused;
        self.has_seen_data |= read.is_some_and(has_data);
        let mut steps = record.value.as_ref().and_then(steps).into_iter().flatten();
        let has_versions = steps.any(|step| step.len() > 3);
        self.has_evidence |= self.has_seen_data
            || matches!(read, Some(Datum::Map(balances)) if !balances.is_empty())
            || access.is_conditional
            || has_versions
            || record.field("sum").is_some()
            || access.keys_read.iter().any(|key| self.keys_written.contains(key));
    }

    /// Returns whether some operations have a key and others do not. The operations without a key
    /// would be checked as if they shared a separate key.
    pub(crate) fn has_missing_keys(&self) -> bool {
        self.keyed == [true; 2]
    }

    pub(crate) fn gap(&self) -> Option<Gap> {
        if self.is_log {
            return None;
        }
        if !self.has_succeeded {
            return Some(Gap::Fatal("no operation succeeded, so nothing was shown".to_owned()));
        }
        if self.is_opaque {
            return None;
        }
        let failed = |name: &str, tally: Tally, is_fatal: bool| {
            (tally.attempted > 0 && !tally.has_succeeded).then(|| {
                let text = format!("no {name} succeeded, of {} attempted", tally.attempted);
                (text, is_fatal && tally.attempted >= ATTEMPTS_MIN)
            })
        };
        let unobserved = (!self.has_evidence).then(|| {
            let is_fatal = self.reads.attempted.max(self.writes.attempted) >= ATTEMPTS_MIN;
            ("no key was read after it was written".to_owned(), is_fatal)
        });
        let gaps = [
            failed("read", self.reads, true),
            failed("write", self.writes, !self.has_seen_data),
            unobserved,
        ];
        let (text, is_fatal) = gaps.into_iter().flatten().min_by_key(|(_, is_fatal)| !is_fatal)?;
        Some(if is_fatal { Gap::Fatal(text + ", so nothing was shown") } else { Gap::Minor(text) })
    }
}

/// Returns the micro-operations of a value, if the value is a transaction.
fn steps(value: &Datum) -> Option<impl Iterator<Item = &[Datum]> + Clone> {
    let steps = value.members().filter(|_| jepsen::is_transaction(value))?;
    Some(steps.iter().filter_map(Datum::members))
}

impl Access {
    fn of(record: &Record) -> Self {
        let f = record.f.as_deref().unwrap_or_default();
        let (mut keys_read, mut keys_written) = (Vec::new(), Vec::new());
        let mut add = |is_read: bool, key: Option<&Datum>| {
            let keys = if is_read { &mut keys_read } else { &mut keys_written };
            keys.push(key.map_or_default(Datum::to_string));
        };
        match record.value.as_ref().and_then(steps) {
            Some(steps) => {
                steps.for_each(|it| add(matches!(it[0].word(), Some("r" | "read")), it.get(1)));
            }
            None if f == "txn" && record.value == Some(Datum::Vector(Vec::new())) => {}
            None => {
                let reads = ["get", "read", "contains", "dequeue", "drain", "generate"];
                add(reads.contains(&f), record.key.as_ref());
            }
        }
        let (reads, writes) = (!keys_read.is_empty(), !keys_written.is_empty());
        let is_conditional = ["cas", "put_if", "acquire", "release"].contains(&f);
        Self { reads, writes, is_conditional, keys_read, keys_written }
    }
}

fn has_data(value: &Datum) -> bool {
    if let Some(mut steps) = steps(value) {
        return steps.any(|step| step.get(2).is_some_and(has_data));
    }
    let empty =
        [Datum::Nil, Datum::Number(0), Datum::Text(String::new()), Datum::Vector(Vec::new())];
    // A map holds a bank's balances, which exist before any transfer, so it is no evidence of a
    // write.
    !empty.contains(value.untagged()) && !matches!(value, Datum::Map(_))
}
