//! Refuses the fields of a history that the model would not judge, so that no pass rests on one that
//! was dropped.
//!
//! A field is either judged, or an *annotation*, which says nothing about what an operation did. The
//! readers judge the content of the fields that they use. This module knows which fields those are, and
//! checks that whatever a completion repeats is what its invocation said.

use std::hash::{Hash as _, Hasher as _};

use lincheck::format::Problem;
use lincheck::format::datum::Datum;
use lincheck::format::record::{Kind, Record};
use rustc_hash::{FxHashMap, FxHasher};

use crate::names::{LevelName, ModelName, name};

/// The fields that are annotations in every model. So is any field whose name starts with `_`.
const ANNOTATIONS: [&str; 16] = [
    "node",
    "index",
    "error",
    "client",
    "exception",
    "id",
    "thread",
    "host",
    "through",
    "latency",
    "duration",
    "message",
    "note",
    "comment",
    "debug",
    "end-process?",
];

/// What the field `value` means to an operation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Value {
    Argument,
    Result,
    Unused,
    /// The reads and writes of a transaction.
    Steps,
    /// The model's reader judges it in every event.
    Judged,
}

/// The fields that an operation uses.
#[derive(Clone, Copy)]
struct Signature {
    value: Value,
    /// Another field of the invocation.
    argument: Option<&'static str>,
    /// Other fields of the `ok`.
    results: &'static [&'static str],
}

/// Digests of what an invocation said. Copies would slow the reading of long histories.
#[derive(Clone, Copy)]
struct Invocation {
    line: usize,
    signature: Signature,
    f: u64,
    key: Option<u64>,
    value: Option<(std::mem::Discriminant<Datum>, u64)>,
    argument: Option<u64>,
}

/// Checks the fields of one history, event by event.
pub(crate) struct Audit<'a> {
    model: ModelName,
    level: LevelName,
    is_jepsen: bool,
    /// The fields that the user has declared to be annotations.
    declared: &'a [String],
    /// The last invocation of each process. The readers reject a second completion of it.
    open: FxHashMap<u64, Invocation>,
    /// The first transaction, with its key.
    first: Option<Invocation>,
}

impl<'a> Audit<'a> {
    pub(crate) fn new(
        (model, level): (ModelName, LevelName),
        is_jepsen: bool,
        declared: &'a [String],
    ) -> Self {
        Self { model, level, is_jepsen, declared, open: FxHashMap::default(), first: None }
    }

    /// Checks the next event. A transaction loses its key if that is a declared annotation.
    pub(crate) fn event(&mut self, record: &mut Record, line: usize) -> Result<(), Problem> {
        // A model program is given every field.
        if self.model == ModelName::Program {
            return Ok(());
        }
        if record.key.is_some() && self.model.has_steps() && self.is_declared("key") {
            record.key = None;
        }
        let open = if record.kind == Kind::Invoke {
            None
        } else {
            self.open.get(&record.process).copied()
        };
        let invocation = open.unwrap_or_else(|| self.invocation(record, line));
        if record.kind == Kind::Invoke {
            self.open.insert(record.process, invocation);
            self.check_key_of_transaction(invocation)?;
        } else if open.is_some() {
            self.check_repetitions(record, invocation)?;
        }
        let has_value = record.value.as_ref().is_some_and(|it| *it != Datum::Nil);
        let is_unused = invocation.signature.value == Value::Unused;
        if has_value && is_unused && matches!(record.kind, Kind::Invoke | Kind::Ok) {
            self.refuse("value", "this event")?;
        }
        for (field, value) in &record.more {
            if !self.is_known(field, value, record, invocation.signature) {
                self.refuse(field, "this event")?;
            }
        }
        Ok(())
    }

