//! Represents states and actions as small numbers, and caches the transitions between them.

use std::hash::Hash;

use crate::model::{Access, Guide, Lead, Model, Nature, Quotient};
use crate::numbering::Numbering;

/// The result of a step whose action is illegal.
pub(crate) const ILLEGAL: u32 = u32::MAX;

/// Marks a step that has not been computed yet.
const UNKNOWN: u32 = u32::MAX - 1;

/// The maximum size in bytes of the dense table, which has one row of transitions for each state.
const ROWS_BYTES_MAX: usize = 4 << 20;

/// The maximum number of slots in the lossy cache for the states that have no row.
const RECENT_MAX: usize = 1 << 13;

/// The initial capacity for states. Most histories need no more.
const STATES: usize = 16;

/// Computes the steps that are not in the cache.
pub(crate) trait Stepper {
    /// The state after an action, or [`ILLEGAL`].
    fn compute(&mut self, state: u32, action: u32) -> u32;

    /// Returns the number of bytes allocated, as far as it is known.
    fn bytes(&self) -> usize;

    /// Asks the model's [guide](Model::guide) about a pending action.
    fn lead(&self, _state: u32, _goal: u32, _is_returning: bool) -> Lead<u32> {
        Lead::Any
    }
}

/// The [`Stepper`] of a history that is known in advance.
pub(crate) trait Foreknown: Stepper {
    /// The state that an action [reveals](Model::reveals).
    fn revealed(&mut self, action: u32) -> Option<u32>;

    /// Returns how many states have a number.
    fn states(&self) -> usize;

    /// Keeps only these states, and renumbers each to its index in the slice.
    fn keep(&mut self, states: &[u32]);
}

impl<T: Stepper + ?Sized> Stepper for &mut T {
    fn compute(&mut self, state: u32, action: u32) -> u32 {
        (**self).compute(state, action)
    }

    fn bytes(&self) -> usize {
        (**self).bytes()
    }

    fn lead(&self, state: u32, goal: u32, is_returning: bool) -> Lead<u32> {
        (**self).lead(state, goal, is_returning)
    }
}

/// The properties of an action that the search may rely on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manner {
    pub(crate) nature: Nature,
    /// Whether the action leads to the same state from every state in which it is legal.
    settles: bool,
}

impl Manner {
    fn of<M: Model>(model: &M, action: &M::Action) -> Self {
        let settles = match model.access(action) {
            Access::Write(_) | Access::Overwrite { .. } | Access::Swap { .. } => true,
            Access::Read(_) | Access::Check { .. } | Access::Never | Access::Other => false,
        };
        Self { nature: model.nature(action), settles }
    }
}

/// Numbers the states and actions of a model. The initial state is 0.
pub(crate) struct Interned<'a, M: Model> {
    model: &'a M,
    /// The function that maps each state to its representative before it is numbered.
    quotient: Option<Quotient<M::State>>,
    guide: Option<Guide<M::State, M::Action>>,
    actions: Numbering<&'a M::Action>,
    states: Numbering<M::State>,
}

impl<'a, M: Model> Interned<'a, M> {
    pub(crate) fn new(
        model: &'a M,
        initial: M::State,
        actions: Numbering<&'a M::Action>,
        quotient: Option<Quotient<M::State>>,
        guide: Option<Guide<M::State, M::Action>>,
    ) -> Self {
        let states = Numbering::with_room(STATES);
        let mut interned = Self { model, quotient, guide, actions, states };
        interned.number(initial);
        interned
    }

    fn number(&mut self, state: M::State) -> u32 {
        let state = match &self.quotient {
            Some(quotient) => quotient(state),
            None => state,
        };
        self.states.number(state)
    }

    /// The state of that number.
    pub(crate) fn state(&self, number: u32) -> &M::State {
        &self.states.things()[number as usize]
    }

    pub(crate) fn manners(&self) -> Vec<Manner> {
        self.actions.things().iter().map(|action| Manner::of(self.model, action)).collect()
    }
}

