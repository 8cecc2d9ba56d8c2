//! Hides a model's types, so that the search, stateright's checker and its explorer are compiled once.

use super::coverage::Kind;
use super::fairness::Fairness;
use super::fingerprint::fingerprint;
use stateright::{Expectation, Model, Property};
use std::any::Any;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The most properties that a model may have: one bit each.
pub(super) const PROPERTIES_MAX: usize = 32;

trait Value: Any + Debug + Send + Sync {}
impl<T: Any + Debug + Send + Sync> Value for T {}

/// A state of any model. States are equal if their fingerprints are.
#[derive(Clone)]
pub struct State {
    pub(super) fingerprint: u64,
    /// The number of its initial state if the model keeps those apart, and otherwise 0.
    pub(super) start: usize,
    value: Arc<dyn Value>,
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
    pub step: ringleader_trace::Step,
    /// The state after it.
    pub next: State,
}

/// What a search wants computed with each step.
#[derive(Clone, Copy, Default)]
pub(super) struct Mode {
    /// Symmetric states get the same fingerprint.
    pub(super) symmetry: bool,
    pub(super) fairness: bool,
}

/// An action that is possible in some state, without its name.
pub(super) struct Transition {
    /// Its position in [`Model::actions`].
    pub(super) action: u32,
    pub(super) kind: Kind,
    pub(super) is_reliable: bool,
    pub(super) fairness: Fairness,
    /// `None` outside the model's boundary.
    pub(super) next: Option<State>,
}

/// What the search needs from a model.
pub(super) trait Dynamic: Send + Sync {
    fn initial(&self, mode: Mode) -> Vec<State>;
    fn transitions(&self, state: &State, mode: Mode, each: &mut dyn FnMut(Transition));
    /// The actions whose positions are `wanted`, with their names. Slower than [`Dynamic::transitions`].
    fn actions(
        &self,
        state: &State,
        mode: Mode,
        wanted: &dyn Fn(u32) -> bool,
    ) -> Vec<(u32, Action)>;
    fn holds(&self, state: &State, predicate: usize) -> bool;
}

pub(super) type Predicate<M> = fn(&M, &<M as Model>::State) -> bool;
type Representative<M> = fn(&<M as Model>::State) -> <M as Model>::State;
type Describe<M> = fn(&M, &<M as Model>::State) -> String;

/// A model with the functions that its catalog entry adds.
pub(super) struct Typed<M: Model> {
    pub(super) model: M,
    /// The conditions of the model's properties, and then those of the entry.
    predicates: Vec<Predicate<M>>,
    pub(super) place: fn(&M::Action) -> (u8, Option<u8>),
    pub(super) reliable: fn(&M::Action) -> bool,
    pub(super) fairness: fn(&M::Action) -> Fairness,
    pub(super) representative: Option<Representative<M>>,
    pub(super) describe: Option<Describe<M>>,
    pub(super) separates_starts: bool,
}

impl<M: Model> Typed<M> {
    pub(super) fn new(model: M) -> Self {
        Self {
            predicates: model.properties().iter().map(|it| it.condition).collect(),
            model,
            place: |_| (0, None),
            reliable: |_| true,
            fairness: |_| Fairness::weak(()),
            representative: None,
            describe: None,
            separates_starts: false,
        }
    }

    /// Returns the number by which [`Dynamic::holds`] knows the predicate.
    pub(super) fn register(&mut self, predicate: Predicate<M>) -> usize {
        self.predicates.push(predicate);
        self.predicates.len() - 1
    }
}

impl<M: Model<State: Hash + Debug + Send + Sync + 'static>> Typed<M> {
    /// Under symmetry the state itself is kept, so that a trace needs no renaming.
    fn erase(&self, state: M::State, start: usize, mode: Mode) -> Option<State> {
        self.model.within_boundary(&state).then(|| {
            let representative = self.representative.filter(|_| mode.symmetry).map(|it| it(&state));
            let fingerprint = fingerprint(&(start, representative.as_ref().unwrap_or(&state)));
            State { fingerprint, start, value: Arc::new(state) }
        })
    }

    fn typed(state: &State) -> &M::State {
        (&*state.value as &dyn Any).downcast_ref().expect("a state of this model")
    }

    fn enabled(&self, state: &State) -> impl Iterator<Item = (u32, M::Action)> {
        let mut actions = Vec::new();
        self.model.actions(Self::typed(state), &mut actions);
        (0..).zip(actions)
    }

    /// The description of `next`, if it differs from that of `state`.
    fn note(&self, state: &State, next: &State) -> Option<String> {
        let describe = self.describe?;
        let [before, after] = [state, next].map(|it| describe(&self.model, Self::typed(it)));
        (before != after).then(|| format!("= {after}"))
    }
}

