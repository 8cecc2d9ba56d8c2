//! One mutex for each key. It starts free, and only the process that acquired it can release it.

use crate::model::{Model, Nature};
use crate::token::Token;

/// Mutexes; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex;

/// One operation on one mutex.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MutexAction {
    /// The mutex.
    pub key: Token,
    /// The client.
    pub process: u64,
    /// The request and its result.
    pub call: MutexCall,
}

/// A request on a mutex, and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MutexCall {
    /// The client acquired the mutex.
    Acquire,
    /// The client failed to acquire the mutex, because it was held.
    Refused,
    /// The client released the mutex.
    Release,
}

impl Model for Mutex {
    type Action = MutexAction;
    /// The holder.
    type State = Option<u64>;
    type Key = Token;

    fn key(&self, action: &MutexAction) -> Token {
        action.key
    }

    fn initial(&self) -> Option<u64> {
        None
    }

    fn step(&self, holder: &Option<u64>, action: &MutexAction) -> Option<Option<u64>> {
        match action.call {
            MutexCall::Acquire => holder.is_none().then_some(Some(action.process)),
            MutexCall::Refused => holder.is_some().then_some(*holder),
            MutexCall::Release => (*holder == Some(action.process)).then_some(None),
        }
    }

    fn nature(&self, action: &MutexAction) -> Nature {
        match action.call {
            MutexCall::Acquire | MutexCall::Release => Nature::Partial,
            MutexCall::Refused => Nature::Pure,
        }
    }
}
