//! Interprets the events of a Jepsen history, independently of the file format.
//!
//! - The order in the file determines what happened before what, as in Knossos and Elle. `:time` is
//!   kept for display, and is moved forward where it does not increase. [`recorded_time`] returns
//!   the original time.
//! - `:fail` means that the operation had no effect. It is never an observation.
//! - With `jepsen.independent`, every value is a pair `[key value]`. A history does not say so, so
//!   the pairs stay values unless the caller applies [`split_keys`].
//! - Transactions may leave out `:f`, `:process` and `:type`, as Elle's examples do.
//! - The nemesis is not a client. Its operations become faults.
//!
//! The first event gets the field `"conventions":"jepsen"`, so that a history keeps its meaning
//! when it is converted to another format. [`knossos`](super::knossos) has the conventions that
//! depend on the model.

use rustc_hash::{FxHashMap, FxHashSet};

use super::datum::Datum;
use super::dialect::Each;
use super::independent::Keys;
use super::record::{Entry, Fields, Kind, Record};
use super::{Fault, FormatError, Problem};

const MARK: (&str, &str) = ("conventions", "jepsen");

/// The first process number that is assigned to clients that have a name instead of a number.
pub(super) const FIRST_NAMED_PROCESS: u64 = 1_000_000;

const RECORDED_TIME: &str = "recorded_time";

/// The time of an event as its file gave it, before the reader moved it forward.
#[must_use]
pub fn recorded_time(record: &Record) -> u64 {
    record.field(RECORDED_TIME).and_then(Datum::whole).unwrap_or(record.time)
}

/// Whether a history that starts with this event follows Jepsen's conventions.
#[must_use]
pub fn is_marked(first: &Record) -> bool {
    first.field(MARK.0).and_then(Datum::word) == Some(MARK.1)
}

/// Whether a value is a non-empty list of micro-operations such as `[:r key value]`.
#[must_use]
pub fn is_transaction(value: &Datum) -> bool {
    let is_step = |step: &Datum| matches!(step.members(), Some([f, _, ..]) if f.word().is_some());
    value.members().is_some_and(|steps| !steps.is_empty() && steps.iter().all(is_step))
}

/// Reads a history whose values are known to be `[key value]`, and moves each key into the event's `key`.
///
/// # Errors
/// Fails at the first line that is invalid or that `each` rejects. The error names the line.
pub fn split_keys(
    source: impl FnOnce(Each<'_>) -> Result<(), FormatError>,
    each: Each<'_>,
) -> Result<(), FormatError> {
    let (mut events, mut keys) = (Events::new(each), Keys::default());
    let mut emit_ready = |keys: &mut Keys| {
        std::iter::from_fn(|| keys.pop()).try_for_each(|(line, entry)| events.emit(line, entry))
    };
    // An entry may be held back until its key is known, so the line that `each` rejects may not be
    // the current line.
    let mut refused = None;
    let read = source(&mut |line, entry| {
        keys.push(line, entry);
        emit_ready(&mut keys).map_err(|error| refused.insert(error).problem.clone())
    });
    read.map_err(|error| refused.unwrap_or(error))?;
    keys.finish();
    emit_ready(&mut keys)
}

/// Turns the fields of Jepsen's events into entries.
pub(super) struct Events<'a> {
    each: Each<'a>,
    /// The line and the time of the previous event.
    line: usize,
    time: Option<u64>,
    marked: bool,
    open: FxHashSet<u64>,
    named: FxHashMap<String, u64>,
    /// The kinds of faults that are in effect.
    faults: Vec<String>,
    has_killed: bool,
}

impl<'a> Events<'a> {
    pub(super) fn new(each: Each<'a>) -> Self {
        Self {
            each,
            line: 0,
            time: None,
            marked: false,
            open: FxHashSet::default(),
            named: FxHashMap::default(),
            faults: Vec::new(),
            has_killed: false,
        }
    }

    /// Takes the next event. Events that share a line are numbered as if each had its own.
    pub(super) fn push(&mut self, line: usize, fields: Fields) -> Result<(), FormatError> {
        let line = line.max(self.line + 1);
        self.line = line;
        let entry = self.entry(fields).map_err(|problem| problem.at(line))?;
        entry.map_or(Ok(()), |entry| self.emit(line, entry))
    }

