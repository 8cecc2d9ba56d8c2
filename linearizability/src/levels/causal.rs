//! Causal consistency of cells, across all keys.
//!
//! Each process is a session. An operation *depends* on the earlier operations of its session, on
//! the write that it read, and transitively on their dependencies. A history is *causal* if no
//! operation depends on itself, and no read returns a value that was overwritten by one of the
//! read's dependencies. It is *causal+* if, in addition, all sessions can agree on one order of the
//! writes that do not depend on each other. This implies the four [session
//! guarantees](super::session).
//!
//! Written values must be distinct, so that each read identifies its write. Both levels are then
//! decided without a search, by looking for the patterns of Bouajjani, Enea, Guerraoui and Hamza,
//! "On verifying causal consistency" (2017), who call the levels `CC` and `CCv`.
//!
//! # Limits
//! The limits are those of the session guarantees. A write of unknown outcome may be read, but no
//! read is required to see it. A value that is written twice
//! makes the history undecided. In addition, the check stores a vector
//! clock for each write, with one entry per session.

mod graph;

use std::collections::hash_map::Entry;
use std::fmt::Write as _;
use std::time::Instant;

use rustc_hash::{FxHashMap, FxHashSet};

use super::session::{ambiguity, illegal};
use super::sources::{self, Violation};
use crate::explain::CellFormatter;
use crate::format::Document;
use crate::history::Operation;
use crate::limits::ResourceLimits;
use crate::model::ModelFormatter;
use crate::models::cell::{CellAction, CellValue};
use crate::report::Report;
use crate::search::Shortage;
use crate::token::Token;
use graph::{Graph, Reason, Step};

/// A level of causal consistency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Causality {
    /// No read returns a value that was overwritten in its causal past.
    Causal,
    /// Causal, and in addition all sessions put concurrent writes in the same order.
    Convergent,
}

impl Causality {
    /// Returns the level that has this name on the command line.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [("causal", Self::Causal), ("causal-plus", Self::Convergent)]
            .into_iter()
            .find(|it| it.0 == name)
            .map(|it| it.1)
    }
}

type History = [Operation<CellAction>];

/// Why a history does not pass. Operations are given by their positions.
enum Flaw {
    /// Two writes wrote the same value. For a write of the initial value, both positions are the
    /// same.
    Ambiguous(usize, usize),
    /// A read returned a value that no operation had begun to write.
    Invented(usize),
    /// A read returned a value that the write `newer` had overwritten. `steps` shows that `newer`
    /// depends on the old write, and that the read depends on `newer`.
    Stale {
        read: usize,
        newer: usize,
        steps: Vec<Step>,
    },
    Cycle(Vec<Step>),
    GivenUp(Shortage),
}

impl Flaw {
    fn involved(self) -> Violation {
        let of_step = |Step { from, to, reason }| match reason {
            Reason::Overwritten(read) => vec![from, to, read],
            Reason::Session | Reason::Read => vec![from, to],
        };
        Ok(Some(match self {
            Self::Ambiguous(first, second) => vec![first, second],
            Self::Invented(read) => vec![read],
            Self::Stale { read, newer, steps } => {
                steps.into_iter().flat_map(of_step).chain([newer, read]).collect()
            }
            Self::Cycle(steps) => steps.into_iter().flat_map(of_step).collect(),
            Self::GivenUp(shortage) => return Err(shortage),
        }))
    }
}

/// An operation's session, its position in that session, and the source of the value that it read.
#[derive(Clone, Copy, Default)]
struct Place {
    session: usize,
    /// The operation's position in the session, counted from 1.
    rank: usize,
    /// The origin of the value that the operation read, or `None` if it read nothing that the check
    /// uses.
    source: Option<Source>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Initial,
    Write(usize),
}

/// The sessions of a history, and its direct dependencies.
struct Sessions {
    places: Vec<Place>,
    count: usize,
    graph: Graph,
    /// For each key and session, the writes in their order.
    writes: FxHashMap<Token, FxHashMap<usize, Vec<usize>>>,
}