impl<M: Model> Stepper for Interned<'_, M> {
    fn compute(&mut self, state: u32, action: u32) -> u32 {
        let action = self.actions.things()[action as usize];
        match self.model.step(self.state(state), action) {
            Some(after) => self.number(after),
            None => ILLEGAL,
        }
    }

    fn bytes(&self) -> usize {
        // Heap memory that a state owns is not counted, because it is shared or its size is
        // unknown.
        self.states.bytes() + self.actions.bytes()
    }

    fn lead(&self, state: u32, goal: u32, is_returning: bool) -> Lead<u32> {
        let Some(guide) = &self.guide else { return Lead::Any };
        match guide(self.state(state), self.actions.things()[goal as usize], is_returning) {
            Lead::Only(action) => self.actions.find(&&action).map_or(Lead::Nothing, Lead::Only),
            Lead::Nothing => Lead::Nothing,
            Lead::Hopeless => Lead::Hopeless,
            Lead::Any => Lead::Any,
        }
    }
}

impl<M: Model> Foreknown for Interned<'_, M> {
    fn revealed(&mut self, action: u32) -> Option<u32> {
        let state = self.model.reveals(self.actions.things()[action as usize])?;
        Some(self.number(state))
    }

    fn states(&self) -> usize {
        self.states.things().len()
    }

    fn keep(&mut self, states: &[u32]) {
        self.states = kept(&self.states, states);
    }
}

/// Numbers the states and actions of a history that is not known in advance. Numbers that are no
/// longer needed can be released.
#[derive(Clone)]
pub(crate) struct Living<M: Model> {
    model: M,
    actions: Numbering<M::Action>,
    states: Numbering<M::State>,
}

impl<M: Model> Living<M> {
    pub(crate) fn new(model: M) -> Self {
        let mut states = Numbering::with_room(STATES);
        states.number(model.initial());
        Self { model, actions: Numbering::with_room(STATES), states }
    }

    /// Returns the number of an action and, if the action is new, its `Manner`.
    pub(crate) fn action_number(&mut self, action: &M::Action) -> (u32, Option<Manner>) {
        if let Some(number) = self.actions.find(action) {
            return (number, None);
        }
        (self.actions.number(action.clone()), Some(Manner::of(&self.model, action)))
    }

    pub(crate) fn state(&self, number: u32) -> &M::State {
        &self.states.things()[number as usize]
    }

    /// Returns how many state and action numbers are in use.
    pub(crate) fn numbers(&self) -> usize {
        self.states.things().len() + self.actions.things().len()
    }

    /// Keeps only these states and actions, and renumbers each to its index in its slice. Returns
    /// the `Manner` of each kept action.
    pub(crate) fn keep(&mut self, states: &[u32], actions: &[u32]) -> Vec<Manner> {
        self.states = kept(&self.states, states);
        self.actions = kept(&self.actions, actions);
        self.actions.things().iter().map(|action| Manner::of(&self.model, action)).collect()
    }
}

/// Returns a numbering of only the values with these sorted `numbers`. Each value's new number is
/// its index in `numbers`.
fn kept<T: Clone + Eq + Hash>(all: &Numbering<T>, numbers: &[u32]) -> Numbering<T> {
    let mut kept = Numbering::with_room(numbers.len());
    for number in numbers {
        kept.number(all.things()[*number as usize].clone());
    }
    kept
}

impl<M: Model> Stepper for Living<M> {
    fn compute(&mut self, state: u32, action: u32) -> u32 {
        match self.model.step(self.state(state), &self.actions.things()[action as usize]) {
            Some(after) => self.states.number(after),
            None => ILLEGAL,
        }
    }

    fn bytes(&self) -> usize {
        self.states.bytes() + self.actions.bytes()
    }
}

/// A cache of the transitions between numbered states.
#[derive(Clone)]
pub(crate) struct Automaton<S> {
    stepper: S,
    manners: Vec<Manner>,
    /// The maximum size of `rows` in bytes. States beyond it get no row.
    rows_bytes_max: usize,
    /// The dense table of transitions, with one row for each of the first states.
    rows: Vec<u32>,
    /// A direct-mapped cache for the states without a row. Each entry holds a packed state and
    /// action, and the resulting state.
    recent: Vec<(u64, u32)>,
    recent_mask: usize,
}

