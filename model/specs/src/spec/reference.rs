//! Checks a [`Spec`] with stateright's own breadth-first search.

use super::checks::Selection;
use super::erased::{Erased, Mode, PROPERTIES_MAX};
use super::{Ending, Outcome, Settings, Spec, State};
use stateright::{Checker, Expectation, HasDiscoveries, Model, Property};
use std::time::{Duration, Instant};

type Condition = fn(&Reference, &State) -> bool;

// A condition is a function pointer, which cannot capture a number. Each also needs a name of its own.
macro_rules! slots {
    ($($slot:literal)*) => {
        [$((stringify!($slot), |it, state| it.model.inner.holds(state, it.predicates[$slot]))),*]
    };
}

/// Room for every property and a trigger of each.
const SLOTS: [(&str, Condition); 2 * PROPERTIES_MAX] = slots!(
    0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
    32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63
);

/// A model with the invariants and witnesses of one selection.
#[derive(Clone)]
struct Reference {
    model: Erased,
    mode: Mode,
    initial: Vec<State>,
    /// The invariants, and then the witnesses.
    predicates: Vec<usize>,
    invariants: usize,
}

impl Model for Reference {
    type State = State;
    /// Its position, and the state after it.
    type Action = (u32, State);

    fn init_states(&self) -> Vec<State> {
        self.initial.clone()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        self.model.inner.transitions(state, self.mode, &mut |it| {
            actions.extend(it.next.map(|next| (it.action, next)));
        });
    }

    fn next_state(&self, _: &State, action: Self::Action) -> Option<State> {
        Some(action.1)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let property = |(slot, (name, condition))| {
            let expectation =
                if slot < self.invariants { Expectation::Always } else { Expectation::Sometimes };
            Property { expectation, name, condition }
        };
        let slots = SLOTS.into_iter().take(self.predicates.len()).enumerate();
        // Stateright does not expand a state in which no property is left to decide.
        slots.map(property).chain([Property::always("explore", |_, _| true)]).collect()
    }
}

/// The slot of a violated invariant, an initial state, and the actions that lead to the violation.
type Failure = (usize, State, Vec<u32>);

fn shortest_failure(checker: &impl Checker<Reference>) -> Option<Failure> {
    let failure = |slot: usize| {
        let path = checker.discovery(SLOTS[slot].0)?.into_vec();
        let actions = path.iter().filter_map(|(_, action)| Some(action.as_ref()?.0)).collect();
        Some((slot, path[0].0.clone(), actions))
    };
    (0..checker.model().invariants).filter_map(failure).min_by_key(|it: &Failure| it.2.len())
}

/// Stateright's first counterexample need not be a shortest one, so this searches again with a depth limit.
fn shorten(reference: &Reference, mut failure: Failure) -> Failure {
    loop {
        // A path of n actions ends at depth n + 1, and states at the target depth are not judged.
        let builder = reference.clone().checker().target_max_depth(failure.2.len() + 1);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let Some(shorter) = shortest_failure(&checker) else { return failure };
        failure = shorter;
    }
}

impl Spec {
    /// Lets stateright decide the invariants, the `sometimes` properties and the triggers, and count the states. It
    /// reports no coverage, and keeps a time limit only on several threads.
    ///
    /// Stateright cannot decide liveness. If all else holds, the built-in search decides those properties.
    #[must_use]
    pub fn check_with_stateright(
        &self,
        settings: Settings<'_>,
        limit: Option<Duration>,
    ) -> Outcome {
        let (started, selection) = (Instant::now(), Selection::new(self, settings.property));
        let limit = limit.filter(|_| settings.threads > 1);
        let is_late = || limit.is_some_and(|limit| started.elapsed() > limit);
        let mode = Mode { symmetry: settings.symmetry, fairness: false };
        let invariants = selection.invariants.len();
        let witnesses = selection.witnesses.iter().map(|it| it.predicate);
        let predicates: Vec<_> =
            selection.invariants.iter().map(|it| it.0).chain(witnesses).collect();
        let mut outcome = Outcome {
            states: 0,
            transitions: 0,
            depth: 0,
            ending: Ending::Stopped,
            coverage: vec![],
        };
        let mut counts = Vec::new();
        for initial in self.model.inner.initial(mode).chunk_by(|a, b| a.start == b.start) {
            let mut seen = rustc_hash::FxHashSet::default();
            let initial: Vec<_> =
                initial.iter().filter(|it| seen.insert(it.fingerprint)).cloned().collect();
            let (model, predicates) = (self.model.clone(), predicates.clone());
            let reference = Reference { model, mode, initial, predicates, invariants };
            let mut builder = reference.checker().threads(settings.threads.max(1));
            if let Some(limit) = limit {
                builder = builder.timeout(limit.saturating_sub(started.elapsed()));
            }
            let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
            let reference = checker.model();
            outcome.states += checker.unique_state_count();
            outcome.transitions += checker.state_count() - reference.initial.len();
            outcome.depth = outcome.depth.max(checker.max_depth());
            if let Some(failure) = shortest_failure(&checker) {
                let (slot, start, actions) = shorten(reference, failure);
                let property = selection.invariants[slot].1;
                let trace = self.narrate(property, start, &actions);
                return Outcome { ending: Ending::Violated { property, trace }, ..outcome };
            }
            if is_late() {
                return outcome;
            }
            let discoveries = checker.discoveries();
            let slots = SLOTS[invariants..reference.predicates.len()].iter();
            counts.push(slots.map(|it| discoveries.contains_key(it.0).into()).collect());
        }
        let missing = selection.missing(&counts);
        outcome.ending = if !missing.is_empty() {
            Ending::Vacuous { missing }
        } else if selection.liveness.is_empty() {
            Ending::Holds
        } else {
            self.search(settings).run(&mut |_, _| !is_late()).ending
        };
        outcome
    }
}
