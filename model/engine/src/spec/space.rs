//! Adapts a [`Spec`] to the search loop. The frontier holds the model's own state values.
//!
//! A visited state costs its fingerprint and its [trail](super::trails). Edges are kept only for a liveness property.

use super::Spec;
use super::checks::{DEADLOCK, Demand, Selection};
use super::coverage::Kind;
use super::findings::{Findings, Violation};
use super::graph::{Edge, OUTSIDE};
use super::merges::WATCHED;
use super::trails::Trail;
use super::typed::{Culprit, JUDGING, Mode, Pile, Successors, Transition, Value};
use crate::search::Found;
use crate::search::fingerprint::Width;
use crate::search::frontier::Waiting;
use crate::search::levels::{Foreign, Space, Visit};
use crate::search::options::Assumption;
use crate::search::panics::{NO_PANIC, NO_PROPERTY_PANIC, caught};
use crate::search::sieve::Visited;
use rustc_hash::FxHashMap;
use std::sync::{Mutex, MutexGuard};

/// The number of states at which a chunk is closed.
const CHUNK: usize = 128;
/// The number of successors that are collected before they are looked up in the visited set.
const BATCH: usize = 512;
/// The number of visited states that a resumed search checks again, along with the paths to them.
const SAMPLES: usize = 1_000;

/// The state space for one check of a [`Spec`].
pub(super) struct Values<'s> {
    pub(super) spec: &'s Spec,
    pub(super) selection: Selection,
    pub(super) mode: Mode,
    pub(super) depth_max: Option<usize>,
    /// The number of states beyond which the search gives up.
    pub(super) states_max: u64,
    findings: Mutex<Findings>,
}

/// States that wait to be expanded.
pub(super) struct Chunk {
    states: Box<dyn Pile>,
    /// For each state, its number and its [`Transition::start`].
    places: Vec<(u32, u32)>,
}

impl Waiting for Chunk {
    fn bytes(&self) -> usize {
        self.states.bytes() + size_of_val(&self.places[..])
    }
}

/// A state whose successors are in a worker's batch.
struct Parent {
    /// The state's number, or `None` if the successors are the initial states.
    number: Option<u32>,
    /// The end index of this state's transitions in the batch.
    end: usize,
    /// See [`Findings::marks`].
    marks: [u64; 2],
}

pub(super) struct Worker {
    batch: Successors,
    parents: Vec<Parent>,
    found: Found,
    /// The new states that do not fill a chunk yet.
    open: Chunk,
    /// The counts that this worker has not yet added to the shared `Findings`.
    kinds: FxHashMap<Kind, u64>,
    witnessed: Vec<u64>,
}

impl<'s> Values<'s> {
    pub(super) fn new(
        spec: &'s Spec,
        selection: Selection,
        mode: Mode,
        depth_max: Option<usize>,
    ) -> Self {
        Self { spec, selection, mode, depth_max, states_max: u64::MAX, findings: Mutex::default() }
    }

