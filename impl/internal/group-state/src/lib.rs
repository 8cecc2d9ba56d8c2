//! The state machine adapter: it decodes log entries and queries, hands them to the tables, and encodes
//! the answers. The server and the simulator both run it. They also share the [`codec`] of requests,
//! [`control`], and the work that spans groups in [`routed`].
//!
//! The first byte of an entry says what the entry holds:
//!
//! | first byte | content | feature level |
//! |---|---|---|
//! | below `80` | a [`ringleader_table::wire::v1::Command`] | 1 |
//! | `81` | a [`ringleader_wire::cluster::Identity`]: fixes the cluster id and raises the feature level | 2 |
//! | `82` | a [`ringleader_table::wire::v2::Command`] | 2 |
//! | `83` | a [`ringleader_table::wire::v3::Command`] | 3 |
//! | `84` | a [`ringleader_protocols::control::Update`] of the control plane | 3 |
//! | `85` | a step of a recovery | 3 |
//! | `87` | the length in milliseconds of a clock jump that is in its hold-down period, followed by a transaction's version 3 command | 7 |
//!
//! A query is either a version 1 read, or a version 2 or 3 read preceded by that version's tag
//! byte.
//!
//! * `STATE-1` a replica never skips a committed entry: it stops at one that it cannot decode.
//! * `STATE-2` the size of an answer never stops a replica.

#![forbid(unsafe_code)]

pub mod cluster;
pub mod codec;
pub mod control;
mod control_entry;
mod entry;
mod reads;
pub mod recovery;
mod replicated;
pub mod routed;
mod schedule;

pub use entry::{CommandAnswer, ReadAnswer};
pub use replicated::{NodeState, TableState};
pub use schedule::WorkSchedule;

#[cfg(test)]
mod tests;
