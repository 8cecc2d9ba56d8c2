//! Infers from a history's operations which model it uses, and which level the tool that recorded
//! it would check.

use std::collections::BTreeSet;
use std::time::Duration;

use lincheck::format::datum::Datum;
use lincheck::format::record::{Entry, Kind, Record};
use lincheck::format::{Format, Problem, jepsen};

use crate::names::{LevelName, ModelName};
use crate::order;
use crate::pairs::Pairs;
use crate::source::Source;

/// The minimum number of events to sample. Sampling continues for as long as the events fit several
/// models.
pub(crate) const EVENTS_MIN: usize = 1_000;

/// A feature of a history that helps to distinguish between models.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trait {
    Jepsen,
    /// Values are lists of micro-operations. The next five variants record which kinds of
    /// micro-operation occur.
    Steps,
    Appends,
    ShortWrites,
    LongNames,
    Versions,
    Unversioned,
    /// A transaction does something that the long-fork workload never does: it has an independent
    /// key, writes several keys, or writes a key that was written before.
    Groups,
    /// A read returned a list. The next two variants record a map and a scalar.
    ReadsList,
    ReadsMap,
    ReadsScalar,
    /// A read is invoked with an argument.
    ReadsByArgument,
    WritesCollection,
    /// One key has several successful reads, or an add that completed after a read was invoked.
    ReadThroughout,
    FinalReads,
    /// A transaction sends or polls.
    LogSteps,
    /// The same value is added to one key twice, which fits a counter but not a set.
    RepeatedAdds,
    /// The first event says that the times order the events.
    OrderedByTime,
}

/// The features found in a history, or at its start.
#[derive(Default)]
pub(crate) struct Sample {
    names: Vec<String>,
    traits: BTreeSet<Trait>,
    /// The registers that were written.
    written: BTreeSet<String>,
    /// The independent keys on which a read was invoked. `answered` holds the keys on which a read
    /// succeeded.
    read: BTreeSet<Option<String>>,
    answered: BTreeSet<Option<String>>,
    /// The keys and values of the adds, until one repeats.
    added: BTreeSet<String>,
    events: usize,
    is_porcupine: bool,
    /// Whether the history goes on after the sample.
    pub(crate) is_partial: bool,
    /// The skew of the clocks that the first event declares.
    pub(crate) clock_skew: Option<Duration>,
}

impl Sample {
    /// Reads as much of a history as is needed to infer the model and the level, unless they are
    /// `given`. Reads at least `events_min` events to infer the model.
    pub(crate) fn of(
        format: Format,
        source: Source<'_>,
        pairs: Pairs,
        given: (Option<ModelName>, Option<LevelName>),
        events_min: usize,
    ) -> Result<Self, String> {
        let mut sample = Self { is_porcupine: format == Format::Porcupine, ..Self::default() };
        let read = source.read(format, pairs, &mut |_, entry| {
            let Entry::Event(record) = entry else { return Ok(()) };
            sample.add(&record);
            let is_enough = match given {
                (Some(ModelName::Set | ModelName::Counter), None) => !sample.is_jepsen(),
                (Some(_), _) => true,
                (None, _) => sample.events >= events_min && !sample.is_open(),
            };
            // This error only serves to stop the reader, and is ignored below.
            if is_enough { Err(Problem::Empty) } else { Ok(()) }
        });
        match read {
            Err(error) if error.problem != Problem::Empty => Err(error.to_string()),
            _ => Ok(Self { is_partial: read.is_err(), ..sample }),
        }
    }

    /// Returns whether the start of a file contains at least one event.
    pub(crate) fn has_event(format: Format, start: &[u8]) -> bool {
        let mut found = false;
        // This error only serves to stop the reader, and is ignored.
        let _ = format.read(start, &mut |_, entry| {
            found = matches!(entry, Entry::Event(_));
            if found { Err(Problem::Empty) } else { Ok(()) }
        });
        found
    }

    pub(crate) fn is_ordered_by_time(&self) -> bool {
        self.is(Trait::OrderedByTime)
    }

    /// Whether the history follows Jepsen's conventions.
    pub(crate) fn is_jepsen(&self) -> bool {
        self.is(Trait::Jepsen)
    }

    fn is(&self, it: Trait) -> bool {
        self.traits.contains(&it)
    }

    fn note(&mut self, it: Trait, holds: bool) {
        self.traits.extend(holds.then_some(it));
    }

    fn has(&self, name: &str) -> bool {
        self.names.iter().any(|it| it == name)
    }

