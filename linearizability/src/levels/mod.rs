//! Consistency levels besides linearizability.
//!
//! | level | requires | decided by | limits |
//! |---|---|---|---|
//! | linearizable | one copy of the data, in real-time order | [`checker`](crate::checker) | |
//! | sequential | one copy, in the order of each process | [`sequential`] | all keys at once; exponential in the number of processes |
//! | session guarantees | a consistent view within each process | [`session`] | cells, distinct values, key by key |
//! | causal, causal+ | no read misses a write on which it depends | [`causal`] | cells, distinct values |
//! | convergence | reads agree once the writes have stopped | [`convergence`] | cells, sets, siblings |
//! | serializable, strict serializable | a serial order of the transactions | [`transactions`] | versions must be known |
//! | read uncommitted to strict serializable | no forbidden anomaly | [`isolation`] | may be undecided if versions are not known |

pub mod causal;
pub mod convergence;
pub mod isolation;
pub mod sequential;
pub mod session;
pub mod transactions;

use session::Guarantee;
use transactions::RealTime;

/// A consistency level that a history can be checked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Linearizability.
    Linearizable,
    /// Sequential consistency.
    Sequential,
    /// One session guarantee, or all four.
    Session(Option<Guarantee>),
    /// Convergence.
    Convergence,
    /// Serializability, strict or not.
    Transactions(RealTime),
}

impl Level {
    /// Returns the level's name on the command line.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Sequential => "sequential",
            Self::Session(None) => "session",
            Self::Session(Some(guarantee)) => guarantee.name(),
            Self::Convergence => "convergence",
            Self::Transactions(RealTime::Ignored) => "serializable",
            Self::Transactions(RealTime::Respected) => "strict-serializable",
        }
    }
}
