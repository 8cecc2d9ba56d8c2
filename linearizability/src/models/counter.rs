//! A model with one counter for each key. An operation either adds a number, possibly returning the
//! new sum, or reads the sum. Every counter starts at 0 and never wraps.

use std::cmp::Ordering;

use crate::history::Operation;
use crate::model::{Guide, Lead, Model, Nature};
use crate::token::Token;

/// Counters; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter;

/// One operation on one counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CounterAction {
    /// The counter.
    pub key: Token,
    /// The request and its result.
    pub call: CounterCall,
}

/// A request on a counter, and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CounterCall {
    /// Add a number.
    Add {
        /// The number.
        amount: i64,
        /// The sum afterwards, if the system reported it.
        sum: Option<i64>,
    },
    /// Read the sum.
    Read {
        /// The result of the read. Meaningless if the outcome is unknown.
        seen: i64,
    },
}

impl Model for Counter {
    type Action = CounterAction;
    /// A sum of 64-bit numbers. No history is long enough to overflow 128 bits.
    type State = i128;
    type Key = Token;

    fn key(&self, action: &CounterAction) -> Token {
        action.key
    }

    fn initial(&self) -> i128 {
        0
    }

    fn step(&self, state: &i128, action: &CounterAction) -> Option<i128> {
        match action.call {
            CounterCall::Add { amount, sum } => {
                let after = state + i128::from(amount);
                sum.is_none_or(|sum| i128::from(sum) == after).then_some(after)
            }
            CounterCall::Read { seen } => (i128::from(seen) == *state).then_some(*state),
        }
    }

    fn nature(&self, action: &CounterAction) -> Nature {
        match action.call {
            CounterCall::Add { amount: 0, .. } | CounterCall::Read { .. } => Nature::Pure,
            CounterCall::Add { sum: None, .. } => Nature::Total,
            CounterCall::Add { sum: Some(_), .. } => Nature::Partial,
        }
    }

    /// Adds without a sum commute, so they are needed only to reach a sum that an operation reports.
    fn guide(&self, partition: &[Operation<CounterAction>]) -> Option<Guide<i128, CounterAction>> {
        let has = |sign: i64| {
            let is_such =
                |call| matches!(call, CounterCall::Add { amount, .. } if amount.signum() == sign);
            partition.iter().any(|it| is_such(it.action.call))
        };
        let (rises, falls) = (has(1), has(-1));
        Some(Box::new(move |state, goal, _| {
            let needed = match goal.call {
                CounterCall::Add { sum: None, .. } => return Lead::Nothing,
                CounterCall::Add { amount, sum: Some(sum) } => i128::from(sum) - i128::from(amount),
                CounterCall::Read { seen } => i128::from(seen),
            };
            match needed.cmp(state) {
                Ordering::Equal => Lead::Nothing,
                Ordering::Greater if rises => Lead::Any,
                Ordering::Less if falls => Lead::Any,
                Ordering::Greater | Ordering::Less => Lead::Hopeless,
            }
        }))
    }

    fn reveals(&self, action: &CounterAction) -> Option<i128> {
        match action.call {
            CounterCall::Add { sum, .. } => sum.map(i128::from),
            CounterCall::Read { seen } => Some(i128::from(seen)),
        }
    }

    fn depends(&self, dependent: &CounterAction, writer: &CounterAction) -> bool {
        self.nature(dependent) != Nature::Total && self.nature(writer) != Nature::Pure
    }
}
