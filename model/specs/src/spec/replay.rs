//! Checks that a recorded lasso is a counterexample to a liveness property of today's model.

use super::checks::{Demand, Liveness};
use super::erased::Mode;
use super::graph::{Edge, Graph, OUTSIDE};
use super::{Spec, State};
use ringleader_trace::{Step, Trace};

const MODE: Mode = Mode { symmetry: false, fairness: true };

impl Spec {
    /// Whether `trace` is a [lasso](Trace::lasso) of this model that closes, is fair, and violates its property.
    #[must_use]
    pub fn is_refuted_by(&self, trace: &Trace) -> bool {
        let liveness = self.checks.liveness.iter().find(|it| it.name == trace.property);
        let liveness = liveness.filter(|it| it.demand != Demand::Reachable);
        let Some((&Liveness { demand, from, to, .. }, (stem, cycle))) = liveness.zip(trace.lasso())
        else {
            return false;
        };
        self.model.inner.initial(MODE).into_iter().any(|start| {
            let Some((states, graph)) = self.unroll(start, stem, cycle) else { return false };
            let holds =
                |at: u32, predicate| self.model.inner.holds(&states[at as usize], predicate);
            let begins =
                |at| from.is_none_or(|it| holds(at, it)) && (demand == Demand::LeadsTo || at == 0);
            graph.lasso(1, &begins, &|at| holds(at, to)).is_some()
        })
    }

    /// The states of a lasso by position, and a graph in which every other step leads outside.
    fn unroll(&self, start: State, stem: &[Step], cycle: &[Step]) -> Option<(Vec<State>, Graph)> {
        let (mut states, mut taken) = (vec![start], Vec::new());
        for (at, wanted) in stem.iter().chain(cycle).enumerate() {
            let mut actions = self.model.inner.actions(&states[at], MODE, &|_| true).into_iter();
            let (number, action) = actions.find(|(_, it)| {
                (it.step.node, it.step.from, &it.step.what)
                    == (wanted.node, wanted.from, &wanted.what)
            })?;
            taken.push(number);
            states.push(action.next);
        }
        if !cycle.is_empty() && states.pop()? != states[stem.len()] {
            return None;
        }
        let mut graph = Graph::default();
        for (at, state) in states.iter().enumerate() {
            let next =
                u32::try_from(if at + 1 < states.len() { at + 1 } else { stem.len() }).ok()?;
            let mut edges = Vec::new();
            self.model.inner.transitions(state, MODE, &mut |it| {
                let to = if taken.get(at) == Some(&it.action) { next } else { OUTSIDE };
                let edge = Edge { to, action: it.action, fairness: it.fairness, is_reliable: true };
                edges.extend((it.next.as_ref() != Some(state)).then_some(edge));
            });
            graph.push(edges);
        }
        Some((states, graph))
    }
}