    fn signature(&self, record: &Record) -> Signature {
        use ModelName::{Counter, Log, Siblings};
        let is_search = matches!(self.level, LevelName::Linearizable | LevelName::Sequential);
        // Knossos lets the clients of a mutex note anything in `value`.
        let of_mutex = if self.is_jepsen { Value::Judged } else { Value::Unused };
        let (value, argument, results): (_, _, &[_]) =
            match (self.model, record.f.as_deref().unwrap_or_default()) {
                (model, _) if model.has_steps() => (Value::Steps, None, &[]),
                (Log, "send") if record.key.is_some() => (Value::Judged, None, &["offset"]),
                (Log, "assign" | "subscribe") => (Value::Judged, Some("seek-to-beginning?"), &[]),
                (Log, "commit") => (Value::Argument, Some("group"), &[]),
                (Log, "committed") => (Value::Result, Some("group"), &[]),
                (Log, "crash") => (Value::Unused, None, &[]),
                (Log, _) => (Value::Judged, None, &[]),
                (_, "read" | "get" | "dequeue" | "drain" | "generate") => {
                    (Value::Result, None, &[])
                }
                (_, "delete") => (Value::Unused, None, &[]),
                (_, "acquire") => (of_mutex, None, &["failed"]),
                (_, "release") => (of_mutex, None, &[]),
                (_, "cas") => (Value::Argument, None, &["failed", "old"]),
                (_, "put_if") => (Value::Argument, Some("if"), &["failed", "old"]),
                (_, "contains") => (Value::Argument, None, &["seen"]),
                (Counter, "add") if is_search => (Value::Argument, None, &["sum"]),
                (Siblings, "put") => (Value::Argument, Some("context"), &[]),
                _ => (Value::Argument, None, &[]),
            };
        Signature { value, argument, results }
    }

    fn invocation(&self, record: &Record, line: usize) -> Invocation {
        let signature = self.signature(record);
        Invocation {
            line,
            signature,
            f: digest_of_name(record.f.as_deref().unwrap_or_default()),
            key: record.key.as_ref().map(digest),
            value: digest_of_value(record, signature.value),
            argument: signature.argument.and_then(|it| record.field(it)).map(digest),
        }
    }

    /// Whether a field is judged, or is an annotation.
    fn is_known(&self, field: &str, value: &Datum, record: &Record, signature: Signature) -> bool {
        let is_result = || record.kind == Kind::Ok && signature.results.contains(&field);
        match field {
            _ if ANNOTATIONS.contains(&field) || signature.argument == Some(field) => true,
            "failed" if *value == Datum::Bool(false) => true,
            "old" => is_result() && record.field("failed") == Some(&Datum::Bool(true)),
            "offset" if record.kind == Kind::Info && signature.results.contains(&field) => true,
            _ if *value == Datum::Nil || field.starts_with('_') || is_result() => true,
            "conventions" => self.is_jepsen && value.word() == Some("jepsen"),
            "recorded_time" => self.is_jepsen && value.whole().is_some(),
            "clock_skew" => value.whole().is_some(),
            "ordered_by" => value.word() == Some("time"),
            // Where the mark is not judged, every read is.
            "final?" => matches!(value, Datum::Bool(_)),
            "rebalance-log" => self.model == ModelName::Log && record.kind != Kind::Invoke,
            // Jepsen's generator leaves these on the operations of its Kafka workload.
            "keys" | "unseen" | "poll-ms" => self.model == ModelName::Log,
            // The harness's bank notes these beside the steps from which they follow.
            "amount" | "total" => self.model == ModelName::Versioned,
            _ => false,
        }
    }

