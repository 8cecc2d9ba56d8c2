//! Five kinds of tests of the group: golden transcripts, the paper sentence by sentence, laws over
//! arbitrary inputs, the log against a naive reference, and long random runs.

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
