//! Reads transactions whose results carry version numbers, with or without values, as a history of
//! registers that hold those numbers.
//!
//! | invoke | ok |
//! |---|---|
//! | `["w", key, value]` | `["w", key, value, version]` |
//! | `["r", key, null]` | `["r", key, value, version]` |
//!
//! A version is an integer that increases with each write of a key. Version 0 with the value `null`
//! is the state before the first write.
//!
//! A write in a transaction of unknown outcome reports no version. If a read saw that write's value
//! with a version that no other transaction wrote, the write gets that version. The transaction's
//! other writes then took effect too, and the solver has to place them.

use rustc_hash::FxHashMap;

use super::anomaly::Class;
use super::history::{
    Ambiguous, Call, Ending, History, Misread, Objects, Step, Transaction, Versioned,
};
use super::{NONE, number};
use crate::format::datum::Datum;
use crate::format::dialect::{Each, not_failed};
use crate::format::record::{Entry, Kind, Record};
use crate::format::{FormatError, Problem};
use crate::history::{Builder, Event};
use crate::token::{Names, Token};

/// The valid forms of an operation, as listed in error messages.
const EXPECTED: &str =
    "[\"w\", key, value, version] or [\"r\", key, value, version], no version when invoked";

/// The maximum number of misread versions that are listed. Any one of them proves the verdict.
const LISTED_MAX: usize = 16;

impl History {
    /// Reads transactions whose results carry version numbers.
    ///
    /// # Errors
    /// Fails at the first invalid line. The error names the line.
    pub fn read_versioned(
        source: impl FnOnce(Each<'_>) -> Result<(), FormatError>,
    ) -> Result<Self, FormatError> {
        let mut history = Self::new(Objects::Registers);
        history.is_numbered = true;
        // The builder only validates the events and tracks which transaction is open.
        let mut builder: Builder<usize> = Builder::default();
        source(&mut |line, entry| match entry {
            Entry::Fault(fault) => {
                history.faults.push(fault);
                Ok(())
            }
            Entry::Event(record) => {
                let open = builder.open(record.process).map(|open| open.action);
                let event = history.versioned_event(&record, line, open)?;
                Ok(builder.event(record.process, record.time, line, event)?)
            }
        })?;
        if history.transactions.is_empty() {
            return Err(Problem::Empty.at(1));
        }
        history.infer_steps();
        Ok(history)
    }

    /// Records an event. `open` is the position of the transaction that its process has open.
    fn versioned_event(
        &mut self,
        record: &Record,
        line: usize,
        open: Option<usize>,
    ) -> Result<Event<usize>, Problem> {
        not_failed(record)?;
        Ok(match (record.kind, open) {
            (Kind::Invoke, _) => {
                self.versioned.push(operations(record, &mut self.names, false)?);
                self.transactions.push(Transaction {
                    process: record.process,
                    line,
                    invoked: record.time,
                    ending: Ending::Unknown,
                    previous: NONE,
                    steps: 0..0,
                });
                Event::Invoke(self.transactions.len() - 1)
            }
            (Kind::Ok, Some(at)) => {
                let answered = operations(record, &mut self.names, true)?;
                let request = |it: &Versioned| (it.key, it.is_write.then_some(it.value));
                if !answered.iter().map(request).eq(self.versioned[at].iter().map(request)) {
                    return Err(Problem::Mismatch {
                        field: "value",
                        found: record.value.as_ref().map_or_default(Datum::to_string),
                        line: self.transactions[at].line,
                        invoked: "other operations".to_owned(),
                    });
                }
                self.versioned[at] = answered;
                self.transactions[at].ending = Ending::Committed(record.time);
                Event::Return(at)
            }
            (Kind::Fail, Some(at)) => {
                self.transactions[at].ending = Ending::Aborted;
                self.aborts.insert(at, record.time);
                Event::Fail
            }
            // The builder rejects a completion that has no invocation.
            (Kind::Info, Some(_)) | (_, None) => Event::Unknown,
        })
    }

    /// Turns the operations into steps whose values are version numbers.
    fn infer_steps(&mut self) {
        let inferred = match Inference::of(self) {
            Ok(inferred) => inferred,
            Err(ambiguous) => return self.ambiguous = Some(ambiguous),
        };
        let mut last_committed = FxHashMap::default();
        for ((at, transaction), operations) in
            (0..).zip(&mut self.transactions).zip(&self.versioned)
        {
            let start = number(self.steps.len());
            self.steps.extend(inferred.steps(at, operations));
            transaction.steps = start..number(self.steps.len());
            transaction.previous =
                last_committed.get(&transaction.process).copied().unwrap_or(NONE);
            if transaction.returned().is_some() {
                last_committed.insert(transaction.process, at);
            }
        }
        (self.keys, self.misreads) = (inferred.keys, inferred.misreads);
    }
}

/// Parses the value of an event. `answered` is true for an `ok` event.
fn operations(
    record: &Record,
    names: &mut Names,
    answered: bool,
) -> Result<Vec<Versioned>, Problem> {
    match record.f.as_deref() {
        Some("txn") => {}
        None if answered => {}
        Some(f) => return Err(Problem::UnknownF { found: f.to_owned(), expected: "txn" }),
        None => return Err(record.wrong("f", "txn")),
    }
    let members = record.value.as_ref().and_then(Datum::members);
    let members = members.ok_or_else(|| record.wrong("value", "a vector of operations"))?;
    let read = |member: &Datum| {
        let wrong =
            || Problem::Field { field: "value", found: member.to_string(), expected: EXPECTED };
        operation(member, names, answered).ok_or_else(wrong)
    };
    members.iter().map(read).collect()
}

fn operation(member: &Datum, names: &mut Names, answered: bool) -> Option<Versioned> {
    let (f, key, value, version) = match (member.members()?, answered) {
        ([f, key, value], false) => (f, key, value, None),
        ([f, key, value, version], true) => (f, key, value, Some(version.whole()?)),
        _ => return None,
    };
    let is_write = match f.word()? {
        // A write cannot have version 0, which is the initial state, or a version so large that no
        // later one could follow it.
        "w" if version.is_none_or(|it| (1..1 << 62).contains(&it)) => true,
        "r" => false,
        _ => return None,
    };
    Some(Versioned { is_write, key: key.any_token(names)?, value: value.any_token(names), version })
}

/// Matches the versions that were read with the writes that reported none.
#[derive(Default)]
struct Inference {
    keys: Vec<Token>,
    key_numbers: FxHashMap<Token, u32>,
    /// The value of each known version of a key.
    values: FxHashMap<(Token, u64), Option<Token>>,
    /// For each key and value that was written without a version: the first transaction that did
    /// so, and the last other one, if there is one.
    candidates: FxHashMap<(Token, Option<Token>), (u32, Option<u32>)>,
    /// The inferred versions of writes, by transaction, key and value.
    resolved: FxHashMap<(u32, Token, Option<Token>), u64>,
    misreads: Vec<Misread>,
}

impl Inference {
    /// Fails if a version that no write reported could belong to either of two writes of one value.
    fn of(history: &History) -> Result<Self, Ambiguous> {
        let mut inference = Self::default();
        let all = || {
            (0..).zip(&history.versioned).flat_map(|(at, all)| all.iter().map(move |it| (at, it)))
        };
        let reads =
            || all().filter_map(|(at, it)| Some((at, it, it.version.filter(|_| !it.is_write)?)));
        all().for_each(|(at, it)| inference.collect(at, it));
        for (reader, read, version) in reads() {
            inference.resolve(history, reader, read, version)?;
        }
        // A history may report only versions. Otherwise each read must have its version's value.
        if all().any(|(_, it)| it.value.is_some()) {
            for (reader, read, version) in reads() {
                let known = inference.values.get(&(read.key, version)).copied();
                let written = if version == 0 { Some(None) } else { known };
                if written.is_some_and(|written| written != read.value) {
                    inference.report(Class::Garbage, (reader, reader), read.key, version);
                }
            }
        }
        Ok(inference)
    }

