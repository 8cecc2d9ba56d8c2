//! Turns an application's [`StateMachine`] or [`DiskStateMachine`] into the state of a [`Host`](crate::host::Host).
//!
//! Applications use `ringleader_node::embed`, which runs it over TCP, and `ringleader_sim::embed`, which
//! runs it under faults. Everything here but the two traits is for those two drivers.
//!
//! A [`Caller`] numbers a command and encodes it as a [`Request`]. The host replicates that, and
//! the state applies it unless its session table shows that it has done so before. The caller sends
//! the same request again until a [`Response`] arrives.
//!
//! | Module | Contents |
//! |---|---|
//! | `machine` | the two traits, and the guard against their panics |
//! | `encoding` | requests, responses, and the integers and byte strings of a snapshot |
//! | `sessions` | the replicated table of answers, which makes a retry apply once |
//! | `members` | the replicated list of members and their addresses |
//! | `caller` | the client's side of a session |
//! | `ledger` | the sessions and members of either adapter, and their image in the store |
//! | `state` | the adapter for a machine in memory |
//! | `on_disk` | the adapter for a machine with its own storage, and the transfer of its snapshots |

mod caller;
mod encoding;
mod ledger;
mod machine;
mod members;
mod on_disk;
mod sessions;
mod state;

#[doc(hidden)]
pub use caller::{Call, Caller};
#[doc(hidden)]
pub use encoding::{BYTES_MAX, CommandId, Request, Response};
#[doc(hidden)]
pub use ledger::{EmbeddedState, Limits};
pub use machine::{BoxError, DiskStateMachine, Records, StateMachine};
#[doc(hidden)]
pub use members::{Members, NEEDS_TABLE, NO_FREE_SLOT, OUTDATED, TableEdit};
#[doc(hidden)]
pub use on_disk::{Job, OnDisk, Workers};
#[doc(hidden)]
pub use state::Embedded;

use ringleader_core::group::{Config, Timing};
use ringleader_core::host::GroupId;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;

/// The one group of an embedded cluster. A member's id is its node id.
#[doc(hidden)]
pub const GROUP: GroupId = GroupId(0);

/// The server's Raft settings, with ticks of a microsecond. There are no leader leases, so reads are
/// linearizable whatever the clocks do.
#[doc(hidden)]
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
