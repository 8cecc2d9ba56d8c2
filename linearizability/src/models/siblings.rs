//! The operations on a value with siblings, which are values that were written concurrently. Such a
//! value is checked only for convergence.

use std::collections::BTreeSet;

use crate::token::Token;

/// One operation on a value with siblings.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SiblingAction {
    /// The key.
    pub key: Token,
    /// The request and its result.
    pub call: SiblingCall,
}

/// A request on a value with siblings, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SiblingCall {
    /// Read all siblings.
    Get {
        /// The siblings that were read. Meaningless if the outcome is unknown.
        seen: BTreeSet<Token>,
    },
    /// Add a sibling that replaces the siblings which the client had read.
    Put {
        /// The value.
        value: Token,
        /// The values that the new sibling replaces.
        context: BTreeSet<Token>,
    },
}
