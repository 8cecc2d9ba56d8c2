//! Replays a recorded trace in the current model, and checks the properties on the result.

use super::checks::{DEADLOCK, Demand};
use super::graph::{Edge, Fate, Graph, OUTSIDE};
use super::narrate::Path;
use super::owed::Owed;
use super::space::is_stuck;
use super::typed::{Culprit, Mode, Transition};
use super::{Spec, State};
use crate::search::panics::{EVALUATING_PROPERTIES, caught};
use ringleader_trace::{Step, Trace};
use stateright::Expectation;

/// The index of an impossible step, and the steps that were possible at that point.
type Impossible = (usize, Vec<Step>);

/// The result of replaying a trace.
pub(crate) struct Rerun {
    /// A description of the initial state, in a few lines.
    pub(crate) initial: Vec<String>,
    /// The replayed steps, with their descriptions recomputed.
    pub(crate) trace: Trace,
    pub(crate) violated: Vec<&'static str>,
    /// The path up to any panic, as for `Spec::follow`.
    pub(crate) positions: Vec<u32>,
    /// Whether the trace's property is a `sometimes` property that the last state satisfies.
    pub(crate) is_example: bool,
}

impl Rerun {
    /// Returns whether the replay reproduces the violation or example that the trace recorded.
    fn is_confirmed(&self) -> bool {
        self.is_example || self.violated.contains(&&*self.trace.property)
    }
}

impl Spec {
    /// Returns whether `trace` is a [lasso](Trace::lasso) of this model that closes, is fair, and
    /// violates its property.
    #[must_use]
    pub fn is_refuted_by(&self, trace: &Trace) -> bool {
        self.is_liveness(&trace.property) && self.rerun(trace).is_ok_and(|it| it.is_confirmed())
    }

    /// Replays a trace from every initial state that allows it, and prefers a path that violates
    /// the trace's property. States are first compared by hash. If that does not reproduce the
    /// violation, the replay is repeated with states also compared by their `Debug` output.
    pub(crate) fn rerun(&self, trace: &Trace) -> Result<Rerun, Impossible> {
        let by_hash = self.rerun_in(trace, Mode::FULL);
        if by_hash.as_ref().is_ok_and(Rerun::is_confirmed) {
            return by_hash;
        }
        self.rerun_in(trace, Mode { by_debug: true, ..Mode::FULL })
    }

    fn rerun_in(&self, trace: &Trace, mode: Mode) -> Result<Rerun, Impossible> {
        let stem = trace.lasso().map(|it| it.0.len());
        let judge = |path: Path| {
            let (transition, state) = &path[path.len() - 1];
            let mut violated = self.violated_by(transition, state);
            violated.extend(stem.and_then(|stem| self.refutes(&path, &trace.property, stem, mode)));
            violated.sort_unstable();
            violated.dedup();
            let mut situations = self.model.named(&Expectation::Sometimes);
            let is_example =
                situations.any(|it| it.1 == trace.property && self.model.holds(state, it.0));
            let is_confirmed = is_example || violated.contains(&&*trace.property);
            ((!is_confirmed, violated.is_empty()), path, violated, is_example)
        };
        let best = self.paths(trace, mode)?.into_iter().map(judge).min_by_key(|it| it.0);
        let (_, path, violated, is_example) = best.ok_or((0, Vec::new()))?;
        let mut steps = self.narrate(&trace.property, &path).steps;
        steps.extend(trace.lasso().and(trace.steps.last()).cloned());
        let trace = Trace { steps, nodes: self.nodes, ..trace.clone() };
        let positions =
            path.iter().filter(|it| it.0.panics.is_none()).map(|it| it.0.action).collect();
        Ok(Rerun { positions, initial: self.describe(&path[0].1), trace, violated, is_example })
    }

    /// Converts a path, given as for `follow`, into positions among the states that the explorer offers.
    pub(crate) fn places(&self, positions: &[u32]) -> Vec<usize> {
        let mut offered = self.model.initial(Mode::PLAIN);
        let place = |action: &u32| {
            let at = offered.iter().position(|it| it.0.action == *action)?;
            offered = self.model.successors(&offered[at].1, Mode::PLAIN);
            Some(at)
        };
        positions.iter().map_while(place).collect()
    }

