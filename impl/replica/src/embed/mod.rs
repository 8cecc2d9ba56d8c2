//! Turns an application's [`StateMachine`] or [`DiskStateMachine`] into the state of a [`Host`](crate::host::Host).
//!
//! Applications use this module through one of two drivers: `ringleader_node::embed` runs the
//! machine over TCP, and `ringleader_sim::embed` runs it in a simulation with faults. Apart from
//! the traits and their types, everything here is meant only for those two drivers.
//!
//! A [`Caller`] numbers a batch of commands and encodes it as a [`Request`]. The host replicates
//! the request, and the state applies it unless the session table shows that it was applied before.
//! The caller resends the same request until a [`Response`] arrives.
//!
//! | Module | Contents |
//! |---|---|
//! | `machine` | the two traits, and the guard against their panics |
//! | `context` | the index, the time, the timers and the events of a command |
//! | `typed` | the same traits for types that serde encodes |
//! | `application` | the common interface to both kinds of machine |
//! | `keeper`, `workers` | the trips of a machine to other threads |
//! | `feed` | the recent events, for watchers |
//! | `encoding` | requests, responses, and the integers and byte strings of a snapshot |
//! | `sessions` | the replicated table of answers, which makes retried commands apply once and in order |
//! | `members` | the replicated list of members and their addresses |
//! | `identity` | the id that distinguishes a cluster from an earlier one with the same settings |
//! | `caller` | the client's side of a session |
//! | `bridge` | local, unreplicated data that the state passes to the member that runs it |
//! | `summary` | what a member has computed up to a comparison, for the other members to check |
//! | `bookkeeping` | the library's own replicated state, and its image in the store |
//! | `backup` | the backup file, and the first snapshot of a cluster that is created from a backup |
//! | `state` | the adapter for a machine in memory |
//! | `replay` | the same state without a host, for the model check of an application |
//! | `on_disk` | the adapter for a machine with its own storage, and the transfer of its snapshots |

mod application;
pub mod backup;
mod bookkeeping;
mod bridge;
mod caller;
mod context;
mod encoding;
mod feed;
mod identity;
mod keeper;
mod machine;
mod members;
mod on_disk;
mod replay;
mod sessions;
mod state;
mod summary;
pub mod typed;
mod workers;

pub use application::{Application, EmbeddedState, InMemory};
pub use bookkeeping::{Bookkeeping, Limits, Timeline};
pub use bridge::Bridge;
pub use caller::{Call, Caller};
pub use context::{Context, micros_of};
pub use encoding::{ANSWERS_BYTES_MAX, BYTES_MAX, CommandId, Commands, Items, Request, Response};
pub use feed::{Feed, Watched};
pub use identity::{Lineage, Origin};
pub use keeper::{Errand, Place};
pub use machine::guarded;
pub use machine::{Batch, BoxError, DiskStateMachine, Frozen, Halt, Records, StateMachine};
pub use members::{Amendment, Members, NEEDS_TABLE, NO_FREE_SLOT, OUTDATED, TableEdit};
pub use on_disk::OnDisk;
pub use replay::Replay;
pub use state::Embedded;
pub use workers::{Job, Workers};

use ringleader_core::group::{Config, Timing};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::GroupId;

/// The Raft group with which an embedded cluster is founded. A founder's slot in it equals its id.
pub const GROUP: GroupId = GroupId(0);

/// Returns the Raft settings that the server uses, with one tick per microsecond. Leader leases are
/// off, so reads are linearizable however the clocks behave.
#[must_use]
pub fn group_config(id: ReplicaId, founders: ReplicaSet, election_timeout: Tick) -> Config {
    Config {
        election_timeout,
        heartbeat_interval: Tick(election_timeout.0 / 6),
        timing: Timing {
            evidence: Some(Tick(election_timeout.0 / 2)),
            quorum_timeout: Some(Tick(election_timeout.0 * 2)),
            lease: None,
            promise: None,
        },
        ..Config::new(id, founders)
    }
}
