//! A model with one set for each key, with add, remove, contains and read. Every set starts empty.
//!
//! The state is the whole set, so this model suits sets of hundreds of elements, not millions.

use std::collections::BTreeSet;

use crate::model::{Model, Nature};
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
        seen: BTreeSet<Token>,
    },
}

impl Model for Set {
    type Action = SetAction;
    type State = BTreeSet<Token>;
    type Key = Token;

    fn key(&self, action: &SetAction) -> Token {
        action.key
    }

    fn initial(&self) -> BTreeSet<Token> {
        BTreeSet::new()
    }

    fn step(&self, state: &BTreeSet<Token>, action: &SetAction) -> Option<BTreeSet<Token>> {
        match &action.call {
            SetCall::Add { value } => {
                let mut state = state.clone();
                state.insert(*value);
                Some(state)
            }
            SetCall::Remove { value } => {
                let mut state = state.clone();
                state.remove(value);
                Some(state)
            }
            SetCall::Contains { value, seen } => {
                (state.contains(value) == *seen).then(|| state.clone())
            }
            SetCall::Read { seen } => (seen == state).then(|| state.clone()),
        }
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
