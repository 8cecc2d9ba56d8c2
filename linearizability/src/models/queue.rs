//! A model with one FIFO queue for each key. Every queue starts empty.
//!
//! A queue of distinct values needs no search. With repeated values, each order of the concurrent
//! enqueues whose values are still in the queue is a separate state, so the search can be slow.

pub(super) mod distinct;

use super::trie::Trie;
use crate::history::Operation;
use crate::model::{Model, Nature, Solution};
use crate::token::Token;

/// Queues; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Queue;

/// One operation on one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct QueueAction {
    /// The queue.
    pub key: Token,
    /// The request and its result.
    pub call: QueueCall,
}

/// A request on a queue, and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum QueueCall {
    /// Put a value at the end.
    Enqueue {
        /// The value.
        value: Token,
    },
    /// Take the first value.
    Dequeue {
        /// The result of the dequeue.
        taken: Taken,
    },
}

/// The result of a dequeue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Taken {
    /// The dequeue returned this value.
    Value(Token),
    /// The queue was empty.
    Nothing,
    /// The result is unknown. The dequeue removed the first value, if there was one.
    Unknown,
}

/// The values in a queue, as an immutable list whose copies share their memory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Waiting(Trie<Token>);

impl Waiting {
    /// Iterates over the values, from the first to the last.
    pub fn iter(&self) -> impl Iterator<Item = Token> {
        self.0.iter().map(|(_, value)| value)
    }
}

impl Model for Queue {
    type Action = QueueAction;
    type State = Waiting;
    type Key = Token;

    fn key(&self, action: &QueueAction) -> Token {
        action.key
    }

    fn initial(&self) -> Waiting {
        Waiting(Trie::Empty)
    }

    fn step(&self, Waiting(values): &Waiting, action: &QueueAction) -> Option<Waiting> {
        let taken = match action.call {
            QueueCall::Dequeue { taken } => taken,
            QueueCall::Enqueue { value } => {
                let place = values.end(1).map_or(0, |(last, _)| last + 1);
                return Some(Waiting(values.with(place, Some(value))));
            }
        };
        match values.end(0) {
            None => matches!(taken, Taken::Nothing | Taken::Unknown).then(|| self.initial()),
            Some((place, first)) => (taken == Taken::Value(first) || taken == Taken::Unknown)
                .then(|| Waiting(values.with(place, None))),
        }
    }

    fn solve(&self, partition: &[Operation<QueueAction>]) -> Option<Solution<QueueAction>> {
        distinct::solve(partition, |action| action.call, true)
    }

    fn nature(&self, action: &QueueAction) -> Nature {
        match action.call {
            QueueCall::Enqueue { .. } | QueueCall::Dequeue { taken: Taken::Unknown } => {
                Nature::Total
            }
            QueueCall::Dequeue { taken: Taken::Value(_) } => Nature::Partial,
            QueueCall::Dequeue { taken: Taken::Nothing } => Nature::Pure,
        }
    }

    fn depends(&self, dependent: &QueueAction, writer: &QueueAction) -> bool {
        self.nature(dependent) != Nature::Total && self.nature(writer) != Nature::Pure
    }
}
