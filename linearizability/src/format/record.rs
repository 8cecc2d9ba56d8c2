//! One line of a history, independent of the file format and not yet interpreted by a model.

use super::datum::Datum;
use super::{Fault, Problem};

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A client invoked an operation.
    Invoke,
    /// The operation completed and returned a result.
    Ok,
    /// The operation certainly had no effect.
    Fail,
    /// The client gave up waiting, so the outcome is unknown.
    Info,
}

impl Kind {
    /// Returns the name of the event type, which is the same in all formats.
    #[must_use]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Invoke => "invoke",
            Self::Ok => "ok",
            Self::Fail => "fail",
            Self::Info => "info",
        }
    }

    /// Parses the name of an event type.
    #[must_use]
    pub(crate) fn of(name: &str) -> Option<Self> {
        match name {
            "invoke" => Some(Self::Invoke),
            "ok" => Some(Self::Ok),
            "fail" => Some(Self::Fail),
            "info" => Some(Self::Info),
            _ => None,
        }
    }
}

/// An event of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The client.
    pub process: u64,
    /// The type of this event.
    pub kind: Kind,
    /// The time of the event, on a clock that all clients share.
    pub time: u64,
    /// The operation, if the line names it.
    pub f: Option<String>,
    /// The key of the object, if the line has one.
    pub key: Option<Datum>,
    /// The operation's argument or result, if the line has one.
    pub value: Option<Datum>,
    /// The other fields of the line.
    pub more: Vec<(String, Datum)>,
}

impl Record {
    /// Looks up `key`, `value` or one of the other fields by name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Datum> {
        match name {
            "key" => self.key.as_ref(),
            "value" => self.value.as_ref(),
            _ => self.more.iter().find(|(field, _)| field == name).map(|(_, value)| value),
        }
    }

    /// Returns the error for a field that is missing or has the wrong form.
    #[must_use]
    pub(crate) fn wrong(&self, field: &'static str, expected: &'static str) -> Problem {
        let found = match (field, &self.f) {
            ("f", Some(f)) => Some(format!("{f:?}")),
            _ => self.field(field).map(Datum::to_string),
        };
        Problem::Field { field, found: found.unwrap_or("missing".to_owned()), expected }
    }
}

/// The content of one line of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// An invocation or a completion by a client.
    Event(Record),
    /// The start or the end of an injected fault.
    Fault(Fault),
}

/// The named fields of one line, before they are validated and converted to an [`Entry`].
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) process: Option<Datum>,
    /// The `type` field, if it is one of the event types.
    kind: Option<Kind>,
    /// The raw `type` field, which is used if it is not one of the event types.
    other_kind: Option<Datum>,
    pub(super) time: Option<Datum>,
    pub(super) f: Option<Datum>,
    pub(super) key: Option<Datum>,
    pub(super) value: Option<Datum>,
    more: Vec<(String, Datum)>,
    /// Whether the line has some field twice.
    pub(super) has_repeat: bool,
}

const WHOLE: &str = "a whole number from 0";
const KINDS: &str = "invoke, ok, fail, info or fault";

impl Fields {
    pub(super) fn set(&mut self, name: &str, value: Datum) {
        let slot = match name {
            "process" => &mut self.process,
            "type" => {
                self.has_repeat |= !self.has_no_type();
                self.kind = value.word().and_then(Kind::of);
                &mut self.other_kind
            }
            "time" => &mut self.time,
            "f" => &mut self.f,
            "key" => &mut self.key,
            "value" => &mut self.value,
            _ => {
                self.has_repeat |= self.has(name);
                self.more.push((name.to_owned(), value));
                return;
            }
        };
        self.has_repeat |= slot.replace(value).is_some();
    }

    /// Sets the type without allocating for it.
    pub(super) fn set_kind(&mut self, name: &str) {
        self.has_repeat |= !self.has_no_type();
        self.kind = Kind::of(name);
        if self.kind.is_none() {
            self.set("type", Datum::Text(name.to_owned()));
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.more.iter().any(|(field, _)| field == name)
    }

    pub(super) fn has_no_type(&self) -> bool {
        self.kind.is_none() && self.other_kind.is_none()
    }

    pub(super) fn is_fault(&self) -> bool {
        self.kind.is_none() && self.other_kind.as_ref().and_then(Datum::word) == Some("fault")
    }

    pub(super) fn kind(&self) -> Result<Kind, Problem> {
        self.kind.ok_or_else(|| wrong("type", self.other_kind.as_ref(), KINDS))
    }

    /// Converts the fields to an entry, following the rules of lincheck's own formats.
    #[expect(clippy::inline_always, reason = "a call would copy the fields")]
    #[inline(always)]
    pub(super) fn entry(self) -> Result<Entry, Problem> {
        if self.is_fault() {
            return Ok(Entry::Fault(self.fault(whole("time", self.time.as_ref())?)?));
        }
        let kind = self.kind()?;
        let time = whole("time", self.time.as_ref())?;
        let process = whole("process", self.process.as_ref())?;
        self.record(process, kind, time).map(Entry::Event)
    }

    #[expect(clippy::inline_always, reason = "a call would copy the fields")]
    #[inline(always)]
    pub(super) fn record(self, process: u64, kind: Kind, time: u64) -> Result<Record, Problem> {
        if self.has_repeat {
            return Err(Problem::Syntax("a field occurs twice; expected each once".to_owned()));
        }
        let f = match self.f {
            None => None,
            Some(Datum::Text(f) | Datum::Keyword(f)) => Some(f),
            Some(other) => return Err(wrong("f", Some(&other), "the name of an operation")),
        };
        let Self { key, value, more, .. } = self;
        Ok(Record { process, kind, time, f, key, value, more })
    }

    pub(super) fn fault(&self, time: u64) -> Result<Fault, Problem> {
        let field = |name| self.more.iter().find(|(field, _)| field == name).map(|(_, it)| it);
        let word = |name, expected| {
            field(name).and_then(Datum::word).ok_or_else(|| wrong(name, field(name), expected))
        };
        let kind = word("kind", "the name of the fault")?.to_owned();
        let node = match field("node") {
            None | Some(Datum::Nil) => None,
            node => Some(whole("node", node)?),
        };
        let ended = match word("phase", "start or end")? {
            "start" => false,
            "end" => true,
            _ => return Err(wrong("phase", field("phase"), "start or end")),
        };
        Ok(Fault { kind, node, ended, time })
    }
}

fn whole(field: &'static str, value: Option<&Datum>) -> Result<u64, Problem> {
    value.and_then(Datum::lenient_whole).ok_or_else(|| wrong(field, value, WHOLE))
}

fn wrong(field: &'static str, found: Option<&Datum>, expected: &'static str) -> Problem {
    Problem::Field { field, found: found.map_or("missing".to_owned(), Datum::to_string), expected }
}
