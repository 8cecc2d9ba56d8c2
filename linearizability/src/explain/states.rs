//! Finds the states that a key could have held while an operation was running.
//!
//! The history is cut at the operation's return, and the operation itself becomes optional. A
//! *probe* is added: an operation with the same interval that is legal in every state that has not
//! been found yet. Each linearization then reveals one more state. When no linearization is left,
//! all states have been found.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::checker::{Budget, Verdict, check_by_search, since};
use crate::erased::{ErasedModel, ErasedOperation, INITIAL};
use crate::history::Operation;
use crate::model::{Access, Model, Nature};

/// The maximum number of states that a sentence lists.
const LISTED_MAX: usize = 6;

/// The states that were found, and whether the list is complete.
pub(super) struct Possible {
    pub(super) states: Vec<u32>,
    pub(super) is_complete: bool,
}

/// A model in which the action `None` is the probe.
struct Probed<'a> {
    model: &'a dyn ErasedModel,
    found: Mutex<Vec<u32>>,
}

impl Probed<'_> {
    fn found(&self) -> MutexGuard<'_, Vec<u32>> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Model for Probed<'_> {
    type Action = Option<usize>;
    type State = u32;
    type Key = ();

    fn key(&self, _: &Self::Action) {}

    fn initial(&self) -> u32 {
        INITIAL
    }

    fn step(&self, state: &u32, action: &Self::Action) -> Option<u32> {
        match action {
            Some(action) => self.model.step(*state, *action),
            None => (!self.found().contains(state)).then_some(*state),
        }
    }

    fn nature(&self, action: &Self::Action) -> Nature {
        action.map_or(Nature::Pure, |action| self.model.nature(action))
    }

    fn access(&self, action: &Self::Action) -> Access {
        action.map_or(Access::Other, |action| self.model.access(action))
    }
}

/// Returns the states that the key of `operations` could have held while `failing`, which is one of
/// them, was running. Returns `None` if the budget is too small, or if the other operations have no
/// legal order even without `failing`.
pub(super) fn during(
    operations: &[ErasedOperation],
    failing: &ErasedOperation,
    model: &dyn ErasedModel,
    budget: &Budget,
) -> Option<Possible> {
    let (start, end) = (Instant::now(), failing.returned?);
    let probe = Operation::new(failing.process, None, failing.invoked, Some(end));
    let mut cut: Vec<_> = operations.iter().filter(|it| it.invoked <= end).cloned().collect();
    for it in &mut cut {
        it.returned = it.returned.filter(|at| *at <= end && it.action != failing.action);
    }
    model.unify(&mut cut);
    let cut = cut.iter().map(|it| it.with_action(Some(it.action)));
    let probed = Probed { model, found: Mutex::new(Vec::new()) };
    let matters = |it: &Operation<_>| it.is_known() || probed.nature(&it.action) != Nature::Pure;
    let history: Vec<_> = cut.filter(matters).chain([probe]).collect();
    let is_complete = loop {
        let order = match check_by_search(&history, &probed, &since(budget, start)) {
            Verdict::Legal(legal) => legal.order,
            Verdict::Illegal(_) => break true,
            Verdict::Undecided(_) => return None,
        };
        if probed.found().len() == LISTED_MAX {
            break false;
        }
        let mut before = order.iter().map_while(|at| history[*at].action);
        let state = before.try_fold(INITIAL, |state, action| model.step(state, action))?;
        probed.found().push(state);
    };
    let states = std::mem::take(&mut *probed.found());
    (!states.is_empty()).then_some(Possible { states, is_complete })
}
