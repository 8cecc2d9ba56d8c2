//! A model with one FIFO queue for each key. Every queue starts empty.
//!
//! The state is the whole queue. Concurrent enqueues whose values have not been dequeued yet may be
//! in any order, and each order is a separate state. The check is therefore slow with many clients.

use std::collections::VecDeque;

use crate::model::{Model, Nature};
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

impl Model for Queue {
    type Action = QueueAction;
    type State = VecDeque<Token>;
    type Key = Token;

    fn key(&self, action: &QueueAction) -> Token {
        action.key
    }

    fn initial(&self) -> VecDeque<Token> {
        VecDeque::new()
    }

    fn step(&self, state: &VecDeque<Token>, action: &QueueAction) -> Option<VecDeque<Token>> {
        let first = state.front().copied();
        let fits = match action.call {
            QueueCall::Enqueue { .. } | QueueCall::Dequeue { taken: Taken::Unknown } => true,
            QueueCall::Dequeue { taken: Taken::Value(value) } => first == Some(value),
            QueueCall::Dequeue { taken: Taken::Nothing } => first.is_none(),
        };
        if !fits {
            return None;
        }
        let mut state = state.clone();
        match action.call {
            QueueCall::Enqueue { value } => state.push_back(value),
            QueueCall::Dequeue { .. } => drop(state.pop_front()),
        }
        Some(state)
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
