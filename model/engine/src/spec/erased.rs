//! A type-erased model that is stepped one state at a time. Used for traces, and for stateright's
//! checker and explorer.

use super::typed::{Culprit, Dynamic, JUDGING, LISTING, Mode, Successors, Transition, Value};
use crate::search::fingerprint::Fingerprint;
use crate::search::panics::{EVALUATING_PROPERTIES, LISTING_ACTIONS, Panic, caught};
use ringleader_trace::Step;
use stateright::{Expectation, Model, Property};
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The maximum number of properties of one kind in a model. Each property takes one bit of a `u64`.
pub(super) const PROPERTIES_MAX: usize = 64;

/// A state of any model. States are equal if their fingerprints are.
#[derive(Clone)]
pub struct State {
    pub(super) fingerprint: Fingerprint,
    /// The index of the initial state from which this state was reached, if the model separates its
    /// initial states. Otherwise 0.
    pub(super) start: u32,
    pub(super) value: Arc<dyn Value>,
}

impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.fingerprint == other.fingerprint
    }
}

impl Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

/// An action of any model, with the state to which it leads.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Action {
    /// The action as a step of a trace.
    pub step: Step,
    /// The state after the action.
    pub next: State,
}

/// A property of states, with the number of its predicate.
pub(super) type Named = (&'static str, Expectation, usize);

/// A stateright model that wraps any other model and erases its types. It applies no symmetry
/// reduction.
#[derive(Clone)]
pub struct Erased {
    pub(super) inner: Arc<dyn Dynamic>,
    pub(super) properties: Vec<Named>,
    /// The path after which all runs begin, as for `Spec::follow`. Empty if they begin in the model's initial states.
    pub(super) prefix: Vec<u32>,
}

impl Erased {
    pub(super) fn buffer(&self) -> Successors {
        Successors {
            transitions: Vec::new(),
            states: self.inner.pile(),
            cursor: (LISTING, Culprit::Model),
        }
    }

    /// Adds the initial states within the boundary to `out`, which must be empty.
    pub(super) fn start(&self, mode: Mode, out: &mut Successors) {
        self.inner.start(mode, out);
        for (left, &action) in self.prefix.iter().rev().enumerate().rev() {
            let mut within = out.transitions.drain(..).filter(|it| it.to.is_some()).enumerate();
            let (at, taken) =
                within.find(|it| it.1.action == action).expect("the path has replayed");
            drop(within);
            let mut pile = self.inner.pile();
            out.states.move_to(&[at], &mut *pile);
            if left > 0 {
                self.expand(pile.get(0), taken.start, mode, out);
            } else {
                out.transitions
                    .push(Transition { to: taken.to, ..Transition::new(0, taken.start) });
                out.states = pile;
            }
        }
    }

    /// Returns the initial states within the boundary.
    pub(super) fn initial(&self, mode: Mode) -> Vec<(Transition, State)> {
        let mut out = self.buffer();
        self.start(mode, &mut out);
        with_states(&mut out)
    }

    /// Adds the transitions of a state to `out`. A step that panics becomes a transition without a target.
    pub(super) fn expand(&self, state: &dyn Value, start: u32, mode: Mode, out: &mut Successors) {
        let mut first = 0;
        while caught(|| self.inner.expand(state, start, mode, first, out)).is_err() {
            let (action, culprit) = out.cursor;
            out.transitions
                .push(Transition { panics: Some(culprit), ..Transition::new(action, start) });
            if action == LISTING {
                return;
            }
            first = action + 1;
        }
    }

    /// Reruns the action at index `action`, which is known to panic, and returns the panic.
    pub(super) fn panic_of(&self, state: &State, action: u32, mode: Mode) -> Option<Panic> {
        let first = if action == LISTING { 0 } else { action };
        caught(|| self.inner.expand(&*state.value, state.start, mode, first, &mut self.buffer()))
            .err()
    }

    /// Returns the transitions of a state, including those that leave the boundary.
    pub(super) fn transitions(&self, state: &State, mode: Mode) -> Successors {
        let mut out = self.buffer();
        self.expand(&*state.value, state.start, mode, &mut out);
        out
    }

    /// Returns the transitions of a state that stay within the boundary, each with its target.
    /// Transitions that panic come last, and have `state` itself as their target.
    pub(super) fn successors(&self, state: &State, mode: Mode) -> Vec<(Transition, State)> {
        let mut out = self.transitions(state, mode);
        let mut all = with_states(&mut out);
        let panicking = out.transitions.into_iter().filter(|it| it.panics.is_some());
        all.extend(panicking.map(|it| (it, state.clone())));
        all
    }

    /// Describes the action at index `action` as a trace step. A spec's `narrate` function may
    /// execute the action, so this falls back to the plain name if that function panics.
    pub(super) fn step(&self, state: &State, action: u32, is_plain: bool) -> Step {
        let told = |is_plain| {
            caught(|| self.inner.steps(&*state.value, &|it| it == action, is_plain).pop())
        };
        let what = match action {
            LISTING => LISTING_ACTIONS.to_owned(),
            JUDGING => EVALUATING_PROPERTIES.to_owned(),
            _ => match told(is_plain).or_else(|_| told(true)) {
                Ok(Some(step)) => return step,
                Ok(None) | Err(_) => format!("action {action}"),
            },
        };
        Step { node: 0, from: None, what, notes: Vec::new() }
    }

    /// Describes the given transitions of a state as trace steps.
    pub(super) fn steps(
        &self,
        state: &State,
        of: &[(Transition, State)],
        is_plain: bool,
    ) -> Vec<Step> {
        let all =
            caught(|| self.inner.steps(&*state.value, &|_| true, is_plain)).unwrap_or_default();
        let name = |action: u32| match all.get(action as usize) {
            Some(step) => step.clone(),
            None => self.step(state, action, is_plain),
        };
        of.iter().map(|it| name(it.0.action)).collect()
    }

    pub(super) fn holds(&self, state: &State, predicate: usize) -> bool {
        self.inner.holds(&*state.value, predicate)
    }

    /// Returns the description of `next`, if the spec has a `describe` function and the description
    /// differs from that of `state`.
    pub(super) fn note(&self, state: &State, next: &State) -> Option<String> {
        let after = self.inner.describe(&*next.value)?;
        (self.inner.describe(&*state.value)? != after).then(|| format!("= {after}"))
    }

    /// Returns the predicate index and the name of each property of the given kind.
    pub fn named(&self, kind: &Expectation) -> impl Iterator<Item = (usize, &'static str)> {
        self.properties.iter().filter(move |it| it.1 == *kind).map(|it| (it.2, it.0))
    }

    /// Returns the names of the `always` properties that `state` violates.
    #[must_use]
    pub fn violated(&self, state: &State) -> Vec<&'static str> {
        let always = self.named(&Expectation::Always);
        always.filter(|(number, _)| !self.holds(state, *number)).map(|it| it.1).collect()
    }
}

