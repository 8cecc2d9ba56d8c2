//! The only code that is compiled for each model. It hides the model's types from the search.

use super::actors;
use super::coverage::Kind;
use super::fairness::Fairness;
use crate::search::digest::refined;
use crate::search::fingerprint::{Fingerprint, Width, of_value};
use ringleader_trace::Step;
use stateright::Model;
use std::any::Any;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

/// A state of any model.
pub(super) trait Value: Any + Debug + Send + Sync {}
impl<T: Any + Debug + Send + Sync> Value for T {}

/// A type-erased vector of one model's states.
pub(super) trait Pile: Any + Send + Sync {
    fn get(&self, at: usize) -> &dyn Value;
    /// Moves the states at the indexes `kept`, which must be ascending, to `other`. Drops the rest.
    fn move_to(&mut self, kept: &[usize], other: &mut dyn Pile);
    /// Removes all states, and returns each in its own `Arc`.
    fn share(&mut self) -> Vec<Arc<dyn Value>>;
    /// Returns the memory that the states use, excluding their heap allocations.
    fn bytes(&self) -> usize;
}

impl<T: Value> Pile for Vec<T> {
    fn get(&self, at: usize) -> &dyn Value {
        &self[at]
    }

    fn move_to(&mut self, mut kept: &[usize], other: &mut dyn Pile) {
        let other: &mut Self = typed_pile(other);
        other.reserve_exact(kept.len());
        for (at, state) in self.drain(..).enumerate() {
            if kept.first() == Some(&at) {
                kept = &kept[1..];
                other.push(state);
            }
        }
    }

    fn share(&mut self) -> Vec<Arc<dyn Value>> {
        self.drain(..).map(|it| Arc::new(it) as Arc<dyn Value>).collect()
    }

    fn bytes(&self) -> usize {
        self.capacity() * size_of::<T>()
    }
}

fn typed_pile<T: Value>(pile: &mut dyn Pile) -> &mut Vec<T> {
    (pile as &mut dyn Any).downcast_mut().expect("a pile of this model")
}

fn typed<T: Value>(state: &dyn Value) -> &T {
    (state as &dyn Any).downcast_ref().expect("a state of this model")
}

/// Options that select what to compute for each step.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the switches are independent")]
pub(super) struct Mode {
    /// Symmetric states get the same fingerprint.
    pub(super) symmetry: bool,
    /// States that hash alike get different fingerprints if their `Debug` forms differ.
    pub(super) by_debug: bool,
    /// Steps may leave the model's boundary.
    pub(super) is_unbounded: bool,
    pub(super) fairness: bool,
    /// Whether [`Transition::is_change`] is needed.
    pub(super) changes: bool,
    /// The bit mask of the [`Rule`]s to check.
    pub(super) rules: u64,
    pub(super) width: Width,
}

impl Mode {
    /// Uses no symmetry reduction, and computes neither fairness nor step properties.
    pub(super) const PLAIN: Self = Self {
        symmetry: false,
        by_debug: false,
        is_unbounded: false,
        fairness: false,
        changes: false,
        rules: 0,
        width: Width::Wide,
    };
    /// Uses no symmetry reduction, and computes fairness and all step properties.
    pub(super) const FULL: Self =
        Self { fairness: true, changes: true, rules: u64::MAX, ..Self::PLAIN };
}

/// A pseudo action index that stands for listing a state's actions, which can panic too.
pub(super) const LISTING: u32 = u32::MAX - 1;
/// A pseudo action index that stands for evaluating a state's properties.
pub(super) const JUDGING: u32 = u32::MAX - 2;

/// The code that caused a panic during a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Culprit {
    Model,
    Property,
}