impl<M> Dynamic for Typed<M>
where
    M: Model<State: Hash + Debug + Send + Sync + 'static, Action: Debug> + Send + Sync,
{
    fn initial(&self, mode: Mode) -> Vec<State> {
        let within = |state: &M::State| self.model.within_boundary(state);
        let states = self.model.init_states().into_iter().filter(within).enumerate();
        let start = |number| if self.separates_starts { number } else { 0 };
        states.filter_map(|(number, state)| self.erase(state, start(number), mode)).collect()
    }

    fn transitions(&self, state: &State, mode: Mode, each: &mut dyn FnMut(Transition)) {
        for (number, action) in self.enabled(state) {
            let (kind, is_reliable) = (Kind::of(&action), (self.reliable)(&action));
            let fairness = if mode.fairness { (self.fairness)(&action) } else { Fairness::NONE };
            if let Some(next) = self.model.next_state(Self::typed(state), action) {
                let next = self.erase(next, state.start, mode);
                each(Transition { action: number, kind, is_reliable, fairness, next });
            }
        }
    }

    fn actions(
        &self,
        state: &State,
        mode: Mode,
        wanted: &dyn Fn(u32) -> bool,
    ) -> Vec<(u32, Action)> {
        let named = |(number, action): (u32, M::Action)| {
            let ((node, from), what) = ((self.place)(&action), self.model.format_action(&action));
            let next = self.model.next_state(Self::typed(state), action)?;
            let next = self.erase(next, state.start, mode)?;
            let notes = self.note(state, &next).into_iter().collect();
            Some((
                number,
                Action { step: ringleader_trace::Step { node, from, what, notes }, next },
            ))
        };
        self.enabled(state).filter(|it| wanted(it.0)).filter_map(named).collect()
    }

    fn holds(&self, state: &State, predicate: usize) -> bool {
        self.predicates[predicate](&self.model, Self::typed(state))
    }
}

/// A stateright model that stands for any other, without symmetry reduction.
#[derive(Clone)]
pub struct Erased {
    pub(super) inner: Arc<dyn Dynamic>,
    properties: Vec<(&'static str, Expectation)>,
}

impl Erased {
    pub(super) fn new<M>(typed: Typed<M>) -> Self
    where
        M: Model<State: Hash + Debug + Send + Sync, Action: Debug> + Send + Sync + 'static,
    {
        let properties = typed.model.properties().into_iter();
        let properties: Vec<_> = properties.map(|it| (it.name, it.expectation)).collect();
        assert!(properties.len() <= PROPERTIES_MAX, "a model has at most 32 properties");
        Self { inner: Arc::new(typed), properties }
    }

    /// The action at this position in [`Model::actions`], if it is possible.
    pub(super) fn action(&self, state: &State, mode: Mode, number: u32) -> Option<Action> {
        self.inner.actions(state, mode, &|it| it == number).pop().map(|it| it.1)
    }

    /// The number and name of each property of one kind.
    pub fn named(&self, kind: &Expectation) -> impl Iterator<Item = (usize, &'static str)> {
        let numbered = self.properties.iter().enumerate();
        numbered.filter(move |(_, (_, it))| it == kind).map(|(number, (name, _))| (number, *name))
    }

    /// The names of the `always` properties that `state` violates.
    #[must_use]
    pub fn violated(&self, state: &State) -> Vec<&'static str> {
        let always = self.named(&Expectation::Always);
        always.filter(|(number, _)| !self.inner.holds(state, *number)).map(|it| it.1).collect()
    }
}

impl Model for Erased {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        self.inner.initial(Mode::default())
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let all = self.inner.actions(state, Mode::default(), &|_| true);
        actions.extend(all.into_iter().map(|it| it.1));
    }

    fn next_state(&self, _: &State, action: Action) -> Option<State> {
        Some(action.next)
    }

    fn format_action(&self, action: &Action) -> String {
        format!("node {}: {}", action.step.node, action.step.what)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        // A condition is a function pointer, which cannot capture the property's number.
        macro_rules! conditions {
            ($($number:literal)*) => { [$(|model, state| model.inner.holds(state, $number)),*] };
        }
        let conditions: [fn(&Self, &State) -> bool; PROPERTIES_MAX] = conditions!(
            0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31
        );
        let properties = self.properties.iter().cloned().zip(conditions);
        let property = |((name, expectation), condition)| Property { expectation, name, condition };
        properties.map(property).collect()
    }
}
