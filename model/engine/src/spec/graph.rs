//! The explored graph, and the two liveness checks on it: the search for a trap, and for a fair cycle.
//!
//! A goal is *pending* in a state if the run is required to reach the goal and has not yet done so.
//! A run that avoids the goal forever eventually stays within one strongly connected component of
//! the pending states. The fairest such run takes every edge of the component.
//!
//! If even that run neglects a weakly fair class, then every run in the component does. If it
//! neglects a strongly fair class, a fair run must avoid the states that enable the class, so the
//! search removes those states and decomposes the rest again.
//!
//! Source: Emerson and Lei, "Modalities for model checking" (1987).

use super::checks::Demand;
use super::fairness::Fairness;
use crate::search::escapes;
use rustc_hash::{FxHashMap, FxHashSet};
use std::collections::VecDeque;
use std::ops::Range;

/// The target of an edge that leaves the model's boundary. Such an edge enables its fairness class,
/// but cannot be part of a cycle.
pub(super) const OUTSIDE: u32 = u32::MAX;

/// `UNSEEN` and `DONE` are special marks of [`Graph::components`]. Any other mark is a position on
/// the algorithm's stack.
const UNSEEN: usize = usize::MAX - 1;
const DONE: usize = usize::MAX;

/// A step that changes the state.
#[derive(Clone, Copy)]
pub(super) struct Edge {
    pub(super) to: u32,
    pub(super) action: u32,
    pub(super) fairness: Fairness,
    pub(super) is_reliable: bool,
}

#[derive(Clone, Default)]
pub(super) struct Graph {
    /// The range in `edges` that holds each state's outgoing edges.
    pub(super) spans: Vec<Range<usize>>,
    pub(super) edges: Vec<Edge>,
}

/// A run that takes `stem` and then repeats `cycle` forever, or stops if `cycle` is empty. Each
/// step is an action index.
pub(super) struct Lasso {
    pub(super) start: u32,
    pub(super) stem: Vec<u32>,
    pub(super) cycle: Vec<u32>,
}

/// The result of checking a goal on all fair runs.
pub(super) enum Fate {
    Holds,
    Fails(Lasso),
    /// No run within the boundary fails, but some leave the boundary while the goal is pending.
    Leaves,
}

type Set<'a> = &'a dyn Fn(u32) -> bool;

impl Graph {
    /// Sets the outgoing edges of a state. States may be set in any order, because several threads
    /// expand them.
    pub(super) fn set(&mut self, state: u32, edges: impl IntoIterator<Item = Edge>) {
        let (state, first) = (state as usize, self.edges.len());
        self.edges.extend(edges);
        self.spans.resize(self.spans.len().max(state + 1), 0..0);
        self.spans[state] = first..self.edges.len();
    }

    pub(super) fn states(&self) -> impl Iterator<Item = u32> {
        (0..).take(self.spans.len())
    }

    fn from(&self, state: u32) -> &[Edge] {
        &self.edges[self.spans[state as usize].clone()]
    }

    fn enables(&self, state: u32, class: Fairness) -> bool {
        self.from(state).iter().any(|edge| edge.fairness == class)
    }

    /// Returns whether a reliable step leads from `state` to a state that was not explored.
    pub(super) fn leaves(&self, state: u32) -> bool {
        self.from(state).iter().any(|it| it.is_reliable && it.to == OUTSIDE)
    }

    /// Returns the first state in `is_judged` from which the goal cannot be reached by reliable
    /// steps.
    pub(super) fn trap(&self, is_judged: Set<'_>, is_goal: Set<'_>) -> Option<u32> {
        let reversed = |from| {
            let usable = self.from(from).iter().filter(|it| it.is_reliable && it.to != OUTSIDE);
            usable.map(move |edge| (edge.to, from))
        };
        let edges = self.states().flat_map(reversed).collect();
        let escapes = escapes(edges, self.states().map(is_goal).collect());
        self.states().find(|&it| is_judged(it) && !escapes[it as usize])
    }

