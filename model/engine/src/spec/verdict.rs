//! The verdict of a finished search, and the replay of its counterexample without any reduction.

use super::checks::{Demand, Liveness, NO_INITIAL_STATE};
use super::findings::{Findings, Violation};
use super::graph::Fate;
use super::narrate::Path;
use super::space::Values;
use super::typed::Mode;
use super::{Ending, State};
use crate::search::panics::caught;
use rustc_hash::FxHashSet;
use std::collections::VecDeque;

/// The maximum number of states to visit when looking beyond the model's boundary for a way out of
/// a trap.
const BEYOND_MAX: usize = 20_000;

/// The preliminary result of a search, before any counterexample is replayed.
pub(super) enum Finding {
    Violation(Claim),
    /// No property fails. The ending says whether the properties hold, or the check is vacuous or
    /// undecided.
    Other(Ending),
}

/// A counterexample that has not been replayed yet.
pub(super) struct Claim {
    pub(super) property: &'static str,
    /// The index of an initial state, followed by the indexes of the actions.
    positions: Vec<u32>,
    /// For a lasso, the number of steps before its cycle.
    stem: Option<usize>,
}

impl Values<'_> {
    /// Returns the finding of a search that has found a violation or visited every state. `is_cut`
    /// says whether the depth limit excluded any states.
    pub(super) fn finding(&self, findings: &Findings, is_cut: bool) -> Finding {
        if let Some(Violation { property, from, action }) = findings.violation {
            return Finding::Violation(Claim {
                property,
                positions: findings.path(from, action),
                stem: None,
            });
        }
        if self.is_runaway(findings) {
            let why = format!(
                "{}, and there are over ten times as many states if they are told apart; derive `Hash`, or declare \
                 with `trust_hash` that the difference does not matter",
                self.merged_states(findings).unwrap_or_default()
            );
            return Finding::Other(Ending::Undecided { why });
        }
        if self.is_too_large(findings) {
            let why = format!(
                "only a search without the symmetry can confirm it, and that has over {} states; check smaller bounds, \
                 and add `.trust(Assumption::Symmetry)` for these, or search on with `--distrust symmetry`",
                self.states_max
            );
            return Finding::Other(Ending::Undecided { why });
        }
        if findings.initial == 0 {
            let why = self.selection.unjudged.as_deref().unwrap_or(NO_INITIAL_STATE);
            return Finding::Other(Ending::Undecided { why: why.to_owned() });
        }
        let mut missing = self.selection.missing(&findings.witnessed);
        let untested = self.selection.rules.iter().filter(|it| findings.tested >> it.0 & 1 == 0);
        missing.extend(untested.map(|it| it.1));
        let mut doubt = None;
        for (bit, liveness) in self.selection.liveness.iter().enumerate() {
            match self.decide(findings, (bit, liveness), is_cut) {
                Ok(None) => missing.push(liveness.name),
                Ok(Some(true)) => {}
                Ok(Some(false)) => doubt = doubt.or(Some(leaves_bounds(liveness.name, is_cut))),
                Err(claim) => return Finding::Violation(claim),
            }
        }
        // What never happens after a trace may well happen elsewhere.
        if !missing.is_empty() && self.spec.model.prefix.is_empty() {
            return Finding::Other(Ending::Vacuous { missing });
        }
        // A depth limit that is not one of the model's own bounds leaves the property to a deeper
        // search.
        let imposed = self.depth_max.filter(|_| self.depth_max != self.spec.checks.depth_max);
        if let Some(depth) = imposed.filter(|_| is_cut && doubt.is_some()) {
            return Finding::Other(Ending::Cut { depth });
        }
        let tests_symmetry = self.mode.symmetry && !self.selection.is_example;
        let symmetry =
            || tests_symmetry.then(|| self.spec.doubt_symmetry(&self.selection, self.depth_max))?;
        Finding::Other(
            doubt.or_else(symmetry).map_or(Ending::Holds, |why| Ending::Undecided { why }),
        )
    }

    /// Decides a liveness property. Returns `Err` with a counterexample if the property is
    /// violated, and `Ok(None)` if it is vacuous. Otherwise returns whether the explored states
    /// suffice to show that it holds.
    fn decide(
        &self,
        findings: &Findings,
        (bit, liveness): (usize, &Liveness),
        is_cut: bool,
    ) -> Result<Option<bool>, Claim> {
        let Liveness { name: property, demand, to, needs_pending, .. } = *liveness;
        let (graph, initial) = (&findings.graph, findings.initial);
        let is_from = |state: u32| findings.marks[state as usize][0] >> bit & 1 == 1;
        let is_to = |state: u32| findings.marks[state as usize][1] >> bit & 1 == 1;
        let count = if demand == Demand::Eventually { initial } else { findings.trails.count() };
        if needs_pending && !(0..count).any(|it| is_from(it) && !is_to(it)) {
            return Ok(None);
        }
        let fate = match demand {
            Demand::Reachable => {
                let claim = |trap| Claim {
                    property,
                    positions: findings.path(Some(trap), None),
                    stem: None,
                };
                let Some(trap) = graph.trap(&is_from, &is_to).map(claim) else {
                    return Ok(Some(true));
                };
                // The goal may be reachable through a step that leaves the bounds. In that case,
                // report only a trap from which no such step can be reached.
                let is_open = graph.states().any(|it| graph.leaves(it));
                if !is_open || !is_cut && !self.leads_out_to_the_goal(&trap, liveness) {
                    return Err(trap);
                }
                return graph
                    .trap(&is_from, &|it| is_to(it) || graph.leaves(it))
                    .map(claim)
                    .map_or(Ok(Some(false)), Err);
            }
            Demand::Implements => match self.spec.owed(to, findings) {
                owed if owed.is_empty() => return Ok(None),
                owed => owed.fate(graph, initial),
            },
            Demand::LeadsTo | Demand::Eventually | Demand::Stabilizes => {
                graph.fate(initial, demand, &is_from, &is_to)
            }
        };
        match fate {
            Fate::Holds => Ok(Some(true)),
            Fate::Leaves => Ok(Some(false)),
            Fate::Fails(lasso) => {
                let positions =
                    [&[findings.trails.get(lasso.start).action], &lasso.stem[..], &lasso.cycle]
                        .concat();
                Err(Claim { property, positions, stem: Some(lasso.stem.len()) })
            }
        }
    }

    /// Replays a claim without symmetry, and returns the violation if it occurs.
    pub(super) fn replay(&self, claim: &Claim) -> Option<Ending> {
        let Claim { property, ref positions, stem } = *claim;
        let mode = Mode { by_debug: self.mode.by_debug, rules: self.mode.rules, ..Mode::FULL };
        let path = self.spec.follow(positions, mode)?;
        let (transition, last) = &path[path.len() - 1];
        let goal = self.selection.liveness.iter().find(|it| it.name == property);
        let occurs = match (stem, goal) {
            (Some(stem), _) => self.spec.refutes(&path, property, stem, mode).is_some(),
            (None, Some(goal)) => self.is_trap(&path, goal),
            _ if self.selection.is_example => {
                self.selection.invariants.iter().all(|it| self.spec.model.holds(last, it.0))
            }
            _ => self.spec.violated_by(transition, last).contains(&property),
        };
        let mut trace = occurs.then(|| self.spec.narrate(property, &path))?;
        if let Some(stem) = stem {
            trace.close_lasso(stem);
        }
        Some(Ending::Violated { property, trace })
    }

    /// Returns whether the goal applies to the last state of a path, and cannot be reached from
    /// there by reliable steps.
    fn is_trap(&self, path: &Path, goal: &Liveness) -> bool {
        let (model, last) = (&self.spec.model, &path[path.len() - 1].1);
        if goal.from.is_some_and(|it| !model.holds(last, it)) || model.holds(last, goal.to) {
            return false;
        }
        // Without symmetry, the search has already explored the unreduced graph.
        let mode = Mode { by_debug: self.mode.by_debug, ..Mode::PLAIN };
        !self.mode.symmetry || self.reaches(last, goal, mode, usize::MAX) == Some(false)
    }

    /// Returns whether a limited search beyond the model's boundary finds a path from a trap to its
    /// goal.
    fn leads_out_to_the_goal(&self, trap: &Claim, goal: &Liveness) -> bool {
        let Some((_, last)) =
            self.spec.follow(&trap.positions, Mode::PLAIN).and_then(|mut it| it.pop())
        else {
            return false;
        };
        let mode = Mode { is_unbounded: true, by_debug: self.mode.by_debug, ..Mode::PLAIN };
        self.reaches(&last, goal, mode, BEYOND_MAX) == Some(true)
    }

    /// Returns whether reliable steps lead from a state to the goal, or `None` if that is still
    /// unknown after `states_max` states.
    fn reaches(
        &self,
        from: &State,
        goal: &Liveness,
        mode: Mode,
        states_max: usize,
    ) -> Option<bool> {
        let (mut open, mut seen) =
            (VecDeque::from([from.clone()]), FxHashSet::from_iter([from.fingerprint]));
        while let Some(state) = open.pop_front() {
            if caught(|| self.spec.model.holds(&state, goal.to)).unwrap_or(false) {
                return Some(true);
            }
            if seen.len() > states_max {
                return None;
            }
            let successors =
                self.spec.model.successors(&state, mode).into_iter().filter(|it| it.0.is_reliable);
            open.extend(successors.map(|it| it.1).filter(|it| seen.insert(it.fingerprint)));
        }
        Some(false)
    }
}

fn leaves_bounds(property: &str, is_cut: bool) -> String {
    if is_cut {
        return format!("a run reaches the depth limit before {property} is decided");
    }
    format!(
        "a run leaves the model's boundary before {property} is decided; for liveness, bound the actions \
         instead of using `within_boundary`"
    )
}