    pub(super) fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("no thread panics while it holds the ledger")
    }

    fn chunk(&self) -> Chunk {
        Chunk { states: self.spec.model.inner.pile(), places: Vec::new() }
    }

    fn holds(&self, state: &dyn Value, predicate: usize) -> bool {
        self.spec.model.inner.holds(state, predicate)
    }

    fn report(&self, violation: Violation, visit: &Visit<'_, Chunk>) {
        self.findings().violation.get_or_insert(violation);
        visit.stop();
    }

    /// Runs `judge`, which evaluates properties in state `number`. If it panics, reports the panic
    /// and returns the default value.
    fn guarded<T: Default>(
        &self,
        number: u32,
        visit: &Visit<'_, Chunk>,
        judge: impl FnOnce() -> T,
    ) -> T {
        caught(judge).unwrap_or_else(|_| {
            if let Some(property) = self.selection.blame(Culprit::Property) {
                self.report(
                    Violation { property, from: Some(number), action: Some(JUDGING) },
                    visit,
                );
            }
            T::default()
        })
    }

    /// Returns the property that a step violates, if the step panics or breaks a step property.
    fn broken_by(&self, transition: &Transition) -> Option<&'static str> {
        match transition.panics {
            Some(culprit) => self.selection.blame(culprit),
            None if transition.broken == 0 => None,
            None => Some(self.spec.checks.rules[transition.broken.trailing_zeros() as usize]),
        }
    }

    /// Reports the first step of a batch that violates a property. If that step lies beyond the
    /// depth limit, only marks the search as cut.
    fn judge_steps(
        &self,
        parents: &[Parent],
        transitions: &[Transition],
        visit: &Visit<'_, Chunk>,
    ) {
        let Some((at, property)) =
            transitions.iter().enumerate().find_map(|(at, it)| Some((at, self.broken_by(it)?)))
        else {
            return;
        };
        if visit.is_last() {
            return visit.cut();
        }
        let from = parents[parents.partition_point(|it| it.end <= at)].number;
        self.report(Violation { property, from, action: Some(transitions[at].action) }, visit);
    }

    /// Returns whether the search ends because the model's `Hash` would merge nearly all of its states.
    pub(super) fn is_runaway(&self, findings: &Findings) -> bool {
        findings.merges.is_runaway() && !self.selection.distrusted.contains(&Assumption::Hash)
    }

    pub(super) fn is_too_large(&self, findings: &Findings) -> bool {
        u64::from(findings.trails.count()) > self.states_max
    }

    /// Reports a deadlock if a state that is not final has no reliable step. As in TLC, a step that changes nothing counts.
    fn judge_deadlock(
        &self,
        (number, state): (u32, &dyn Value),
        steps: &[Transition],
        visit: &Visit<'_, Chunk>,
    ) {
        let Some(is_final) = self.selection.deadlock else { return };
        if steps.iter().any(|it| it.is_change && it.is_reliable)
            || !self.guarded(number, visit, || !self.holds(state, is_final))
        {
            return;
        }
        if is_stuck(steps) {
            self.report(Violation { property: DEADLOCK, from: Some(number), action: None }, visit);
        } else {
            self.findings().idle += 1;
        }
    }

    fn marks(&self, state: &dyn Value) -> [u64; 2] {
        let mut marks = [0; 2];
        let all = self.selection.liveness.iter().enumerate();
        for (bit, liveness) in all.filter(|it| it.1.demand != Demand::Implements) {
            marks[0] |= u64::from(liveness.from.is_none_or(|it| self.holds(state, it))) << bit;
            marks[1] |= u64::from(self.holds(state, liveness.to)) << bit;
        }
        marks
    }

    /// Looks up the batch in the visited set. Checks the new states, and adds them to the next
    /// level.
    fn settle(&self, worker: &mut Worker, visit: &mut Visit<'_, Chunk>) {
        let Worker { batch, parents, found, open, kinds, witnessed } = worker;
        let (mut origins, mut first) = (Vec::with_capacity(batch.transitions.len()), 0);
        for parent in &*parents {
            for transition in
                &batch.transitions[std::mem::replace(&mut first, parent.end)..parent.end]
            {
                if let Some(to) = transition.to {
                    found.push(to);
                    origins.push((parent.number, transition));
                }
                if parent.number.is_some() && transition.panics.is_none() {
                    *kinds.entry(transition.kind).or_default() +=
                        u64::from(transition.to.is_some());
                    if transition.to.is_none() {
                        *kinds.entry(Kind::OUTSIDE).or_default() += 1;
                    }
                }
            }
        }
        // An edge needs the number of its target. When building a graph, lock first, so that no
        // other thread sees a state as visited before it has a number.
        let has_graph = !self.selection.liveness.is_empty();
        let early = has_graph.then(|| self.findings());
        let fresh = visit.sift(found);
        let mut findings = early.unwrap_or_else(|| self.findings());
        let numbers = findings.trails.count()..;
        for (number, &at) in numbers.clone().zip(&fresh) {
            let (parent, transition) = origins[at];
            findings
                .trails
                .push(Trail { parent: parent.unwrap_or(number), action: transition.action });
            findings.initial += u32::from(parent.is_none());
            if self.mode.by_debug && number < WATCHED {
                let (state, mode) = (batch.states.get(at), Mode { by_debug: false, ..self.mode });
                findings
                    .merges
                    .add(self.spec.model.inner.class(state, transition.start, mode), number);
            }
            findings.numbers.extend(transition.to.filter(|_| has_graph).map(|to| (to, number)));
        }
        if has_graph {
            self.add_edges(&mut findings, parents, &batch.transitions);
        }
        findings.tested |= batch.transitions.iter().fold(0, |bits, it| bits | it.tested);
        drop(findings);
        self.judge_steps(parents, &batch.transitions, visit);
        for (number, &at) in numbers.zip(&fresh) {
            let start = origins[at].1.start;
            let judge = || self.judge(batch.states.get(at), start, witnessed);
            if let Some(property) = self.guarded(number, visit, judge) {
                self.report(Violation { property, from: Some(number), action: None }, visit);
            }
            open.places.push((number, start));
        }
        batch.states.move_to(&fresh, &mut *open.states);
        if open.places.len() >= CHUNK {
            visit.next().put(std::mem::replace(open, self.chunk()));
        }
        batch.transitions.clear();
        parents.clear();
        found.clear();
    }

    fn add_edges(&self, findings: &mut Findings, parents: &[Parent], transitions: &[Transition]) {
        let Findings { graph, numbers, marks, trails, .. } = findings;
        marks.resize(trails.count() as usize, [0; 2]);
        let mut first = 0;
        for parent in parents {
            let transitions = &transitions[std::mem::replace(&mut first, parent.end)..parent.end];
            let Some(from) = parent.number else { continue };
            let edge = |&Transition { action, fairness, is_reliable, to, .. }: &Transition| Edge {
                // A target has no number if it lies beyond the depth limit.
                to: to.and_then(|to| numbers.get(&to).copied()).unwrap_or(OUTSIDE),
                action,
                fairness,
                is_reliable,
            };
            let is_needed = |it: &Edge| it.to != from && (it.is_reliable || self.mode.fairness);
            graph.set(from, transitions.iter().map(edge).filter(is_needed));
            marks[from as usize] = parent.marks;
        }
    }

    /// Counts the witnesses that a new state satisfies, and returns the first invariant that it violates.
    fn judge(
        &self,
        state: &dyn Value,
        start: u32,
        witnessed: &mut Vec<u64>,
    ) -> Option<&'static str> {
        let Selection { witnesses, invariants, is_example, .. } = &self.selection;
        let row = start as usize * witnesses.len();
        witnessed.resize(witnessed.len().max(row + witnesses.len()), 0);
        for (count, witness) in witnessed[row..].iter_mut().zip(witnesses) {
            *count += u64::from(self.holds(state, witness.predicate));
        }
        invariants.iter().find(|it| self.holds(state, it.0) == *is_example).map(|it| it.1)
    }

    /// Checks that these transitions are consistent with a saved search: their targets are in the
    /// visited set, and they contain no violation that the search missed.
    fn agrees(&self, findings: &Findings, out: &Successors, visited: &Visited) -> bool {
        let is_good = |state| self.selection.invariants.iter().all(|it| self.holds(state, it.0));
        let within = out.transitions.iter().filter_map(|it| Some((it.to?, it.broken)));
        within.enumerate().all(|(at, (to, broken))| {
            visited.contains(to)
                && (findings.violation.is_some() || broken == 0 && is_good(out.states.get(at)))
        })
    }

    /// Rebuilds the frontier by replaying the steps that lead to its states. The same build may be
    /// running the model with different parameters, so this also rechecks the initial states, the
    /// replayed paths, and the paths to a sample of visited states.
    fn rebuild(
        &self,
        findings: &Findings,
        wanted: &[Vec<u32>],
        visited: &Visited,
    ) -> Option<Vec<Chunk>> {
        let (model, trails) = (&self.spec.model, findings.trails.all());
        let mut is_needed = vec![false; trails.len()];
        for &number in wanted.iter().flatten() {
            *is_needed.get_mut(number as usize)? = true;
        }
        is_needed.iter_mut().step_by(trails.len() / SAMPLES + 1).for_each(|it| *it = true);
        for (number, trail) in trails.iter().enumerate().rev() {
            is_needed[trail.parent as usize] |= is_needed[number];
        }
        // Keep each state in a `Pile` of its own, so that it can be moved to its chunk later.
        let mut states = FxHashMap::<u32, (Box<dyn Pile>, u32)>::default();
        let mut out = model.buffer();
        for (number, trail) in (0..).zip(&trails).filter(|it| is_needed[it.0 as usize]) {
            match states.get(&trail.parent) {
                Some((pile, start)) => model.expand(pile.get(0), *start, self.mode, &mut out),
                None => model.start(self.mode, &mut out),
            }
            if !self.agrees(findings, &out, visited) {
                return None;
            }
            let mut within = out.transitions.drain(..).filter(|it| it.to.is_some()).enumerate();
            let (at, transition) = within.find(|it| it.1.action == trail.action)?;
            let mut pile = model.inner.pile();
            out.states.move_to(&[at], &mut *pile);
            states.insert(number, (pile, transition.start));
        }
        let fill = |numbers: &Vec<u32>| {
            let mut chunk = self.chunk();
            for &number in numbers {
                let (mut pile, start) = states.remove(&number)?;
                pile.move_to(&[0], &mut *chunk.states);
                chunk.places.push((number, start));
            }
            Some(chunk)
        };
        wanted.iter().map(fill).collect()
    }
}

