//! Consistency levels besides linearizability.
//!
//! | level | requires | decided by | limits |
//! |---|---|---|---|
//! | linearizable | one copy of the data, in real-time order | [`check`](crate::check) | |
//! | sequential | one copy, in the order of each process | [`sequential`] | all keys at once; exponential in the number of processes |
//! | session guarantees | a consistent view within each process | [`session`] | cells, distinct values, key by key |
//! | causal, causal+ | no read misses a write on which it depends | [`causal`] | cells, distinct values |
//! | convergence | reads agree once the writes have stopped | [`convergence`] | cells, sets, siblings |
//! | read uncommitted to strict serializable | no forbidden anomaly | [`isolation`] | may be undecided if versions are not known |

pub mod causal;
pub mod convergence;
pub mod isolation;
pub mod sequential;
pub mod session;
mod sources;