    fn emit(&mut self, line: usize, mut entry: Entry) -> Result<(), FormatError> {
        if let Entry::Event(record) = &mut entry {
            if record.f.is_none() && record.value.as_ref().is_some_and(is_transaction) {
                record.f = Some("txn".to_owned());
            }
            if !std::mem::replace(&mut self.marked, true) && !is_marked(record) {
                record.more.push((MARK.0.to_owned(), Datum::Text(MARK.1.to_owned())));
            }
        }
        (self.each)(line, entry).map_err(|problem| problem.at(line))
    }

    fn entry(&mut self, mut fields: Fields) -> Result<Option<Entry>, Problem> {
        let written = fields.time.as_ref().and_then(Datum::lenient_whole);
        let next = self.time.map_or(0, |time| time.saturating_add(1));
        let time = written.map_or(next.max(1), |time| time.max(next));
        self.time = Some(time);
        if fields.is_fault() {
            return Ok(Some(Entry::Fault(fields.fault(time)?)));
        }
        if fields.has_no_type() && fields.has("valid?") {
            let cause = "this is Jepsen's results.edn; use history.edn from the same directory";
            return Err(Problem::Syntax(cause.to_owned()));
        }
        let is_short = fields.value.as_ref().is_some_and(is_transaction);
        let kind = if is_short && fields.has_no_type() { Kind::Ok } else { fields.kind()? };
        let process = match &fields.process {
            // Completions that have neither a process nor an invocation need not belong to one
            // session, so each gets its own process.
            None | Some(Datum::Nil)
                if is_short && kind != Kind::Invoke && !self.open.contains(&0) =>
            {
                self.named_client(&Datum::Text(format!("line {}", self.line)), Kind::Ok)
            }
            None | Some(Datum::Nil) => Some(0),
            Some(process) => process.lenient_whole().or_else(|| self.named_client(process, kind)),
        };
        let Some(process) = process else {
            let f = fields.f.as_ref().and_then(Datum::word);
            return Ok(f.and_then(|f| self.fault(f, time)).map(Entry::Fault));
        };
        if kind == Kind::Invoke {
            self.open.insert(process);
        } else if !self.open.remove(&process) && kind == Kind::Info && !is_short {
            return Ok(None); // a remark, not the completion of anything
        }
        // A missing field and nil are the same.
        fields.key.take_if(|key| *key == Datum::Nil);
        fields.f.take_if(|f| *f == Datum::Nil);
        fields.value.get_or_insert(Datum::Nil);
        let mut record = fields.record(process, kind, time)?;
        if let Some(f) = record.f.as_mut().filter(|f| f.starts_with(':')) {
            f.remove(0);
        }
        if let Some(written) = written.filter(|it| *it != time).and_then(|it| it.try_into().ok()) {
            record.more.push((RECORDED_TIME.to_owned(), Datum::Number(written)));
        }
        Ok(Some(Entry::Event(record)))
    }

    /// Returns the process number of a named client. Returns `None` for the nemesis, which is
    /// recognized by its name or by reporting only `:info`.
    fn named_client(&mut self, process: &Datum, kind: Kind) -> Option<u64> {
        let name = process.word().map_or_else(|| process.to_string(), str::to_owned);
        if name == "nemesis" || kind == Kind::Info {
            return self.named.get(&name).copied();
        }
        let next = FIRST_NAMED_PROCESS + self.named.len() as u64;
        Some(*self.named.entry(name).or_insert(next))
    }

    /// Returns the fault that an operation of the nemesis starts or ends. Jepsen records each such
    /// operation twice, so the repetition returns `None`.
    fn fault(&mut self, f: &str, time: u64) -> Option<Fault> {
        let is_on = |kind: &str| self.faults.iter().any(|it| it == kind);
        let (kind, ended) = match (f, f.strip_prefix("start"), f.strip_prefix("stop")) {
            ("kill" | "pause", ..) => (f, false),
            ("resume", ..) => ("pause", true),
            // After a kill, `:start` starts the database again.
            ("start", ..) if self.has_killed => ("kill", true),
            (_, Some(rest), _) => (rest.trim_start_matches('-'), false),
            (_, _, Some(rest)) => (rest.trim_start_matches('-'), true),
            (_, None, None) => return None,
        };
        let kind = if kind.is_empty() { "fault" } else { kind }.to_owned();
        if is_on(&kind) != ended {
            return None;
        }
        self.has_killed |= f == "kill";
        if ended {
            self.faults.retain(|other| *other != kind);
        } else {
            self.faults.push(kind.clone());
        }
        Some(Fault { kind, node: None, ended, time })
    }
}
