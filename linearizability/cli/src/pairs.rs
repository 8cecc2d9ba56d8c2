//! Decides whether the values of a Jepsen history are pairs of a key and a value.
//!
//! `jepsen.independent` wraps every value as `[key value]`, but a history does not say that it was used. A wrong
//! guess can hide a violation, because it splits one object into several that are checked separately. So the pairs
//! count as keys only if an operation shows that they are, and otherwise both readings are checked.

use clap::ValueEnum;
use lincheck::format::datum::Datum;
use lincheck::format::record::{Entry, Kind, Record};
use lincheck::format::{Format, Problem, jepsen};

use crate::source::Source;

/// The operations of the built-in models that take no argument. The `k` in their value `[k nil]` can only be a key.
const WITHOUT_ARGUMENT: [&str; 7] =
    ["read", "get", "dequeue", "drain", "acquire", "release", "generate"];

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Pairs {
    /// A key and a value, as with jepsen.independent. Each key is checked separately
    Keys,
    /// Values like any other
    Values,
}

impl Pairs {
    pub(crate) const fn other(self) -> Self {
        match self {
            Self::Keys => Self::Values,
            Self::Values => Self::Keys,
        }
    }
}

/// How the pairs in one history are interpreted.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    /// The interpretation that is checked first.
    pub(crate) first: Pairs,
    /// Whether the other interpretation is also possible.
    pub(crate) is_guessed: bool,
}

impl Reading {
    pub(crate) const fn certain(first: Pairs) -> Self {
        Self { first, is_guessed: false }
    }

    /// Reads a history until an event shows what its pairs mean, unless the meaning is `given` by
    /// `--pairs`. `is_opaque` is set if the model is a user's program, in which case the names of
    /// the operations are no evidence.
    pub(crate) fn of(
        given: Option<Pairs>,
        is_opaque: bool,
        format: Format,
        source: Source<'_>,
    ) -> Self {
        if let Some(given) = given {
            return Self::certain(given);
        }
        let mut evidence = Evidence { is_opaque, ..Evidence::default() };
        let mut shown = None;
        // The error `Empty` only stops the reader. The next pass reports any other error.
        let _ = source.read(format, Pairs::Values, &mut |_, entry| {
            if let Entry::Event(record) = entry {
                shown = evidence.observe(&record);
            }
            if shown.is_some() { Err(Problem::Empty) } else { Ok(()) }
        });
        shown.map_or_else(|| evidence.guess(), Self::certain)
    }

    /// If the interpretation was guessed, appends a hint to `error` that the other one might avoid
    /// the error.
    pub(crate) fn explain(self, error: String) -> String {
        match self.first {
            _ if !self.is_guessed => error,
            Pairs::Keys => {
                format!(
                    "{error}; the values were read as [key value], which --pairs values prevents"
                )
            }
            Pairs::Values => format!("{error}; if the values are [key value], give --pairs keys"),
        }
    }
}

fn is_pair(value: &Datum) -> bool {
    matches!(value.members(), Some([_, _]))
}

/// Whether a value is a transaction of a built-in model.
fn has_known_steps(value: &Datum) -> bool {
    let is_known = |step: &Datum| {
        let name = step.members().and_then(|it| it.first()?.word());
        matches!(name, Some("r" | "w" | "append" | "read" | "write"))
    };
    jepsen::is_transaction(value) && value.members().is_some_and(|it| it.iter().all(is_known))
}

/// The evidence about the meaning of pairs that the events so far have provided.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a history")]
struct Evidence {
    is_opaque: bool,
    has_begun: bool,
    has_pair: bool,
    /// A read was invoked with a plain `nil`, which `jepsen.independent` does not do by itself.
    has_bare_read: bool,
    /// Some value has the form `[key nil]` or `[key [from to]]`, or holds a key and a transaction.
    has_hint: bool,
}

impl Evidence {
    /// Examines the next event, and returns the meaning of the pairs if this event determines it.
    fn observe(&mut self, record: &Record) -> Option<Pairs> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        if is_first && !(jepsen::is_marked(record) && record.kind == Kind::Invoke) {
            return Some(Pairs::Values);
        }
        let f = record.f.as_deref().unwrap_or_default();
        let step = record.value.as_ref().and_then(|it| it.members()?.first()?.members()?.first());
        let is_of_log = matches!(f, "assign" | "subscribe" | "send" | "poll")
            || f == "txn" && matches!(step.and_then(Datum::word), Some("send" | "poll"));
        if is_of_log && !self.is_opaque {
            return Some(Pairs::Values);
        }
        let is_read = matches!(f, "read" | "get") && record.key.is_none();
        if record.kind == Kind::Invoke && is_read && record.value == Some(Datum::Nil) {
            self.has_bare_read = true;
            return None;
        }
        if record.kind != Kind::Invoke && !(record.kind == Kind::Ok && is_read) {
            return None;
        }
        let pair =
            record.value.as_ref().filter(|it| record.key.is_none() && !jepsen::is_transaction(it));
        let Some([key, value]) = pair.and_then(Datum::members) else { return Some(Pairs::Values) };
        self.has_pair = true;
        if f == "cas" && !is_pair(value) && !self.is_opaque {
            return Some(Pairs::Values);
        }
        let is_nil = *value == Datum::Nil;
        // A read may return `[a nil]` as a plain value, but only if that was written before.
        let names_key = is_nil
            && WITHOUT_ARGUMENT.contains(&f)
            && (record.kind == Kind::Invoke || !self.has_hint);
        // In a register of pairs, a `cas` starts from a pair or from `nil`.
        let is_nested = f == "cas" && !is_pair(key) && *key != Datum::Nil || has_known_steps(value);
        self.has_hint |= is_nil || is_nested;
        ((names_key || is_nested) && !self.is_opaque).then_some(Pairs::Keys)
    }

    /// Returns the more likely interpretation for a history in which no event determines the right
    /// one.
    const fn guess(&self) -> Reading {
        let are_keys = self.has_pair && (self.has_hint || !self.has_bare_read);
        Reading {
            first: if are_keys { Pairs::Keys } else { Pairs::Values },
            is_guessed: self.has_pair,
        }
    }
}