impl Space for Values<'_> {
    type Worker = Worker;
    type Chunk = Chunk;
    const IS_ORDERED: bool = true;

    fn worker(&self, _: Width) -> Worker {
        Worker {
            batch: self.spec.model.buffer(),
            parents: Vec::new(),
            found: Found::default(),
            open: self.chunk(),
            kinds: FxHashMap::default(),
            witnessed: Vec::new(),
        }
    }

    fn start(&self, worker: &mut Worker, _: &mut Visit<'_, Chunk>) {
        if self.selection.unjudged.is_none() {
            self.spec.model.start(self.mode, &mut worker.batch);
        }
        let end = worker.batch.transitions.len();
        worker.parents.push(Parent { number: None, end, marks: [0; 2] });
    }

    fn expand(&self, worker: &mut Worker, chunk: Chunk, visit: &mut Visit<'_, Chunk>) {
        for (at, &(number, start)) in chunk.places.iter().enumerate() {
            let (state, first) = (chunk.states.get(at), worker.batch.transitions.len());
            self.spec.model.expand(state, start, self.mode, &mut worker.batch);
            let transitions = &worker.batch.transitions;
            self.judge_deadlock((number, state), &transitions[first..], visit);
            let (end, marks) =
                (transitions.len(), self.guarded(number, visit, || self.marks(state)));
            worker.parents.push(Parent { number: Some(number), end, marks });
            if end >= BATCH {
                self.settle(worker, visit);
            }
        }
    }

    fn flush(&self, worker: &mut Worker, visit: &mut Visit<'_, Chunk>) {
        self.settle(worker, visit);
        if !worker.open.places.is_empty() {
            visit.next().put(std::mem::replace(&mut worker.open, self.chunk()));
        }
        let Findings { kinds, witnessed, .. } = &mut *self.findings();
        for (kind, count) in worker.kinds.drain() {
            *kinds.entry(kind).or_default() += count;
        }
        witnessed.resize(witnessed.len().max(worker.witnessed.len()), 0);
        witnessed.iter_mut().zip(worker.witnessed.drain(..)).for_each(|(sum, more)| *sum += more);
    }

    fn depth_max(&self) -> Option<usize> {
        self.depth_max
    }

    fn needs_last_steps(&self) -> bool {
        self.selection.deadlock.is_some() || !self.selection.liveness.is_empty()
    }

    fn is_violated(&self) -> bool {
        let findings = self.findings();
        findings.violation.is_some() || self.is_runaway(&findings) || self.is_too_large(&findings)
    }

    fn bytes(&self) -> usize {
        self.findings().bytes()
    }

    fn save(&self) -> Vec<u8> {
        let journal = self.spec.journal.as_ref().map_or_default(|it| it.write());
        self.findings().save(&journal)
    }

    fn save_chunk(chunk: &Chunk) -> Vec<u8> {
        chunk.places.iter().flat_map(|it| it.0.to_le_bytes()).collect()
    }

    fn restore(
        &self,
        saved: &[u8],
        chunks: Vec<Vec<u8>>,
        visited: &Visited,
    ) -> Result<Vec<Chunk>, Foreign> {
        let properties = [self.spec.all_properties(), vec![NO_PANIC, NO_PROPERTY_PANIC]].concat();
        let (findings, journal) = Findings::load(saved, &properties).ok_or(Foreign::State)?;
        if let Some(it) = &self.spec.journal {
            it.repeat(journal).map_err(Foreign::Journal)?;
        }
        let numbers =
            |bytes: &Vec<u8>| bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
        let wanted: Vec<_> = chunks.iter().map(numbers).collect();
        let chunks = self.rebuild(&findings, &wanted, visited).ok_or(Foreign::State)?;
        *self.findings() = findings;
        Ok(chunks)
    }
}

/// Returns whether none of a state's transitions is a reliable step.
pub(super) fn is_stuck(transitions: &[Transition]) -> bool {
    !transitions.iter().any(|it| it.is_reliable)
}
