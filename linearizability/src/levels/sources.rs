//! Finds the writes that were seen by reads whose results do not identify one.
//!
//! The session guarantees and the causal levels must know which write each read saw. But a key may be
//! absent because of any of its deletes, and a condition may have held or failed for many values. A
//! history with such *open* reads is legal if each of them can be given a source that makes it so.
//!
//! The search starts from a likely choice for all open reads. Each violation then rules out one
//! combination of choices, and the latest read in it takes its next source, while all others keep
//! theirs. This is dynamic backtracking (Ginsberg 1993), and it is exact.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::session::illegal;
use crate::explain::CellFormatter;
use crate::format::Document;
use crate::history::Operation;
use crate::limits::ResourceLimits;
use crate::model::{Model as _, ModelFormatter as _};
use crate::models::cell::{Cell, CellAction, CellCall, CellValue, Condition, PutIfOutcome};
use crate::models::preset::Preset;
use crate::report::Finding;
use crate::search::Shortage;
use crate::token::Token;
use crate::{Budget, Verdict, check};

/// The number of operations that the search may look at, unless it has a time limit.
const STEPS_MAX: usize = 1 << 25;

/// The maximum number of operations that a counterexample lists.
const LISTED_MAX: usize = 24;

type History = [Operation<CellAction>];

/// The position of the write that a read saw, or `None` for the initial state.
type Source = Option<usize>;

/// The operations that form a violation of a level in a history without open reads, if there is one.
pub(super) type Violation = Result<Option<Vec<usize>>, Shortage>;

/// Judges the open reads among each list of positions in `parts`, which the level checks separately.
/// The history must have distinct values, and be legal without its open reads.
pub(super) fn judge(
    document: &Document<CellAction>,
    (initial, formatter): (CellValue, &CellFormatter<'_>),
    parts: impl IntoIterator<Item = Vec<usize>>,
    limits: &ResourceLimits,
    violation: impl Fn(&History) -> Violation,
) -> Finding {
    let (mut steps, mut finding) = (0, Finding::Legal(Vec::new()));
    let may_open_reads = |it: &Operation<CellAction>| {
        let is_conditional = matches!(it.action.call, CellCall::PutIf { .. });
        it.action.wrote() == Some(None) || is_conditional && it.action.saw().is_none()
    };
    for part in parts {
        if !part.iter().any(|at| may_open_reads(&document.operations[*at])) {
            continue;
        }
        let history: Vec<_> = part.iter().map(|at| document.operations[*at].clone()).collect();
        match Search::new(&history, initial).run(&mut steps, limits, &violation) {
            Ok(None) => {}
            Ok(Some((read, others))) => {
                let it = &history[read];
                let summary = format!(
                    "key {}: no write can be the one that {} by process {} (line {}) saw",
                    formatter.key(&it.action.key),
                    formatter.action(it),
                    it.process,
                    it.index
                );
                let prose = "Each write or delete that fits its result was tried, and violates the level.\n";
                let others = others.into_iter().filter(|at| *at != read).take(LISTED_MAX);
                let positions = others.chain([read]).map(|at| part[at]).collect();
                return illegal(document, formatter, positions, prose.to_owned(), summary);
            }
            Err(shortage) => {
                let cause = shortage.map_or("the limit of steps".to_owned(), |it| it.to_string());
                let reason = format!(
                    "{cause} ran out in the search for the writes that were seen by reads of absent \
                     keys, or by conditions"
                );
                finding = Finding::Undecided { reason };
            }
        }
    }
    finding
}

struct Search<'a> {
    history: &'a History,
    initial: CellValue,
    /// For each key, its writes in the order of invocation, and the deletes among them.
    writes: FxHashMap<Token, [Vec<usize>; 2]>,
    /// The source of each operation that read, and whether that is a choice.
    sources: Vec<Option<(Source, bool)>>,
    /// For each open read, the sources that it cannot have, with the operations that show it.
    ruled_out: BTreeMap<usize, Vec<(Source, Vec<usize>)>>,
}

impl<'a> Search<'a> {
    fn new(history: &'a History, initial: CellValue) -> Self {
        let (mut writes, mut by_value) =
            (FxHashMap::<_, [Vec<_>; 2]>::default(), FxHashMap::default());
        for (at, it) in history.iter().enumerate() {
            let [all, deletes] = writes.entry(it.action.key).or_default();
            let Some(value) = it.action.wrote() else { continue };
            all.push(at);
            deletes.extend(value.is_none().then_some(at));
            by_value.insert((it.action.key, value), at);
        }
        let source = |it: &Operation<CellAction>| {
            let is_blind = matches!(it.action.call, CellCall::Put { .. } | CellCall::Delete);
            // A conditional write of unknown outcome adds no constraints.
            (it.is_known() && !is_blind).then(|| match it.action.saw() {
                Some(None) if by_value.contains_key(&(it.action.key, None)) => (None, true),
                Some(seen) if seen == initial => (None, false),
                Some(seen) => (by_value.get(&(it.action.key, seen)).copied(), false),
                None => (None, true),
            })
        };
        let sources = history.iter().map(source).collect();
        Self { history, initial, writes, sources, ruled_out: BTreeMap::new() }
    }

    fn is_open(&self, at: usize) -> bool {
        matches!(self.sources[at], Some((_, true)))
    }

