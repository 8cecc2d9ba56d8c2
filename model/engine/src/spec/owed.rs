//! Decides whether every fair run of a model maps to a fair run of the model that it refines.
//!
//! A run is unfair to a fairness class of the abstract model if, from some point on, it takes no
//! step that maps to the class, although the class stays enabled (weak fairness) or is enabled
//! infinitely often (strong fairness). For each class, the search therefore removes the edges that
//! take the class, and looks for a fair cycle among the remaining edges.

use super::fairness::Fairness;
use super::findings::Findings;
use super::graph::{Fate, Graph, OUTSIDE};
use super::trails::Trail;
use super::typed::Mode;
use super::{Spec, State};
use std::collections::{BTreeMap, BTreeSet};

/// The states and edges of the graph that involve one fairness class of the abstract model.
#[derive(Default)]
struct Class {
    /// The states that map to an abstract state in which the class is enabled.
    enabled: BTreeSet<u32>,
    /// The indexes of the edges that map to an abstract step of the class.
    taken: Vec<usize>,
}

/// The fairness classes of the abstract model, to each of which a run must be fair.
#[derive(Default)]
pub(super) struct Owed(BTreeMap<u64, Class>);

impl Owed {
    /// Returns whether no state enables any class, so that the abstract model's fairness requires
    /// nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Decides whether every fair run is also fair to every abstract class. The states numbered
    /// below `initial` are the initial states.
    pub(super) fn fate(&self, graph: &Graph, initial: u32) -> Fate {
        let mut fate = Fate::Holds;
        for (&class, Class { enabled, taken }) in &self.0 {
            let mut cycles = graph.clone();
            for &edge in taken {
                cycles.edges[edge].to = OUTSIDE;
            }
            let is_strong = Fairness(class).is_strong();
            let is_relieved = |state| !is_strong && !enabled.contains(&state);
            match graph.lasso(
                initial,
                (&|_| true, &is_relieved),
                &|it| enabled.contains(&it),
                &cycles,
            ) {
                Fate::Holds => {}
                Fate::Leaves => fate = Fate::Leaves,
                fails @ Fate::Fails(_) => return fails,
            }
        }
        fate
    }
}

impl Spec {
    /// Records the classes that a state enables, and those that its edges to `successors` take.
    pub(super) fn note_owed(
        &self,
        (owed, rule): (&mut Owed, usize),
        (graph, number, state): (&Graph, u32, &State),
        successors: &[(u32, State)],
    ) {
        let mut each = |next: Option<&State>, note: &dyn Fn(&mut Class)| {
            self.model.inner.abstract_steps(
                rule,
                &*state.value,
                next.map(|it| &*it.value),
                &mut |class, _| {
                    if class != Fairness::NONE {
                        note(owed.0.entry(class.0).or_default());
                    }
                },
            );
        };
        each(None, &|class| _ = class.enabled.insert(number));
        for edge in graph.spans[number as usize].clone() {
            if let Some((_, next)) = successors.iter().find(|it| it.0 == graph.edges[edge].action) {
                each(Some(next), &|class| class.taken.push(edge));
            }
        }
    }

    /// Finds the abstract classes in the graph of a finished search. The search stores no states,
    /// so each state is recomputed from its parent, which has a lower number.
    pub(super) fn owed(&self, rule: usize, findings: &Findings) -> Owed {
        let (graph, mut owed) = (&findings.graph, Owed::default());
        let initial = self.model.initial(Mode::PLAIN);
        let start =
            |number| (number, initial[findings.trails.get(number).action as usize].1.clone());
        let mut waiting: BTreeMap<u32, State> = (0..findings.initial).map(start).collect();
        while let Some((number, state)) = waiting.pop_first() {
            let successors = self.model.successors(&state, Mode::PLAIN).into_iter();
            let successors: Vec<_> = successors.map(|(it, next)| (it.action, next)).collect();
            self.note_owed((&mut owed, rule), (graph, number, &state), &successors);
            for edge in graph.edges[graph.spans[number as usize].clone()]
                .iter()
                .filter(|it| it.to != OUTSIDE)
            {
                if edge.to > number
                    && findings.trails.get(edge.to)
                        == (Trail { parent: number, action: edge.action })
                {
                    let next = successors.iter().find(|it| it.0 == edge.action);
                    waiting.extend(next.map(|it| (edge.to, it.1.clone())));
                }
            }
        }
        owed
    }

    /// Names the fair actions of the abstract model that are possible in a state.
    pub(super) fn describe_owed(&self, rule: usize, state: &State) -> Option<String> {
        let mut names = Vec::new();
        self.model.inner.abstract_steps(rule, &*state.value, None, &mut |class, action| {
            names.extend((class != Fairness::NONE).then(|| format!("{action:?}")));
        });
        (!names.is_empty()).then(|| format!("abstractly, still due: {}", names.join(", ")))
    }
}