    /// Returns the properties violated by `state` or by the step that led to it. Omits any property
    /// that panics.
    pub(super) fn violated_by(&self, transition: &Transition, state: &State) -> Vec<&'static str> {
        let fails = |predicate| caught(|| !self.model.holds(state, predicate)).unwrap_or(false);
        let invariants = self.model.named(&Expectation::Always);
        let mut violated: Vec<_> = invariants.filter(|it| fails(it.0)).map(|it| it.1).collect();
        let rules = self.checks.rules.iter().enumerate();
        violated.extend(rules.filter(|it| transition.broken >> it.0 & 1 == 1).map(|it| *it.1));
        let is_deadlock = self.checks.deadlock.is_some_and(|is_final| {
            fails(is_final) && is_stuck(&self.model.transitions(state, Mode::FULL).transitions)
        });
        violated.extend(is_deadlock.then_some(DEADLOCK));
        violated.extend(transition.panics.map(Culprit::property));
        violated
    }

    /// Returns the paths that match a trace's steps. If several paths from the same initial state
    /// reach the same state, only one is kept.
    fn paths(&self, trace: &Trace, mode: Mode) -> Result<Vec<Path>, Impossible> {
        let (stem, cycle) = trace.lasso().unwrap_or((&trace.steps, &[]));
        // Earlier releases recorded the traces of an `ActorModel` in one column, under their plain names.
        let is_plain = trace.nodes == 1 && self.nodes > 1;
        let mut paths: Vec<Path> =
            self.model.initial(mode).into_iter().map(|it| vec![it]).collect();
        for (at, wanted) in stem.iter().chain(cycle).enumerate() {
            let (mut longer, mut possible) = (Vec::<Path>::new(), Vec::new());
            for mut path in paths {
                let (first, state) = (path[0].1.clone(), path[at].1.clone());
                let mut offered = self.model.successors(&state, mode);
                if wanted.what == EVALUATING_PROPERTIES {
                    offered.extend(self.judging(&state));
                }
                let names = self.model.steps(&state, &offered, is_plain);
                let (fitting, others): (Vec<_>, Vec<_>) =
                    offered.into_iter().zip(names).partition(|(_, it)| {
                        (it.node, it.from, &it.what) == (wanted.node, wanted.from, &wanted.what)
                    });
                possible.extend(others.into_iter().map(|it| it.1));
                for (left, ((transition, next), _)) in fitting.into_iter().rev().enumerate().rev() {
                    let is_known = |it: &Path| {
                        let (known, last) = &it[at + 1];
                        (&it[0].1, known.broken, known.panics, last)
                            == (&first, transition.broken, transition.panics, &next)
                    };
                    if !longer.iter().any(is_known) {
                        // Move the path into its last extension instead of cloning it, so that a
                        // long trace is not copied at each step.
                        let mut way =
                            if left == 0 { std::mem::take(&mut path) } else { path.clone() };
                        way.push((transition, next));
                        longer.push(way);
                    }
                }
            }
            if longer.is_empty() {
                return Err((at, possible));
            }
            paths = longer;
        }
        Ok(paths)
    }

    /// Returns `property` if it is a liveness property and the path is a fair lasso that violates
    /// it. The cycle begins after `stem` steps.
    pub(super) fn refutes(
        &self,
        path: &Path,
        property: &str,
        stem: usize,
        mode: Mode,
    ) -> Option<&'static str> {
        let liveness = self.checks.liveness.iter().find(|it| it.name == property);
        let liveness = liveness.filter(|it| it.demand != Demand::Reachable)?;
        let graph = self.unroll(path, stem, mode)?;
        let fate = if liveness.demand == Demand::Implements {
            let mut owed = Owed::default();
            for (number, (_, state)) in graph.states().zip(path) {
                let next =
                    path.get(number as usize + 1).map(|(it, next)| (it.action, next.clone()));
                self.note_owed((&mut owed, liveness.to), (&graph, number, state), next.as_slice());
            }
            owed.fate(&graph, 1)
        } else {
            let holds = |at: u32, predicate| self.model.holds(&path[at as usize].1, predicate);
            let is_from = |at| liveness.from.is_none_or(|it| holds(at, it));
            graph.fate(1, liveness.demand, &is_from, &|at| holds(at, liveness.to))
        };
        matches!(fate, Fate::Fails(_)).then_some(liveness.name)
    }

    /// Builds a graph with one node for each position in a lasso. Every step that the lasso does
    /// not take leads to `OUTSIDE`. Returns `None` if the cycle does not close.
    fn unroll(&self, path: &Path, stem: usize, mode: Mode) -> Option<Graph> {
        let count = (path.len() - 1).max(stem + 1);
        if path[path.len() - 1].1 != path[stem].1 {
            return None;
        }
        let mut graph = Graph::default();
        for (at, (_, state)) in path[..count].iter().enumerate() {
            let next = u32::try_from(if at + 1 < count { at + 1 } else { stem }).ok()?;
            let taken = path.get(at + 1).map(|it| it.0.action);
            let edge = |&Transition { action, fairness, .. }: &Transition| {
                let to = if taken == Some(action) { next } else { OUTSIDE };
                Edge { to, action, fairness, is_reliable: true }
            };
            let transitions = self.model.transitions(state, mode).transitions;
            graph.set(
                u32::try_from(at).ok()?,
                transitions.iter().filter(|it| it.is_change).map(edge),
            );
        }
        Some(graph)
    }
}