    /// Returns the sources that fit the result of an open read: first the last write that was invoked
    /// by `time`, then the later ones, then the earlier ones.
    fn candidates(&self, read: usize, time: u64) -> impl Iterator<Item = Source> {
        let (it, invoked) = (&self.history[read], |at: &usize| self.history[*at].invoked);
        let [all, deletes] = &self.writes[&it.action.key];
        let last = all[..all.partition_point(|at| invoked(at) <= time)].last();
        let writes = if it.action.saw() == Some(None) { deletes } else { all };
        let writes = &writes[..writes.partition_point(|at| Some(invoked(at)) <= it.returned)];
        let (earlier, later) = writes.split_at(writes.partition_point(|at| Some(at) < last));
        let writes = later.iter().chain(earlier.iter().rev()).map(|at| Some(*at));
        let [first, rest] = [last.is_none(), last.is_some()].map(|it| it.then_some(None));
        first.into_iter().chain(writes).chain(rest).filter(move |source| {
            let state = source.map_or(Some(self.initial), |at| self.history[at].action.wrote());
            *source != Some(read)
                && state.is_some_and(|state| Cell.step(&state, &it.action).is_some())
        })
    }

    /// Returns the sources in a linearization, if a short search finds one.
    fn linearized(&self) -> Option<Vec<Source>> {
        let budget = Budget::steps(64 * self.history.len() as u64);
        let order = match self.initial {
            None => order_of(check(self.history, &Cell, &budget)),
            Some(value) => order_of(check(self.history, &Preset::register(value), &budget)),
        };
        let (mut sources, mut last) = (vec![None; self.history.len()], FxHashMap::default());
        for at in order? {
            let action = &self.history[at].action;
            sources[at] = last.get(&action.key).copied();
            last.extend(action.wrote().map(|_| (action.key, at)));
        }
        Some(sources)
    }

    /// Makes the first choices. Returns, for each operation, the invocation of the latest write that
    /// its process had seen. Fails with an open read that no source fits.
    fn guess(&mut self) -> Result<Vec<u64>, usize> {
        let (linearized, mut latest) = (self.linearized(), FxHashMap::<u64, u64>::default());
        let mut times = Vec::new();
        for (at, it) in self.history.iter().enumerate() {
            let time = latest.entry(it.process).or_default();
            times.push(*time);
            if self.is_open(at) {
                let likely = || self.candidates(at, *time).next();
                let source = linearized.as_ref().map(|it| it[at]).or_else(likely).ok_or(at)?;
                self.sources[at] = Some((source, true));
            }
            let seen = self.sources[at].and_then(|(source, _)| source);
            let own = it.action.wrote().filter(|_| it.is_known()).map(|_| at);
            *time = seen
                .into_iter()
                .chain(own)
                .map(|at| self.history[at].invoked)
                .fold(*time, u64::max);
        }
        Ok(times)
    }

    /// Returns the operation at `at`, with the positions of writes in place of their values.
    fn identified(&self, at: usize) -> Operation<CellAction> {
        let (it, token) = (&self.history[at], |at: usize| Token::Number((at as u64).cast_signed()));
        let seen = self.sources[at].map(|(source, _)| source.map(token));
        let call = match (seen, it.action.wrote()) {
            (seen, None) => CellCall::Get { seen: seen.flatten() },
            (None, Some(_)) => CellCall::Put { value: token(at) },
            (Some(seen), Some(_)) => CellCall::PutIf {
                condition: seen.map_or(Condition::Absent, Condition::Equals),
                value: token(at),
                outcome: PutIfOutcome::Applied,
            },
        };
        it.with_action(CellAction { key: it.action.key, call })
    }

    /// Returns an open read that can have no source, with the operations that show it. Fails with what
    /// ran out, which is `None` for the steps.
    fn run(
        mut self,
        steps: &mut usize,
        limits: &ResourceLimits,
        violation: impl Fn(&History) -> Violation,
    ) -> Result<Option<(usize, BTreeSet<usize>)>, Option<Shortage>> {
        let times = match self.guess() {
            Ok(times) => times,
            Err(read) => return Ok(Some((read, BTreeSet::new()))),
        };
        let mut history: Vec<_> = (0..self.history.len()).map(|at| self.identified(at)).collect();
        while let Some(mut involved) = violation(&history)? {
            limits.look()?;
            *steps += history.len();
            if *steps > STEPS_MAX && limits.left().is_none() {
                return Err(None);
            }
            // The reads at or after `end` have run out of sources.
            let (mut end, mut stuck) = (usize::MAX, None);
            loop {
                let open = involved.iter().copied().filter(|at| *at < end && self.is_open(*at));
                let Some(read) = open.max() else {
                    let reads = involved.iter().copied().filter(|at| self.sources[*at].is_some());
                    let read = stuck.or(reads.max()).unwrap_or(involved[0]);
                    return Ok(Some((read, involved.into_iter().collect())));
                };
                // What was ruled out because of this read's source may be possible with its next.
                for (_, causes) in self.ruled_out.range_mut(read + 1..) {
                    causes.retain(|(_, cause)| !cause.contains(&read));
                }
                let mut causes = self.ruled_out.remove(&read).unwrap_or_default();
                causes.extend(self.sources[read].map(|(source, _)| (source, involved)));
                let is_new = |it: &Source| causes.iter().all(|(source, _)| source != it);
                let next = self.candidates(read, times[read]).find(is_new);
                if let Some(source) = next {
                    self.sources[read] = Some((source, true));
                    history[read] = self.identified(read);
                    self.ruled_out.insert(read, causes);
                    break;
                }
                let all = causes.into_iter().flat_map(|(_, cause)| cause);
                involved = all.collect::<BTreeSet<_>>().into_iter().collect();
                (end, stuck) = (read, stuck.or(Some(read)));
            }
        }
        Ok(None)
    }
}

fn order_of<M: crate::Model>(verdict: Verdict<M>) -> Option<Vec<usize>> {
    if let Verdict::Legal(legal) = verdict { Some(legal.order) } else { None }
}