    fn collect(&mut self, at: u32, &Versioned { is_write, key, value, version }: &Versioned) {
        self.key_numbers.entry(key).or_insert_with(|| {
            self.keys.push(key);
            number(self.keys.len() - 1)
        });
        match version {
            _ if !is_write => {}
            Some(version) => _ = self.values.insert((key, version), value),
            None => {
                let writers = self.candidates.entry((key, value));
                writers.and_modify(|(_, other)| *other = Some(at)).or_insert((at, None));
            }
        }
    }

    fn report(&mut self, class: Class, (writer, reader): (u32, u32), key: Token, version: u64) {
        if self.misreads.len() < LISTED_MAX {
            let key = self.key_numbers[&key];
            self.misreads.push(Misread { class, writer, reader, key, version });
        }
    }

    /// Finds the writer of a version that was read, if no write reported it.
    fn resolve(
        &mut self,
        history: &History,
        reader: u32,
        &Versioned { key, value, .. }: &Versioned,
        version: u64,
    ) -> Result<(), Ambiguous> {
        if version == 0 || self.values.contains_key(&(key, version)) {
            return Ok(());
        }
        // A version without a writer is reported as garbage later.
        let Some(&(writer, other)) = self.candidates.get(&(key, value)) else { return Ok(()) };
        let transaction = |at: u32| &history.transactions[at as usize];
        if let Some(other) = other {
            return Err(Ambiguous {
                line: transaction(other).line,
                first: transaction(writer).line,
            });
        }
        if transaction(writer).ending == Ending::Aborted {
            self.report(Class::G1a, (writer, reader), key, version);
            return Ok(());
        }
        if *self.resolved.entry((writer, key, value)).or_insert(version) != version {
            self.report(Class::DuplicateWrite, (writer, reader), key, version);
        }
        self.values.insert((key, version), value);
        Ok(())
    }

    /// Returns the steps of the transaction at position `at`. A transaction that did not commit has
    /// no reads, and it has writes only if one of them was seen.
    fn steps(&self, at: u32, operations: &[Versioned]) -> impl Iterator<Item = Step> {
        let version = move |it: &Versioned| {
            let inferred = || self.resolved.get(&(at, it.key, it.value)).filter(|_| it.is_write);
            it.version.or_else(|| inferred().copied())
        };
        let took_effect = operations.iter().any(|it| version(it).is_some());
        let is_kept = move |it: &&Versioned| took_effect && (it.is_write || it.version.is_some());
        operations.iter().filter(is_kept).map(move |it| {
            let value = match version(it) {
                Some(0) => None,
                Some(version) => Some(Token::Number(version.cast_signed())),
                None => Some(Token::Unobserved),
            };
            let call = if it.is_write { Call::Write(value) } else { Call::Read(value) };
            Step { key: self.key_numbers[&it.key], call }
        })
    }
}