/// A step to a state, or the choice of an initial state.
#[derive(Clone, Copy)]
pub(super) struct Transition {
    /// The index of the action in [`Model::actions`], or of the initial state among the initial
    /// states.
    pub(super) action: u32,
    /// The index of the run's initial state, if the model separates its initial states.
    /// Otherwise 0.
    pub(super) start: u32,
    pub(super) kind: Kind,
    pub(super) is_reliable: bool,
    pub(super) is_change: bool,
    pub(super) fairness: Fairness,
    pub(super) panics: Option<Culprit>,
    /// The fingerprint of the target. `None` if the target is outside the model's boundary or the
    /// step panics.
    pub(super) to: Option<Fingerprint>,
    /// The bit mask of the rules that this step exercises. `broken` is the mask of the rules that
    /// it violates.
    pub(super) tested: u64,
    pub(super) broken: u64,
}

/// A buffer of transitions, and of the target states that are within the boundary.
pub(super) struct Successors {
    pub(super) transitions: Vec<Transition>,
    pub(super) states: Box<dyn Pile>,
    /// The action being taken, and whether model or property code is running. After a panic, this
    /// identifies where the panic happened.
    pub(super) cursor: (u32, Culprit),
}

/// The type-erased interface through which the search uses a model.
pub(super) trait Dynamic: Send + Sync {
    fn pile(&self) -> Box<dyn Pile>;
    fn start(&self, mode: Mode, out: &mut Successors);
    /// Takes the actions of a state, starting at index `first`.
    fn expand(&self, state: &dyn Value, start: u32, mode: Mode, first: u32, out: &mut Successors);
    /// Takes one action of a state, and drops the result.
    fn take(&self, state: &dyn Value, action: u32);
    fn holds(&self, state: &dyn Value, predicate: usize) -> bool;
    /// Describes the actions whose indexes satisfy `wanted` as trace steps. If `is_plain` is set,
    /// uses only [`Model::format_action`].
    fn steps(&self, state: &dyn Value, wanted: &dyn Fn(u32) -> bool, is_plain: bool) -> Vec<Step>;
    /// See [`Rule::abstract_steps`].
    fn abstract_steps(
        &self,
        rule: usize,
        state: &dyn Value,
        next: Option<&dyn Value>,
        each: EachStep<'_>,
    );
    /// Describes a state with the spec's `describe` function, if it has one.
    fn describe(&self, state: &dyn Value) -> Option<String>;
    /// Formats the abstract state to which a refinement rule maps `state`. Returns `None` for any
    /// other rule.
    fn project(&self, state: &dyn Value, rule: usize) -> Option<String>;
    fn representative(&self, state: &dyn Value) -> Option<Arc<dyn Value>>;
    /// Returns the fingerprint that a search in this mode gives a state.
    fn class(&self, state: &dyn Value, start: u32, mode: Mode) -> Fingerprint;
}

