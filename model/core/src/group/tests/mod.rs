//! The group's five kinds of tests: golden transcripts, checks of individual sentences of the Raft
//! paper, properties over arbitrary inputs, a comparison of the log with a naive reference, and
//! long random runs.

extern crate std;

mod broken;
mod invariants;
mod known;
mod laws;
mod log_reference;
mod paper;
mod pull;
mod random;
mod snapshots;
mod stories;
