//! The states that a key can have held while an operation ran.
//!
//! The history is cut at the operation's return, and the operation itself becomes optional. A *probe*
//! with the same interval is added, which is legal in every state that has not been found yet. Each
//! linearization then shows one more state, and when there is none, all have been found.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::checker::{Budget, Verdict, check_by_search, since};
use crate::history::Operation;
use crate::model::{Access, Model, Nature};

/// How many states a sentence lists.
const LISTED_MAX: usize = 6;

/// States, and whether there are no others.
pub(super) struct Possible<S> {
    pub(super) states: Vec<S>,
    pub(super) is_complete: bool,
}

/// A model in which the action `None` is the probe.
struct Probed<'a, M: Model> {
    model: &'a M,
    found: Mutex<Vec<M::State>>,
}

impl<M: Model> Probed<'_, M> {
    fn found(&self) -> MutexGuard<'_, Vec<M::State>> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M: Model> Model for Probed<'_, M> {
    type Action = Option<M::Action>;
    type State = M::State;
    type Key = ();

    fn key(&self, _: &Self::Action) {}

    fn initial(&self) -> M::State {
        self.model.initial()
    }

    fn step(&self, state: &M::State, action: &Self::Action) -> Option<M::State> {
        match action {
            Some(action) => self.model.step(state, action),
            None => (!self.found().contains(state)).then(|| state.clone()),
        }
    }

    fn nature(&self, action: &Self::Action) -> Nature {
        action.as_ref().map_or(Nature::Pure, |action| self.model.nature(action))
    }

    fn access(&self, action: &Self::Action) -> Access {
        action.as_ref().map_or(Access::Other, |action| self.model.access(action))
    }
}

/// What the key of `operations` can have held while `failing`, one of them, ran. `None` if the budget
/// is too small, or if the others have no order by themselves.
pub(super) fn during<M: Model>(
    operations: &[&Operation<M::Action>],
    failing: &Operation<M::Action>,
    model: &M,
    budget: &Budget,
) -> Option<Possible<M::State>> {
    let (start, end) = (Instant::now(), failing.returned?);
    let probe = Operation::new(failing.process, None, failing.invoked, Some(end));
    let cut = operations.iter().filter(|it| it.invoked <= end).map(|it| {
        let returned = it.returned.filter(|at| *at <= end && !std::ptr::eq(*it, failing));
        Operation::new(it.process, Some(it.action.clone()), it.invoked, returned)
    });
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
        let mut before = order.iter().map_while(|at| history[*at].action.as_ref());
        let state = before.try_fold(model.initial(), |state, action| model.step(&state, action))?;
        probed.found().push(state);
    };
    let states = std::mem::take(&mut *probed.found());
    (!states.is_empty()).then_some(Possible { states, is_complete })
}