type State<M> = <M as Model>::State;
type Action<M> = <M as Model>::Action;
pub(super) type Predicate<M> = Box<dyn Fn(&M, &State<M>) -> bool + Send + Sync>;
type Judge<M> = Box<dyn Fn(&M, &State<M>, &Action<M>, &State<M>) -> Option<bool> + Send + Sync>;
type Project<M> = Box<dyn Fn(&M, &State<M>) -> String + Send + Sync>;
/// A callback that receives an action of an abstract model and its fairness class.
pub(super) type EachStep<'e> = &'e mut dyn FnMut(Fairness, &dyn Debug);
type AbstractSteps<M> = Box<dyn Fn(&M, &State<M>, Option<&State<M>>, EachStep<'_>) + Send + Sync>;
type Classify<M> = Box<dyn Fn(&Action<M>) -> Fairness + Send + Sync>;
type Condition<M> = fn(&M, &State<M>) -> bool;
type Representative<M> = fn(&State<M>) -> State<M>;
type Describe<M> = fn(&M, &State<M>) -> String;
pub(super) type Narrate<M> = fn(&M, &State<M>, &Action<M>) -> Step;

/// A property of steps.
pub(super) struct Rule<M: Model> {
    /// Returns whether a state-changing step obeys the rule, or `None` if the step does not
    /// exercise the rule.
    pub(super) judge: Judge<M>,
    /// A predicate that each initial state must satisfy.
    pub(super) initially: Option<Predicate<M>>,
    pub(super) project: Option<Project<M>>,
    /// Lists the actions of the abstract model that change the mapped form of a state. If a second
    /// state is given, lists only the actions that lead to the mapped form of that state.
    pub(super) abstract_steps: Option<AbstractSteps<M>>,
}

/// A model together with the functions that its spec adds.
pub(super) struct Typed<M: Model> {
    pub(super) model: M,
    /// The conditions of the model's own properties. Predicate indexes count these first, and then
    /// the spec's `predicates`.
    conditions: Vec<Condition<M>>,
    predicates: Vec<Predicate<M>>,
    pub(super) rules: Vec<Rule<M>>,
    pub(super) place: fn(&M::Action) -> (u8, Option<u8>),
    pub(super) narrate: Option<Narrate<M>>,
    /// The number of actors, if the model is an `ActorModel` and its spec does not assign steps to
    /// nodes itself.
    pub(super) actors: Option<u8>,
    pub(super) reliable: fn(&M::Action) -> bool,
    pub(super) fairness: Option<Classify<M>>,
    pub(super) representative: Option<Representative<M>>,
    pub(super) describe: Option<Describe<M>>,
    pub(super) separates_starts: bool,
}

impl<M: Model> Typed<M> {
    pub(super) fn new(model: M) -> Self {
        Self {
            conditions: model.properties().iter().map(|it| it.condition).collect(),
            model,
            predicates: Vec::new(),
            rules: Vec::new(),
            place: |_| (0, None),
            narrate: None,
            actors: None,
            reliable: |_| true,
            fairness: None,
            representative: None,
            describe: None,
            separates_starts: false,
        }
    }

    /// Registers a predicate, and returns the index to pass to [`Dynamic::holds`].
    pub(super) fn register(&mut self, predicate: Predicate<M>) -> usize {
        self.predicates.push(predicate);
        self.conditions.len() + self.predicates.len() - 1
    }

    fn actions(&self, state: &M::State) -> Vec<M::Action> {
        let mut actions = Vec::with_capacity(32);
        self.model.actions(state, &mut actions);
        actions
    }

    /// Returns the rules that `mode` selects, each with its bit.
    fn rules(&self, mode: Mode) -> impl Iterator<Item = (u64, &Rule<M>)> {
        let numbered = self.rules.iter().enumerate().map(|(number, rule)| (1 << number, rule));
        numbered.filter(move |(bit, _)| mode.rules & bit != 0)
    }
}

impl<M: Model<State: Hash + Debug>> Typed<M> {
    /// Returns a state's fingerprint. Under symmetry this is the fingerprint of the representative,
    /// but the search keeps the state itself, so that traces need no renaming.
    fn fingerprint(&self, state: &M::State, start: u32, mode: Mode) -> Fingerprint {
        let representative = self.representative.filter(|_| mode.symmetry).map(|it| it(state));
        let state = representative.as_ref().unwrap_or(state);
        let fingerprint = of_value(&(start, state), mode.width);
        if mode.by_debug { refined(fingerprint, state, mode.width) } else { fingerprint }
    }
}

impl Transition {
    pub(super) fn new(action: u32, start: u32) -> Self {
        Self {
            action,
            start,
            kind: Kind::default(),
            is_reliable: true,
            is_change: true,
            fairness: Fairness::PROGRESS,
            panics: None,
            to: None,
            tested: 0,
            broken: 0,
        }
    }
}

impl<M> Dynamic for Typed<M>
where
    M: Model<State: Hash + Debug + Send + Sync + 'static, Action: Debug> + Send + Sync,
{
    fn pile(&self) -> Box<dyn Pile> {
        Box::new(Vec::<M::State>::new())
    }

    fn start(&self, mode: Mode, out: &mut Successors) {
        let within = |state: &M::State| self.model.within_boundary(state);
        for (number, state) in (0..).zip(self.model.init_states().into_iter().filter(within)) {
            let mut it = Transition::new(number, if self.separates_starts { number } else { 0 });
            it.to = Some(self.fingerprint(&state, it.start, mode));
            for (bit, rule) in self.rules(mode) {
                if rule.initially.as_ref().is_some_and(|holds| !holds(&self.model, &state)) {
                    it.broken |= bit;
                }
            }
            out.transitions.push(it);
            typed_pile(&mut *out.states).push(state);
        }
    }

    fn expand(&self, state: &dyn Value, start: u32, mode: Mode, first: u32, out: &mut Successors) {
        out.cursor = (LISTING, Culprit::Model);
        let (state, states) = (typed(state), typed_pile(&mut *out.states));
        let plain = Mode { symmetry: false, ..mode };
        let is_reduced = mode.symmetry && self.representative.is_some();
        let before = mode.changes.then(|| self.fingerprint(state, start, plain));
        // A step consumes its action, and actions need not be `Clone`, so the rules get a second list.
        let copies = if self.rules(mode).next().is_some() { self.actions(state) } else { vec![] };
        for (number, action) in (0..).zip(self.actions(state)).skip(first as usize) {
            out.cursor = (number, Culprit::Model);
            let mut it = Transition::new(number, start);
            (it.kind, it.is_reliable) = (Kind::of(&action), (self.reliable)(&action));
            if let Some(fairness) = self.fairness.as_ref().filter(|_| mode.fairness) {
                it.fairness = fairness(&action);
            }
            let Some(next) = self.model.next_state(state, action) else { continue };
            if mode.is_unbounded || self.model.within_boundary(&next) {
                it.to = Some(self.fingerprint(&next, start, mode));
                it.is_change = match before {
                    Some(before) if is_reduced => before != self.fingerprint(&next, start, plain),
                    _ => before != it.to,
                };
                out.cursor.1 = Culprit::Property;
                for (bit, rule) in self.rules(mode).filter(|_| it.is_change) {
                    let obeys = (rule.judge)(&self.model, state, &copies[number as usize], &next);
                    it.tested |= if obeys.is_some() { bit } else { 0 };
                    it.broken |= if obeys == Some(false) { bit } else { 0 };
                }
                states.push(next);
            }
            out.transitions.push(it);
        }
    }

    fn take(&self, state: &dyn Value, action: u32) {
        if let Some(action) = self.actions(typed(state)).into_iter().nth(action as usize) {
            self.model.next_state(typed(state), action);
        }
    }

    fn holds(&self, state: &dyn Value, predicate: usize) -> bool {
        match predicate.checked_sub(self.conditions.len()) {
            None => self.conditions[predicate](&self.model, typed(state)),
            Some(added) => self.predicates[added](&self.model, typed(state)),
        }
    }

    fn steps(&self, state: &dyn Value, wanted: &dyn Fn(u32) -> bool, is_plain: bool) -> Vec<Step> {
        let mut steps = Vec::new();
        for (_, action) in (0..).zip(self.actions(typed(state))).filter(|it| wanted(it.0)) {
            let told = match (self.narrate, self.actors) {
                (Some(narrate), _) if !is_plain => {
                    Some(narrate(&self.model, typed(state), &action))
                }
                (None, Some(actors)) if !is_plain => actors::step(&action, actors),
                _ => None,
            };
            steps.push(told.unwrap_or_else(|| {
                let (node, from) = (self.place)(&action);
                Step { node, from, what: self.model.format_action(&action), notes: Vec::new() }
            }));
        }
        steps
    }

    fn abstract_steps(
        &self,
        rule: usize,
        state: &dyn Value,
        next: Option<&dyn Value>,
        each: EachStep<'_>,
    ) {
        if let Some(list) = &self.rules[rule].abstract_steps {
            list(&self.model, typed(state), next.map(typed), each);
        }
    }

    fn describe(&self, state: &dyn Value) -> Option<String> {
        Some(self.describe?(&self.model, typed(state)))
    }

    fn project(&self, state: &dyn Value, rule: usize) -> Option<String> {
        Some(self.rules[rule].project.as_ref()?(&self.model, typed(state)))
    }

    fn representative(&self, state: &dyn Value) -> Option<Arc<dyn Value>> {
        Some(Arc::new(self.representative?(typed(state))))
    }

    fn class(&self, state: &dyn Value, start: u32, mode: Mode) -> Fingerprint {
        self.fingerprint(typed(state), start, mode)
    }
}