    /// Decides whether `demand` holds on all fair runs. The states numbered below `initial` are the
    /// initial states.
    pub(super) fn fate(
        &self,
        initial: u32,
        demand: Demand,
        is_from: Set<'_>,
        is_to: Set<'_>,
    ) -> Fate {
        match demand {
            Demand::Reachable | Demand::Implements => unreachable!("another search decides it"),
            Demand::LeadsTo => self.lasso(initial, (is_from, is_to), &|_| true, self),
            Demand::Eventually => self.lasso(initial, (&|it| it < initial, is_to), &|_| true, self),
            Demand::Stabilizes => {
                self.lasso(initial, (&|_| true, &|_| false), &|it| !is_to(it), self)
            }
        }
    }

    /// Looks for a fair run that visits a state in `begins`, never reaches the goal from then on,
    /// and visits states in `recurs` infinitely often. The run's stem is as short as possible. Its
    /// cycle is taken from `cycles`, which is either this graph or a copy in which some edges have
    /// been redirected to `OUTSIDE`.
    pub(super) fn lasso(
        &self,
        initial: u32,
        (begins, is_goal): (Set<'_>, Set<'_>),
        recurs: Set<'_>,
        cycles: &Self,
    ) -> Fate {
        // The search runs on pairs of a state and whether the goal is pending there.
        let pair = |state, was_pending| (state, (was_pending || begins(state)) && !is_goal(state));
        let slot = |(state, is_pending): (u32, bool)| 2 * state as usize + usize::from(is_pending);
        let mut parents = vec![None; 2 * self.spans.len()];
        let mut open: VecDeque<_> = (0..initial).map(|it| pair(it, false)).collect();
        for &start in &open {
            parents[slot(start)] = Some((start, 0));
        }
        let mut pending = Vec::new();
        while let Some(at @ (state, is_pending)) = open.pop_front() {
            pending.extend(is_pending.then_some(state));
            for edge in self.from(state).iter().filter(|it| it.to != OUTSIDE) {
                let next = pair(edge.to, is_pending);
                if parents[slot(next)].is_none() {
                    parents[slot(next)] = Some((at, edge.action));
                    open.push_back(next);
                }
            }
        }
        let fair = cycles.fair_components(&pending);
        let Some(&entry) = pending.iter().find(|&&it| fair.contains_key(&it) && recurs(it)) else {
            let leaves = pending.iter().flat_map(|&it| self.from(it)).any(|it| it.to == OUTSIDE);
            return if leaves { Fate::Leaves } else { Fate::Holds };
        };
        let (mut at, mut stem) = ((entry, true), Vec::new());
        while let Some((parent, action)) = parents[slot(at)].filter(|it| it.0 != at) {
            stem.push(action);
            at = parent;
        }
        stem.reverse();
        let cycle = cycles.cycle(entry, &|it| fair.get(&it) == fair.get(&entry));
        Fate::Fails(Lasso { start: at.0, stem, cycle })
    }

    /// Finds the states that a fair run can visit infinitely often while staying within `states`,
    /// and maps each to an id of its component.
    fn fair_components(&self, states: &[u32]) -> FxHashMap<u32, u32> {
        let (mut marks, mut fair) = (vec![DONE; self.spans.len()], FxHashMap::default());
        let mut open = self.components(states, &mut marks);
        while let Some(mut component) = open.pop() {
            component.sort_unstable();
            let edges = component.iter().flat_map(|&it| self.from(it));
            let inner = edges.filter(|edge| component.binary_search(&edge.to).is_ok());
            let taken = inner.map(|edge| edge.fairness).collect();
            let neglected: FxHashSet<_> = self.neglected(&component, &taken).collect();
            if neglected.is_empty() {
                fair.extend(component.iter().map(|&it| (it, component[0])));
            } else {
                // Remove the states that enable a neglected class. A neglected weak class is
                // enabled in every state, so in that case no state remains.
                let is_exempt = |edge: &Edge| !neglected.contains(&edge.fairness);
                component.retain(|&it| self.from(it).iter().all(is_exempt));
                open.extend(self.components(&component, &mut marks));
            }
        }
        fair
    }