    fn among(&self, names: &[&str]) -> bool {
        self.names.iter().all(|it| names.contains(&it.as_str()))
    }

    fn add(&mut self, record: &Record) {
        self.note(Trait::Jepsen, self.events == 0 && jepsen::is_marked(record));
        self.note(Trait::OrderedByTime, self.events == 0 && order::is_marked(record));
        if self.events == 0 {
            self.clock_skew =
                record.field(order::SKEW).and_then(Datum::whole).map(Duration::from_nanos);
        }
        self.events += 1;
        let f = record.f.as_deref();
        if let Some(f) = f.filter(|f| !self.has(f) && self.names.len() < 32) {
            self.names.push(f.to_owned());
        }
        self.note(Trait::FinalReads, record.field("final?") == Some(&Datum::Bool(true)));
        if self.is_jepsen() && self.among(&["add", "read"]) && !self.is(Trait::ReadThroughout) {
            let key = record.key.as_ref().map(Datum::to_string);
            let is_add = f == Some("add") && record.kind == Kind::Ok;
            self.note(Trait::ReadThroughout, is_add && self.read.contains(&key));
            let is_answer = f == Some("read") && record.kind == Kind::Ok;
            let is_repeated = is_answer && !self.answered.insert(key.clone());
            self.note(Trait::ReadThroughout, is_repeated);
            self.read.extend((f == Some("read")).then_some(key));
        }
        let Some(value) = record.value.as_ref().filter(|it| **it != Datum::Nil) else { return };
        if f == Some("txn") {
            let first = value.members().and_then(|it| it.first()?.members()?.first()?.word());
            self.note(Trait::LogSteps, matches!(first, Some("send" | "poll")));
        }
        // In lincheck's own formats a register may hold any array.
        let is_plain = !self.is_jepsen() && matches!(f, Some("put" | "get" | "put_if"));
        if !is_plain && jepsen::is_transaction(value) && self.add_steps(record, value) {
            return;
        }
        let (is_list, is_map) =
            (value.elements().is_some(), matches!(value.untagged(), Datum::Map(_)));
        match (record.kind, f) {
            (Kind::Ok, Some("read") | None) => {
                self.note(Trait::ReadsList, is_list);
                self.note(Trait::ReadsMap, is_map);
                self.note(Trait::ReadsScalar, f.is_some() && !is_list && !is_map);
            }
            (Kind::Invoke, Some("add")) if self.is_jepsen() && !self.is(Trait::RepeatedAdds) => {
                let is_new = self.added.insert(format!("{:?} {value}", record.key));
                self.note(Trait::RepeatedAdds, !is_new && matches!(value, Datum::Number(_)));
            }
            (Kind::Invoke, Some("read")) => self.note(Trait::ReadsByArgument, true),
            (Kind::Invoke, Some("write")) => self.note(Trait::WritesCollection, is_list || is_map),
            _ => {}
        }
    }

    /// Records the traits of a transaction's micro-operations. Returns false if the members of
    /// `value` turn out not to be micro-operations.
    fn add_steps(&mut self, record: &Record, value: &Datum) -> bool {
        let steps = value.members().unwrap_or_default();
        for step in steps.iter().filter_map(Datum::members) {
            let name = step[0].word().unwrap_or_default();
            if !["append", "r", "w", "read", "write"].contains(&name) {
                return false;
            }
            self.note(Trait::Steps, true);
            self.note(Trait::Appends, name == "append");
            self.note(Trait::ShortWrites, name == "w");
            self.note(Trait::LongNames, matches!(name, "read" | "write"));
            self.note(
                Trait::ReadsList,
                name == "r" && matches!(step.get(2), Some(Datum::Vector(_))),
            );
            self.note(Trait::Versions, step.len() == 4);
            self.note(Trait::Unversioned, step.len() == 3 && record.kind == Kind::Ok);
            self.note(Trait::Groups, record.key.is_some());
            let may_take_effect = matches!(record.kind, Kind::Ok | Kind::Info);
            if name == "w" && may_take_effect && !self.is(Trait::Groups) {
                let is_new = self.written.insert(step[1].to_string());
                self.note(Trait::Groups, !is_new || steps.len() > 1);
            }
        }
        true
    }

    /// Returns whether a set history has reads that would be ignored if only the last read were
    /// checked. Maelstrom marks the final read of each node, and checks these reads as set-full.
    fn is_set_full(&self) -> bool {
        self.is(Trait::ReadsList) && (self.is(Trait::ReadThroughout) || self.is(Trait::FinalReads))
    }

