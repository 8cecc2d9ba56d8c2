//! Knossos's unordered queue: a dequeue may return any element that is in it.
//!
//! A dequeue of unknown outcome may have taken any element. This matters only to a later dequeue
//! that finds the queue empty. The unknown dequeue can be postponed until just before that one,
//! when all elements must be removed anyway. It is therefore enough to let it take the smallest
//! element.

use std::collections::BTreeMap;

use super::queue::{QueueAction, QueueCall, Taken, distinct};
use crate::history::Operation;
use crate::model::{Model, Nature, Perform, Solution};
use crate::token::Token;

/// Unordered queues; see the [module](self).
#[derive(Clone, Copy, Debug)]
pub struct UnorderedQueue {
    /// Whether each value is checked as a separate object. This is possible if no dequeue finds a
    /// queue empty.
    by_value: bool,
}

/// One operation on one unordered queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct UnorderedAction(pub QueueAction);

impl UnorderedQueue {
    /// The model for this history.
    #[must_use]
    pub fn of(history: &[Operation<UnorderedAction>]) -> Self {
        let empty = QueueCall::Dequeue { taken: Taken::Nothing };
        Self { by_value: history.iter().all(|it| it.action.0.call != empty) }
    }
}

const fn value_of(action: &UnorderedAction) -> Option<Token> {
    match action.0.call {
        QueueCall::Enqueue { value } | QueueCall::Dequeue { taken: Taken::Value(value) } => {
            Some(value)
        }
        QueueCall::Dequeue { taken: Taken::Nothing | Taken::Unknown } => None,
    }
}

impl Model for UnorderedQueue {
    type Action = UnorderedAction;
    /// The elements, sorted.
    type State = Vec<Token>;
    type Key = (Token, Option<Token>);

    fn key(&self, action: &UnorderedAction) -> Self::Key {
        (action.0.key, value_of(action).filter(|_| self.by_value))
    }

    fn initial(&self) -> Vec<Token> {
        Vec::new()
    }

    fn step(&self, state: &Vec<Token>, action: &UnorderedAction) -> Option<Vec<Token>> {
        let without = |at: usize| [&state[..at], &state[at + 1..]].concat();
        match action.0.call {
            QueueCall::Enqueue { value } => {
                let at = state.partition_point(|other| *other < value);
                Some([&state[..at], &[value], &state[at..]].concat())
            }
            QueueCall::Dequeue { taken: Taken::Value(value) } => {
                state.binary_search(&value).ok().map(without)
            }
            QueueCall::Dequeue { taken: Taken::Nothing } => state.is_empty().then(Vec::new),
            QueueCall::Dequeue { taken: Taken::Unknown } => (!state.is_empty()).then(|| without(0)),
        }
    }

    fn solve(&self, partition: &[Operation<UnorderedAction>]) -> Option<Solution<UnorderedAction>> {
        distinct::solve(partition, |action| action.0.call, false)
    }

    fn nature(&self, action: &UnorderedAction) -> Nature {
        match action.0.call {
            QueueCall::Enqueue { .. } => Nature::Total,
            QueueCall::Dequeue { taken: Taken::Nothing } => Nature::Pure,
            QueueCall::Dequeue { .. } => Nature::Partial,
        }
    }

    fn depends(&self, dependent: &UnorderedAction, writer: &UnorderedAction) -> bool {
        self.nature(dependent) != Nature::Total && self.nature(writer) != Nature::Pure
    }
}

impl Perform for UnorderedAction {
    /// For each queue, the number of copies of each value that it holds.
    type Whole = BTreeMap<Token, BTreeMap<Token, usize>>;

    fn perform(&self, queues: &mut Self::Whole) -> bool {
        let queue = queues.entry(self.0.key).or_default();
        let taken = match self.0.call {
            QueueCall::Enqueue { value } => {
                *queue.entry(value).or_default() += 1;
                return true;
            }
            QueueCall::Dequeue { taken: Taken::Nothing } => return queue.is_empty(),
            QueueCall::Dequeue { taken: Taken::Value(value) } => Some(value),
            QueueCall::Dequeue { taken: Taken::Unknown } => queue.keys().next().copied(),
        };
        let Some((value, count)) = taken.and_then(|it| queue.remove_entry(&it)) else {
            return false;
        };
        queue.extend((count > 1).then_some((value, count - 1)));
        true
    }
}
