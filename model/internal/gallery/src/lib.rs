//! Models of well-known protocols, each in under 200 lines. Read them as examples, or run them with
//! `cargo run -p ringleader-gallery -- check`.
//!
//! | Module | Written as | Shows |
//! |---|---|---|
//! | [`two_phase`] | A stateright model | Refinement, deadlock, a property of steps, symmetry, fairness for each process |
//! | [`paxos`] | A stateright model | Refinement, and a published bug |
//! | [`chord`] | A stateright model | "Eventually always", and a published bug |
//! | [`lease`] | A `Process` | Clocks, a disk, crashes, and a published bug |
//!
//! `proofs/two_phase.proof` proves two-phase commit correct for any number of processes.
#![forbid(unsafe_code)]

pub mod chord;
pub mod lease;
pub mod paxos;
pub mod two_phase;