    /// Returns the classes that make a run unfair if it cycles forever through `states` and takes
    /// only the classes in `taken`.
    fn neglected(
        &self,
        states: &[u32],
        taken: &FxHashSet<Fairness>,
    ) -> impl Iterator<Item = Fairness> {
        let classes = |&state: &u32| self.from(state).iter().map(|edge| edge.fairness);
        let is_owed = |class: &Fairness| *class != Fairness::NONE && !taken.contains(class);
        let persists = |class: &Fairness| states.iter().all(|&it| self.enables(it, *class));
        let weak = classes(&states[0]).filter(is_owed).filter(persists);
        weak.chain(states.iter().flat_map(classes).filter(|it| it.is_strong()).filter(is_owed))
    }

    /// Returns the strongly connected components among `states`, using Gabow's path-based
    /// algorithm. Every mark is [`DONE`] before and after the call.
    fn components(&self, states: &[u32], marks: &mut [usize]) -> Vec<Vec<u32>> {
        for &state in states {
            marks[state as usize] = UNSEEN;
        }
        let (mut found, mut stack, mut roots, mut calls) = (vec![], vec![], vec![], vec![]);
        for &first in states {
            calls.extend((marks[first as usize] == UNSEEN).then_some((first, 0)));
            while let Some((state, next)) = calls.pop() {
                if next == 0 {
                    marks[state as usize] = stack.len();
                    roots.push(stack.len());
                    stack.push(state);
                }
                if let Some(edge) = self.from(state).get(next) {
                    calls.push((state, next + 1));
                    match marks.get(edge.to as usize).copied().unwrap_or(DONE) {
                        UNSEEN => calls.push((edge.to, 0)),
                        DONE => {}
                        position => roots.truncate(roots.partition_point(|&it| it <= position)),
                    }
                } else if let Some(root) = roots.pop_if(|it| *it == marks[state as usize]) {
                    let component = stack.split_off(root);
                    for &member in &component {
                        marks[member as usize] = DONE;
                    }
                    found.push(component);
                }
            }
        }
        found
    }

    /// Builds a fair cycle through `entry` in a fair component, by extending a path to satisfy one
    /// neglected class after another.
    fn cycle(&self, entry: u32, component: Set<'_>) -> Vec<u32> {
        let (mut states, mut taken, mut actions) = (vec![entry], FxHashSet::default(), Vec::new());
        loop {
            let at = states[states.len() - 1];
            let neglected = self.neglected(&states, &taken).next();
            let path = match neglected {
                Some(class) => self.path(at, component, &|edge| {
                    edge.fairness == class || !class.is_strong() && !self.enables(edge.to, class)
                }),
                None if at == entry => return actions,
                None => self.path(at, component, &|edge| edge.to == entry),
            };
            states.extend(path.iter().map(|edge| edge.to));
            taken.extend(path.iter().map(|edge| edge.fairness));
            actions.extend(path.iter().map(|edge| edge.action));
        }
    }

    /// Returns a shortest path within a component whose last edge satisfies `wanted`.
    fn path(&self, from: u32, component: Set<'_>, wanted: &dyn Fn(&Edge) -> bool) -> Vec<Edge> {
        let (mut parents, mut open) = (FxHashMap::default(), VecDeque::from([from]));
        loop {
            let mut state = open.pop_front().expect("a fair component has such an edge");
            for &edge in self.from(state).iter().filter(|it| component(it.to)) {
                if wanted(&edge) {
                    let mut path = vec![edge];
                    while let Some(&(parent, edge)) = parents.get(&state) {
                        path.push(edge);
                        state = parent;
                    }
                    path.reverse();
                    return path;
                }
                if edge.to != from && !parents.contains_key(&edge.to) {
                    parents.insert(edge.to, (state, edge));
                    open.push_back(edge.to);
                }
            }
        }
    }
}