/// Finds the source of the value that each operation read. The entry is `None` if the operation
/// read nothing, or if its result does not identify a write.
fn sources(history: &History, initial: CellValue) -> Result<Vec<Option<Source>>, Flaw> {
    let (mut writers, mut deleted) = (FxHashMap::default(), FxHashSet::default());
    for (at, Operation { action, .. }) in history.iter().enumerate() {
        match action.wrote().map(|value| value.map(|it| writers.entry((action.key, it)))) {
            Some(Some(Entry::Occupied(first))) => return Err(Flaw::Ambiguous(*first.get(), at)),
            Some(Some(Entry::Vacant(place))) => drop(place.insert(at)),
            Some(None) => drop(deleted.insert(action.key)),
            None => {}
        }
    }
    let source = |(at, it): (usize, &Operation<CellAction>)| match it.action.saw().zip(it.returned)
    {
        None => Ok(None),
        Some((None, _)) if deleted.contains(&it.action.key) => Ok(None),
        Some((seen, returned)) => {
            let write = seen.and_then(|value| writers.get(&(it.action.key, value))).copied();
            match (write.filter(|&write| history[write].invoked <= returned), seen == initial) {
                (Some(write), true) => Err(Flaw::Ambiguous(write, write)),
                (Some(write), false) => Ok(Some(Source::Write(write))),
                (None, true) => Ok(Some(Source::Initial)),
                (None, false) => Err(Flaw::Invented(at)),
            }
        }
    };
    history.iter().enumerate().map(source).collect()
}

impl Sessions {
    fn of(history: &History, initial: CellValue) -> Result<Self, Flaw> {
        let sources = sources(history, initial)?;
        let was_read: FxHashSet<usize> =
            sources.iter().filter_map(|it| it.and_then(Source::write)).collect();
        let mut order: Vec<usize> = (0..history.len()).collect();
        order.retain(|at| history[*at].is_known() || was_read.contains(at));
        order.sort_by_key(|&at| (history[at].invoked, history[at].index));
        let (places, graph) = (vec![Place::default(); history.len()], Graph::new(history.len()));
        let mut all = Self { places, count: 0, graph, writes: FxHashMap::default() };
        let mut latest: FxHashMap<u64, usize> = FxHashMap::default();
        for at in order {
            let operation = &history[at];
            let before = latest.get(&operation.process).copied();
            // A write of unknown outcome may take effect after later operations of its process, so it is a session of
            // its own.
            let (session, rank) = match before.filter(|_| operation.is_known()) {
                Some(before) => (all.places[before].session, all.places[before].rank + 1),
                None => (all.count, 1),
            };
            all.count = all.count.max(session + 1);
            all.places[at] = Place { session, rank, source: sources[at] };
            latest.extend(operation.is_known().then_some((operation.process, at)));
            all.graph.extend(before, at, Reason::Session);
            all.graph.extend(sources[at].and_then(Source::write), at, Reason::Read);
            if operation.action.wrote().is_some() {
                all.writes
                    .entry(operation.action.key)
                    .or_default()
                    .entry(session)
                    .or_default()
                    .push(at);
            }
        }
        Ok(all)
    }

    /// Compares each read with the last write to its key, from each session, that the read depends
    /// on. Returns the order that the reads imply between concurrent writes.
    fn conflicts(&self, history: &History, limits: &ResourceLimits) -> Result<Vec<Step>, Flaw> {
        // The vector clock of an operation counts, for each session, the operations in its causal
        // past.
        let mut clocks: Vec<Vec<usize>> = vec![Vec::new(); history.len()];
        let mut conflicts = Vec::new();
        for (count, at) in self.graph.sorted().map_err(Flaw::Cycle)?.into_iter().enumerate() {
            limits.look_at(count).map_err(Flaw::GivenUp)?;
            let Place { session, rank, source } = self.places[at];
            if rank == 0 {
                continue;
            }
            let mut clock = vec![0; self.count];
            for step in self.graph.before(at) {
                clock
                    .iter_mut()
                    .zip(&clocks[step.from])
                    .for_each(|(own, other)| *own = (*own).max(*other));
                // Free the clocks that will not be used again. Only the clocks of writes are kept,
                // and those of operations with several successors.
                if self.places[step.from].session == session && self.is_spent(history, step.from) {
                    clocks[step.from] = Vec::new();
                }
            }
            let writes = self.writes.get(&history[at].action.key).filter(|_| source.is_some());
            for (&other, writes) in writes.into_iter().flatten() {
                let past = writes.partition_point(|&it| self.places[it].rank <= clock[other]);
                let Some(&newer) =
                    writes[..past].last().filter(|&&it| source != Some(Source::Write(it)))
                else {
                    continue;
                };
                let depends = |one: usize, on: usize| {
                    clocks[one][self.places[on].session] >= self.places[on].rank
                };
                match source.and_then(Source::write) {
                    Some(write) if depends(write, newer) => {}
                    Some(write) if !depends(newer, write) => {
                        conflicts.push(Step {
                            from: newer,
                            to: write,
                            reason: Reason::Overwritten(at),
                        });
                    }
                    write => {
                        let mut steps =
                            write.map_or_else(Vec::new, |it| self.graph.path(it, newer));
                        steps.extend(self.graph.path(newer, at));
                        return Err(Flaw::Stale { read: at, newer, steps });
                    }
                }
            }
            clock[session] = rank;
            clocks[at] = clock;
        }
        Ok(conflicts)
    }

