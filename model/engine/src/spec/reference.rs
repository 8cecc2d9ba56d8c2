//! Checks a [`Spec`] with stateright's own breadth-first search.

use super::checks::{NO_INITIAL_STATE, Selection};
use super::erased::{Erased, Slots, slots};
use super::typed::Mode;
use super::{Ending, Outcome, Spec, State};
use crate::search::options::Options;
use crate::search::panics::caught;
use stateright::{Checker, Expectation, HasDiscoveries, Model, Property};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

const SLOTS: Slots<Reference> = slots!(|it, state, slot| it.holds(state, slot));

/// A model with the invariants and witnesses of one selection.
#[derive(Clone)]
struct Reference {
    model: Erased,
    mode: Mode,
    initial: Vec<State>,
    /// The invariants, and then the witnesses.
    predicates: Vec<usize>,
    invariants: usize,
    /// Whether a step or a property has panicked. Stateright cannot produce a trace to a panic.
    has_panicked: Arc<AtomicBool>,
}

impl Reference {
    fn holds(&self, state: &State, slot: usize) -> bool {
        caught(|| self.model.holds(state, self.predicates[slot])).unwrap_or_else(|_| {
            self.has_panicked.store(true, Ordering::Relaxed);
            false
        })
    }
}

impl Model for Reference {
    type State = State;
    /// The action's index, and the state that it leads to.
    type Action = (u32, State);

    fn init_states(&self) -> Vec<State> {
        self.initial.clone()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let successors = self.model.successors(state, self.mode);
        if successors.last().is_some_and(|it| it.0.panics.is_some()) {
            self.has_panicked.store(true, Ordering::Relaxed);
        }
        actions.extend(successors.into_iter().map(|(it, next)| (it.action, next)));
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
        // Add a property that always holds, because stateright stops expanding states once no
        // property is left to decide.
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

/// Returns a shortest counterexample. Stateright's first one may not be shortest, so this repeats
/// the search with a depth limit until it finds none shorter.
fn shorten(reference: &Reference, mut failure: Failure) -> Failure {
    loop {
        // A path of n actions ends at depth n + 1, and stateright does not check states at the
        // target depth.
        let builder = reference.clone().checker().target_max_depth(failure.2.len() + 1);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        let Some(shorter) = shortest_failure(&checker) else { return failure };
        failure = shorter;
    }
}

impl Spec {
    /// Uses stateright to decide the invariants, the `sometimes` properties and the triggers, and
    /// to count the states. This check reports no coverage, and enforces a time limit only when it
    /// runs on several threads.
    ///
    /// Stateright cannot decide liveness, deadlock or step properties. If everything else holds,
    /// the built-in search decides those. The built-in search also takes over if the model panics,
    /// or has a depth limit.
    #[must_use]
    pub(crate) fn check_with_stateright(&self, options: &Options<'_>) -> Outcome {
        let (started, selection) = (Instant::now(), Selection::new(self, options));
        let limit = options.time_limit_of_stateright();
        let is_late = || limit.is_some_and(|limit| started.elapsed() > limit);
        let mut own = self.search(options);
        let has_depth_limit = options.depth_max.or(self.checks.depth_max).is_some();
        if has_depth_limit {
            return own.run(&mut |_, _| !is_late());
        }
        let has_panicked = Arc::new(AtomicBool::new(false));
        let Mode { symmetry, by_debug, .. } = selection.mode(self, options);
        let mode = Mode { symmetry, by_debug, ..Mode::PLAIN };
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
            notes: vec![],
        };
        let initial: Vec<_> = self.model.initial(mode).into_iter().map(|it| it.1).collect();
        let unjudged =
            selection.unjudged.as_deref().or(initial.is_empty().then_some(NO_INITIAL_STATE));
        let excess = (predicates.len() > SLOTS.len())
            .then_some("stateright takes at most 64 properties and triggers here");
        if let Some(why) = unjudged.or(excess) {
            return Outcome { ending: Ending::Undecided { why: why.to_owned() }, ..outcome };
        }
        let mut counts = Vec::new();
        for initial in initial.chunk_by(|a, b| a.start == b.start) {
            let mut seen = rustc_hash::FxHashSet::default();
            let initial: Vec<_> =
                initial.iter().filter(|it| seen.insert(it.fingerprint)).cloned().collect();
            let (model, predicates) = (self.model.clone(), predicates.clone());
            let reference = Reference {
                model,
                mode,
                initial,
                predicates,
                invariants,
                has_panicked: Arc::clone(&has_panicked),
            };
            let mut builder = reference.checker().threads(options.threads.max(1));
            if let Some(limit) = limit {
                builder = builder.timeout(limit.saturating_sub(started.elapsed()));
            }
            let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
            let reference = checker.model();
            outcome.states += checker.unique_state_count();
            outcome.transitions += checker.state_count() - reference.initial.len();
            outcome.depth = outcome.depth.max(checker.max_depth());
            if has_panicked.load(Ordering::Relaxed) {
                return own.run(&mut |_, _| !is_late());
            }
            if let Some(failure) = shortest_failure(&checker) {
                let (slot, start, actions) = shorten(reference, failure);
                let property = selection.invariants[slot].1;
                let start = self
                    .model
                    .initial(mode)
                    .into_iter()
                    .find(|it| it.1 == start)
                    .map(|it| it.0.action);
                let positions: Vec<_> = start.into_iter().chain(actions).collect();
                let path = self.follow(&positions, Mode::PLAIN).filter(|path| {
                    path.last().is_some_and(|(step, last)| {
                        self.violated_by(step, last).contains(&property)
                    })
                });
                let Some(path) = path else { return own.run(&mut |_, _| !is_late()) };
                let trace = self.narrate(property, &path);
                return Outcome { ending: Ending::Violated { property, trace }, ..outcome };
            }
            if is_late() {
                return outcome;
            }
            let discoveries = checker.discoveries();
            let slots = SLOTS[invariants..reference.predicates.len()].iter();
            counts.extend(slots.map(|it| u64::from(discoveries.contains_key(it.0))));
        }
        let missing = selection.missing(&counts);
        outcome.ending = if !missing.is_empty() && !symmetry {
            Ending::Vacuous { missing }
        } else if selection.names().len() == invariants && !mode.symmetry {
            let is_assumed = !by_debug && !self.checks.has_exact_hash;
            outcome.notes.extend(
                is_assumed
                    .then(|| "assumes that states with the same `Hash` are equivalent".to_owned()),
            );
            Ending::Holds
        } else {
            let Outcome { ending, notes, .. } = own.run(&mut |_, _| !is_late());
            outcome.notes = notes;
            ending
        };
        outcome
    }
}