    fn check_repetitions(&self, record: &Record, asked: Invocation) -> Result<(), Problem> {
        let Invocation { line, signature, .. } = asked;
        let differs = |field: &'static str, found: String| {
            let invoked = format!("another {field}");
            Err(Problem::Mismatch { field, found, line, invoked })
        };
        if let Some(f) = record.f.as_ref().filter(|it| digest_of_name(it) != asked.f) {
            return differs("f", f.clone());
        }
        if let Some(key) = record.key.as_ref().filter(|it| Some(digest(it)) != asked.key) {
            return differs("key", key.to_string());
        }
        if let Some(field) = signature.argument
            && let Some(argument) = record.field(field)
            && *argument != Datum::Nil
            && Some(digest(argument)) != asked.argument
        {
            return differs(field, argument.to_string());
        }
        let Some(invoked) = asked.value else { return Ok(()) };
        let (again, is_ok) = (digest_of_value(record, signature.value), record.kind == Kind::Ok);
        let is_changed = match (signature.value, again) {
            _ if again == Some(invoked) => false,
            // Knossos copies a read's result to its invocation. Any other value would be dropped.
            (Value::Result, _) if is_ok => return self.refuse("value", "this read's invocation"),
            (Value::Steps, Some(_)) => true,
            (Value::Steps, None) => {
                is_ok && record.value.as_ref().is_some_and(|it| *it != Datum::Nil)
            }
            // An operation that did not succeed may have an error as its value.
            (Value::Argument, Some((form, _))) => {
                let is_number = matches!(record.value, Some(Datum::Number(_)));
                is_ok || form == invoked.0 && (is_number || !self.is_jepsen)
            }
            _ => false,
        };
        let found = || record.value.as_ref().map_or_default(Datum::to_string);
        if is_changed { differs("value", found()) } else { Ok(()) }
    }

    /// Refuses a key on transactions if it could be either a label or a group of separate objects.
    fn check_key_of_transaction(&mut self, asked: Invocation) -> Result<(), Problem> {
        if !self.model.has_steps() || self.is_jepsen && self.model != ModelName::Versioned {
            return Ok(());
        }
        let first = *self.first.get_or_insert(asked);
        let has_groups = matches!(self.model, ModelName::MultiRegister | ModelName::LongFork);
        if first.key == asked.key || has_groups && first.key.is_some() == asked.key.is_some() {
            return Ok(());
        }
        Err(Problem::Syntax(format!(
            "the field \"key\" differs from that of line {}, but a transaction has its keys in its \
             steps; if the field is only a label, give --annotations key",
            first.line
        )))
    }

    fn is_declared(&self, field: &str) -> bool {
        self.declared.iter().any(|it| it == field)
    }

    fn refuse(&self, field: &str, place: &str) -> Result<(), Problem> {
        if self.is_declared(field) {
            return Ok(());
        }
        let field: String = field.escape_debug().take(64).collect();
        Err(Problem::Syntax(format!(
            "model {} at level {} cannot judge the field \"{field}\" of {place}; if it says nothing about \
             what the operation did, give --annotations {field}",
            name(self.model),
            name(self.level)
        )))
    }
}

fn digest_of_name(name: &str) -> u64 {
    let mut hasher = FxHasher::default();
    name.hash(&mut hasher);
    hasher.finish()
}

/// Hashes a value. The order of a map's entries does not count.
fn digest(value: &Datum) -> u64 {
    let mut hasher = FxHasher::default();
    std::mem::discriminant(value).hash(&mut hasher);
    match value {
        Datum::Nil => {}
        Datum::Bool(truth) => truth.hash(&mut hasher),
        Datum::Number(number) => number.hash(&mut hasher),
        Datum::Text(text) | Datum::Keyword(text) | Datum::Other(text) => text.hash(&mut hasher),
        Datum::Vector(members) => members.iter().for_each(|it| digest(it).hash(&mut hasher)),
        Datum::Map(entries) => {
            let entry = |(key, value): &(Datum, Datum)| (digest(key), digest(value));
            let mut entries: Vec<_> = entries.iter().map(entry).collect();
            entries.sort_unstable();
            entries.hash(&mut hasher);
        }
        Datum::Tagged(tagged) => (&tagged.0, digest(&tagged.1)).hash(&mut hasher),
    }
    hasher.finish()
}

/// Returns the form and the hash of an event's value, or of the writes among its steps. Returns `None`
/// if the event leaves them open.
fn digest_of_value(record: &Record, role: Value) -> Option<(std::mem::Discriminant<Datum>, u64)> {
    let value = record.value.as_ref().filter(|it| **it != Datum::Nil && role != Value::Judged)?;
    if role != Value::Steps {
        return Some((std::mem::discriminant(value), digest(value)));
    }
    let mut hasher = FxHasher::default();
    for step in value.members().filter(|it| !it.is_empty())? {
        let (name, arguments) = step.members()?.split_first()?;
        if !matches!(name.word()?, "r" | "read") {
            let written = arguments.get(1).filter(|it| **it != Datum::Nil)?;
            (digest(&arguments[0]), digest(written)).hash(&mut hasher);
        }
    }
    Some((std::mem::discriminant(value), hasher.finish()))
}
