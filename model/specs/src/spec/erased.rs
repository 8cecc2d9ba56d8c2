//! Hides a model's types, so that the search, stateright's checker and its explorer are compiled once.

use stateright::{Expectation, Model, Property};
use std::any::Any;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The most properties that a model may have: one bit each.
const PROPERTIES_MAX: usize = 32;

trait Value: Any + Debug + Send + Sync {}
impl<T: Any + Debug + Send + Sync> Value for T {}

/// A state of any model. States are equal if their fingerprints are.
#[derive(Clone)]
pub struct State {
    pub(super) fingerprint: u64,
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

/// What the search needs from a model.
pub(super) trait Dynamic: Send + Sync {
    fn initial(&self) -> Vec<State>;
    /// Reports each successor, and whether the action that leads there is reliable.
    fn successors(&self, state: &State, each: &mut dyn FnMut(State, bool));
    /// The successors with the names of their actions. Slower than [`Dynamic::successors`].
    fn actions(&self, state: &State) -> Vec<Action>;
    fn properties(&self) -> Vec<(&'static str, Expectation)>;
    fn holds(&self, state: &State, property: usize) -> bool;
    fn is_goal(&self, state: &State) -> bool;
    fn is_judged(&self, state: &State) -> bool;
}

/// A model with the functions that its catalog entry adds.
pub(super) struct Typed<M: Model> {
    model: M,
    properties: Vec<Property<M>>,
    pub(super) place: fn(&M::Action) -> (u8, Option<u8>),
    pub(super) reached: fn(&M, &M::State) -> bool,
    pub(super) judged: fn(&M, &M::State) -> bool,
    pub(super) reliable: fn(&M::Action) -> bool,
}

impl<M: Model> Typed<M> {
    pub(super) fn new(model: M) -> Self {
        Self {
            properties: model.properties(),
            model,
            place: |_| (0, None),
            reached: |_, _| true,
            judged: |_, _| true,
            reliable: |_| true,
        }
    }
}

impl<M: Model<State: Hash + Debug + Send + Sync + 'static>> Typed<M> {
    fn erase(&self, state: M::State) -> Option<State> {
        let is_within = self.model.within_boundary(&state);
        is_within.then(|| State { fingerprint: fingerprint(&state), value: Arc::new(state) })
    }

    fn typed(state: &State) -> &M::State {
        (&*state.value as &dyn Any).downcast_ref().expect("a state of this model")
    }

    fn enabled(&self, state: &M::State) -> Vec<M::Action> {
        let mut actions = Vec::new();
        self.model.actions(state, &mut actions);
        actions
    }
}

impl<M> Dynamic for Typed<M>
where
    M: Model<State: Hash + Debug + Send + Sync + 'static, Action: Debug> + Send + Sync,
{
    fn initial(&self) -> Vec<State> {
        self.model.init_states().into_iter().filter_map(|state| self.erase(state)).collect()
    }

    fn successors(&self, state: &State, each: &mut dyn FnMut(State, bool)) {
        let state = Self::typed(state);
        for action in self.enabled(state) {
            let is_reliable = (self.reliable)(&action);
            if let Some(next) = self.model.next_state(state, action).and_then(|it| self.erase(it)) {
                each(next, is_reliable);
            }
        }
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let state = Self::typed(state);
        let named = |action: M::Action| {
            let ((node, from), what) = ((self.place)(&action), self.model.format_action(&action));
            let next = self.erase(self.model.next_state(state, action)?)?;
            Some(Action { step: ringleader_trace::Step { node, from, what, notes: vec![] }, next })
        };
        self.enabled(state).into_iter().filter_map(named).collect()
    }

    fn properties(&self) -> Vec<(&'static str, Expectation)> {
        self.properties.iter().map(|it| (it.name, it.expectation.clone())).collect()
    }

    fn holds(&self, state: &State, property: usize) -> bool {
        (self.properties[property].condition)(&self.model, Self::typed(state))
    }

    fn is_goal(&self, state: &State) -> bool {
        (self.reached)(&self.model, Self::typed(state))
    }

    fn is_judged(&self, state: &State) -> bool {
        (self.judged)(&self.model, Self::typed(state))
    }
}

/// A stateright model that stands for any other.
#[derive(Clone)]
pub struct Erased {
    pub(super) inner: Arc<dyn Dynamic>,
    properties: Vec<(&'static str, Expectation)>,
}

impl Erased {
    pub(super) fn new(inner: Arc<dyn Dynamic>) -> Self {
        let properties = inner.properties();
        assert!(properties.len() <= PROPERTIES_MAX, "a model has at most 32 properties");
        let is_decidable = properties.iter().all(|(_, it)| *it != Expectation::Eventually);
        assert!(is_decidable, "`eventually` misses cycles: state it as a goal");
        Self { inner, properties }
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
        self.inner.initial()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(self.inner.actions(state));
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

/// The 64-bit hash by which states are told apart.
pub(crate) fn fingerprint(value: &impl Hash) -> u64 {
    let mut hasher = Fingerprinter(0);
    value.hash(&mut hasher);
    hasher.0
}

/// A 64-bit hash whose step is a bijection of its state: the finalizer of `SplitMix64`.
struct Fingerprinter(u64);

impl Hasher for Fingerprinter {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_u64(&mut self, number: u64) {
        let mut mixed = (self.0 ^ number).wrapping_add(0x9E37_79B9_7F4A_7C15);
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
        self.0 = mixed ^ mixed >> 31;
    }
}