    /// Whether later events can still change the model or its level.
    fn is_open(&self) -> bool {
        if self.is(Trait::Steps) {
            let kinds = [Trait::Appends, Trait::ShortWrites, Trait::LongNames];
            return !kinds.iter().any(|it| self.is(*it))
                || self.transactions() == ModelName::LongFork;
        }
        let has_result =
            [Trait::ReadsList, Trait::ReadsMap, Trait::ReadsScalar].iter().any(|it| self.is(*it));
        if !self.is_jepsen() {
            return self.among(&["add"]);
        }
        self.among(&["add", "read"]) && !self.is_set_full()
            || self.among(&["enqueue", "dequeue"])
            || self.among(&["write", "read"])
                && (!has_result || self.model() == Ok(ModelName::Comments))
    }

    /// Returns the model that the sampled operations belong to.
    pub(crate) fn model(&self) -> Result<ModelName, String> {
        if self.events == 0 {
            return Err(Problem::Empty.to_string());
        }
        if self.is(Trait::LogSteps) || self.has("send") || self.has("poll") {
            return Ok(ModelName::Log);
        }
        if self.is(Trait::Steps) || self.has("txn") {
            return Ok(self.transactions());
        }
        let (lists, is_jepsen) = (self.is(Trait::ReadsList), self.is_jepsen());
        let inserts =
            is_jepsen && lists && !self.is(Trait::WritesCollection) && !self.is(Trait::ReadsScalar);
        if self.names.is_empty() {
            return Err("no operation has a name (f)".to_owned());
        }
        if inserts && self.is(Trait::ReadsByArgument) && self.among(&["read", "write", "add"]) {
            return Err("reads take an argument and return a list, as in Jepsen's `sequential` \
                        workload, for which there is no model"
                .to_owned());
        }
        let adds = self.among(&["read", "add"]);
        let candidates = [
            (
                ModelName::Kv,
                self.is_porcupine || self.has("append") || self.has("cas") && self.has("get"),
            ),
            (
                ModelName::Bank,
                self.has("transfer") || self.is(Trait::ReadsMap) && self.among(&["read"]),
            ),
            (ModelName::SetFull, self.has("broadcast")),
            (ModelName::SetFull, adds && is_jepsen && self.is_set_full()),
            (ModelName::Set, adds && lists),
            (ModelName::Comments, inserts && self.among(&["read", "write"])),
            (ModelName::CasRegister, self.among(&["read", "write", "cas"])),
            (ModelName::Item, self.among(&["get", "put", "delete", "put_if"])),
            (ModelName::TotalQueue, self.has("drain")),
            (ModelName::Queue, self.among(&["enqueue", "dequeue"])),
            (ModelName::Mutex, self.among(&["acquire", "release"])),
            (ModelName::UniqueIds, self.among(&["generate"])),
            (ModelName::Set, self.has("remove") || self.has("contains")),
            (
                ModelName::Set,
                adds && is_jepsen && !self.is(Trait::ReadsScalar) && !self.is(Trait::RepeatedAdds),
            ),
            (ModelName::Counter, adds),
        ];
        let found = candidates.into_iter().find(|(_, fits)| *fits);
        found.map(|(model, _)| model).ok_or_else(|| {
            let names = self.names.join(", ");
            format!("no model has the operations {names}; `lincheck check --help` lists the models")
        })
    }

    fn transactions(&self) -> ModelName {
        let is_txn = self.has("txn");
        if self.is(Trait::Appends) || self.is(Trait::ReadsList) && !self.is(Trait::ShortWrites) {
            ModelName::ListAppend
        } else if self.is(Trait::LongNames) || !is_txn && self.is(Trait::Groups) {
            ModelName::MultiRegister
        } else if !is_txn {
            ModelName::LongFork
        } else if self.is(Trait::Versions) || !self.is(Trait::Unversioned) && !self.is_jepsen() {
            ModelName::Versioned
        } else {
            ModelName::RwRegister
        }
    }

    /// Returns the default level for `model`. For a Jepsen history, this is the level that Jepsen
    /// checks.
    pub(crate) fn level(&self, model: ModelName) -> LevelName {
        let is_jepsen = self.is_jepsen() && self.among(&["add", "read", "broadcast"]);
        if is_jepsen && model == ModelName::Counter && !self.is(Trait::FinalReads) {
            LevelName::Bounds
        } else if is_jepsen && matches!(model, ModelName::Set | ModelName::Counter) {
            LevelName::FinalRead
        } else {
            model.level()
        }
    }
}
