//! A model with one set for each key, with add, remove, contains and read. Every set starts empty.

mod elements;
mod growing;
mod races;

pub use elements::Elements;

use crate::history::Operation;
use crate::model::{Foresight, Guide, Lead, Model, Nature, Solution};
use crate::token::Token;

/// Sets; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Set;

/// One operation on one set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SetAction {
    /// The set.
    pub key: Token,
    /// The request and its result.
    pub call: SetCall,
}

/// A request on a set, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SetCall {
    /// Put an element in, if it is not there.
    Add {
        /// The element.
        value: Token,
    },
    /// Take an element out, if it is there.
    Remove {
        /// The element.
        value: Token,
    },
    /// Test whether the set contains an element.
    Contains {
        /// The element.
        value: Token,
        /// Whether the element was present. Meaningless if the outcome is unknown.
        seen: bool,
    },
    /// Read all elements.
    Read {
        /// The result of the read. Meaningless if the outcome is unknown.
        seen: Elements,
    },
}

impl Model for Set {
    type Action = SetAction;
    type State = Elements;
    type Key = Token;

    fn key(&self, action: &SetAction) -> Token {
        action.key
    }

    fn initial(&self) -> Elements {
        Elements::default()
    }

    fn step(&self, state: &Elements, action: &SetAction) -> Option<Elements> {
        match &action.call {
            SetCall::Add { value } => Some(state.with(*value, true)),
            SetCall::Remove { value } => Some(state.with(*value, false)),
            SetCall::Contains { value, seen } => {
                (state.contains(*value) == *seen).then(|| state.clone())
            }
            SetCall::Read { seen } => (seen == state).then(|| state.clone()),
        }
    }

    fn solve(&self, partition: &[Operation<SetAction>]) -> Option<Solution<SetAction>> {
        growing::solve(partition)
    }

    /// Writes of different elements commute. So a write is needed only for the element of the operation
    /// that returns, or to reach what a read saw, and the elements of a read can change in any one order.
    fn guide(&self, _: &[Operation<SetAction>]) -> Option<Guide<Elements, SetAction>> {
        Some(Box::new(|state, goal, is_returning| {
            let value = match &goal.call {
                SetCall::Read { seen } => match seen.difference(state) {
                    Some(value) => value,
                    None => return Lead::Any,
                },
                _ if !is_returning => return Lead::Nothing,
                SetCall::Add { value }
                | SetCall::Remove { value }
                | SetCall::Contains { value, .. } => *value,
            };
            let call = if state.contains(value) {
                SetCall::Remove { value }
            } else {
                SetCall::Add { value }
            };
            Lead::Only(SetAction { key: goal.key, call })
        }))
    }

    fn foresee(&self, _: &Elements, partition: &[Operation<SetAction>]) -> Foresight<SetAction> {
        Foresight { implied: races::settlements(partition), ..Foresight::default() }
    }

    fn reveals(&self, action: &SetAction) -> Option<Elements> {
        if let SetCall::Read { seen } = &action.call { Some(seen.clone()) } else { None }
    }

    fn nature(&self, action: &SetAction) -> Nature {
        match action.call {
            SetCall::Add { .. } | SetCall::Remove { .. } => Nature::Total,
            SetCall::Contains { .. } | SetCall::Read { .. } => Nature::Pure,
        }
    }

    fn depends(&self, dependent: &SetAction, writer: &SetAction) -> bool {
        let (SetCall::Add { value: written } | SetCall::Remove { value: written }) = writer.call
        else {
            return false;
        };
        match dependent.call {
            SetCall::Add { .. } | SetCall::Remove { .. } => false,
            SetCall::Contains { value, .. } => value == written,
            SetCall::Read { .. } => true,
        }
    }
}