impl<S: Stepper> Automaton<S> {
    /// Creates an automaton for a history of `count` operations, whose actions have these
    /// `manners`.
    pub(crate) fn new(stepper: S, manners: Vec<Manner>, count: usize) -> Self {
        let recent_mask = (count * 4).next_power_of_two().clamp(64, RECENT_MAX) - 1;
        // With a great many actions, clearing a row takes longer than the row can save.
        let rows_bytes_max = if manners.len() > RECENT_MAX { 0 } else { ROWS_BYTES_MAX };
        Self { stepper, manners, rows_bytes_max, rows: Vec::new(), recent: Vec::new(), recent_mask }
    }

    /// Creates an automaton whose actions are registered later with [`add`](Self::add).
    pub(crate) fn open(stepper: S) -> Self {
        Self { rows_bytes_max: 0, ..Self::new(stepper, Vec::new(), 256) }
    }

    /// Registers a new action, which gets the next number.
    pub(crate) fn add(&mut self, manner: Manner) {
        self.manners.push(manner);
    }

    /// Clears the cache and replaces `manners`, after the states and actions have been renumbered.
    pub(crate) fn renumbered(&mut self, manners: Vec<Manner>) {
        self.manners = manners;
        self.forget();
    }

    /// Clears the cache, after the states have been renumbered.
    pub(crate) fn forget(&mut self) {
        self.rows.clear();
        self.recent.clear();
    }

    pub(crate) const fn stepper(&self) -> &S {
        &self.stepper
    }

    pub(crate) const fn stepper_mut(&mut self) -> &mut S {
        &mut self.stepper
    }

    pub(crate) fn nature(&self, action: u32) -> Nature {
        self.manners[action as usize].nature
    }

    /// Returns whether an action leads to the same state from every state in which it is legal.
    pub(crate) fn settles(&self, action: u32) -> bool {
        self.manners[action as usize].settles
    }

    /// The state after an action, or [`ILLEGAL`].
    pub(crate) fn step(&mut self, state: u32, action: u32) -> u32 {
        let width = self.manners.len();
        let place = state as usize * width + action as usize;
        if let Some(known) = self.rows.get(place).copied() {
            if known != UNKNOWN {
                return known;
            }
            let after = self.stepper.compute(state, action);
            self.rows[place] = after;
            return after;
        }
        let rows = (state as usize + 1) * width;
        if rows * size_of::<u32>() <= self.rows_bytes_max {
            if self.rows.is_empty() {
                self.rows.reserve(STATES * width);
            }
            self.rows.resize(rows, UNKNOWN);
            let after = self.stepper.compute(state, action);
            self.rows[place] = after;
            return after;
        }
        self.step_without_row(state, action)
    }

    fn step_without_row(&mut self, state: u32, action: u32) -> u32 {
        if self.recent.is_empty() {
            self.recent = vec![(u64::MAX, ILLEGAL); self.recent_mask + 1];
        }
        let question = u64::from(state) << 32 | u64::from(action);
        let mixed = question.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        let place = usize::try_from(mixed).expect("24 bits") & self.recent_mask;
        let (asked, known) = self.recent[place];
        if asked == question {
            return known;
        }
        let after = self.stepper.compute(state, action);
        self.recent[place] = (question, after);
        after
    }

    /// Whether an action is legal in a state and does not change it.
    pub(crate) fn is_loop(&mut self, state: u32, action: u32) -> bool {
        self.step(state, action) == state
    }

    /// Returns the number of reachable states, or `None` if there are more than `most`.
    pub(crate) fn all_states(&mut self, most: u32) -> Option<u32> {
        let actions = u32::try_from(self.manners.len()).expect("fewer than operations");
        let (mut known, mut state) = (1, 0);
        while state < known {
            for action in 0..actions {
                let after = self.step(state, action);
                if after != ILLEGAL {
                    // States are numbered in the order in which they are met.
                    known = known.max(after + 1);
                }
                if known > most {
                    return None;
                }
            }
            state += 1;
        }
        Some(known)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.rows.capacity() * size_of::<u32>()
            + self.recent.capacity() * size_of::<(u64, u32)>()
            + self.stepper.bytes()
    }
}