    /// Returns whether an operation's clock is needed only by the next operation of its session.
    fn is_spent(&self, history: &History, at: usize) -> bool {
        history[at].action.wrote().is_none() && self.graph.successors(at) == 1
    }
}

impl Source {
    const fn write(self) -> Option<usize> {
        if let Self::Write(at) = self { Some(at) } else { None }
    }
}

fn check(
    history: &History,
    initial: CellValue,
    level: Causality,
    limits: &ResourceLimits,
) -> Result<(), Flaw> {
    let sessions = Sessions::of(history, initial)?;
    let conflicts = sessions.conflicts(history, limits)?;
    if level == Causality::Causal {
        return Ok(());
    }
    let mut graph = sessions.graph.clone();
    for Step { from, to, reason } in conflicts {
        graph.extend(Some(from), to, reason);
    }
    let Err(cycle) = graph.sorted() else { return Ok(()) };
    // For an inferred order of two writes, also show the dependencies through which the read saw
    // both.
    let expand = |step: Step| match step.reason {
        Reason::Overwritten(read) => [sessions.graph.path(step.from, read), vec![step]].concat(),
        Reason::Session | Reason::Read => vec![step],
    };
    Err(Flaw::Cycle(cycle.into_iter().flat_map(expand).collect()))
}

/// Checks a history of cells that start with the value `initial`, and returns the verdict with its
/// evidence.
#[must_use]
pub fn judge(
    document: &Document<CellAction>,
    initial: CellValue,
    level: Causality,
    formatter: &CellFormatter<'_>,
    limits: &ResourceLimits,
) -> Report {
    let (history, start) = (&document.operations, Instant::now());
    let verdict = check(history, initial, level, limits);
    let name = |at: usize| {
        let it = &history[at];
        let (action, key) = (formatter.action(it), formatter.key(&it.action.key));
        format!("{action} on {key} by process {} (line {})", it.process, it.index)
    };
    let tell = |steps: &[Step], last: Option<usize>, summary: String| {
        let (mut prose, mut positions) = (String::new(), Vec::new());
        for &Step { from, to, reason } in steps {
            let (earlier, later) = (name(from), name(to));
            let _ = match reason {
                Reason::Session => writeln!(prose, "{earlier} came before {later} in one session."),
                Reason::Read => writeln!(prose, "{earlier} was seen by {later}."),
                Reason::Overwritten(read) => {
                    writeln!(
                        prose,
                        "So {} chose {later} over {earlier}, which must be the older write.",
                        name(read)
                    )
                }
            };
            positions.extend([from, to]);
        }
        positions.sort_by_key(|&at| (history[at].invoked, at));
        positions.dedup();
        // The last position is drawn as the failing one.
        positions.retain(|&it| Some(it) != last);
        positions.extend(last);
        illegal(document, formatter, positions, format!("{prose}So {summary}.\n"), summary)
    };
    let finding = match verdict {
        Ok(()) => {
            let violation = |all: &History| {
                check(all, None, level, limits).map_or_else(Flaw::involved, |()| Ok(None))
            };
            let all = [(0..history.len()).collect()];
            sources::judge(document, (initial, formatter), all, limits, violation)
        }
        Err(Flaw::GivenUp(shortage)) => shortage.into(),
        Err(Flaw::Ambiguous(first, second)) => ambiguity(first, second, name),
        Err(Flaw::Invented(at)) => {
            let summary = format!("{} saw what nobody had begun to write", name(at));
            illegal(document, formatter, vec![at], format!("{summary}.\n"), summary)
        }
        Err(Flaw::Stale { read, newer, steps }) => tell(
            &steps,
            Some(read),
            format!("{} misses {}, on which it depends", name(read), name(newer)),
        ),
        Err(Flaw::Cycle(steps)) => {
            tell(&steps, None, "no order of the writes fits all sessions".to_owned())
        }
    };
    Report::on(history, finding, start.elapsed())
}