fn with_states(out: &mut Successors) -> Vec<(Transition, State)> {
    let within = out.transitions.iter().filter_map(|it| Some((*it, it.to?)));
    let pair = |((it, fingerprint), value): ((Transition, _), _)| {
        (it, State { fingerprint, start: it.start, value })
    };
    within.zip(out.states.share()).map(pair).collect()
}

/// Generates a separate named function for each slot below [`PROPERTIES_MAX`]. Stateright's
/// conditions are function pointers, so they cannot capture the slot number.
macro_rules! slots {
    (|$model:ident, $state:ident, $slot:ident| $holds:expr) => {
        slots!(@ $model $state $slot $holds;
            0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
            32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47 48 49 50 51 52 53 54 55 56 57 58 59 60 61 62 63)
    };
    (@ $model:ident $state:ident $slot:ident $holds:expr; $($number:literal)*) => {
        [$((stringify!($number), |$model, $state| { let $slot: usize = $number; $holds })),*]
    };
}
pub(super) use slots;

/// The result of [`slots`].
pub(super) type Slots<M> = [(&'static str, fn(&M, &State) -> bool); PROPERTIES_MAX];

impl Model for Erased {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        self.initial(Mode::PLAIN).into_iter().map(|it| it.1).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let successors = self.successors(state, Mode::PLAIN);
        let steps = self.steps(state, &successors, false);
        for ((transition, next), mut step) in successors.into_iter().zip(steps) {
            let panic = transition
                .panics
                .and_then(|_| self.panic_of(state, transition.action, Mode::PLAIN));
            step.notes.extend(panic.iter().flat_map(Panic::notes));
            step.notes.extend(self.note(state, &next));
            actions.push(Action { step, next });
        }
    }

    fn next_state(&self, _: &State, action: Action) -> Option<State> {
        Some(action.next)
    }

    fn format_action(&self, action: &Action) -> String {
        format!("node {}: {}", action.step.node, action.step.what)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        const SLOTS: Slots<Erased> =
            slots!(|it, state, slot| it.holds(state, it.properties[slot].2));
        let property =
            |((name, expectation, _), (_, condition))| Property { expectation, name, condition };
        self.properties.iter().cloned().zip(SLOTS).map(property).collect()
    }
}
