//! Turns a [`StateMachine`] of four methods into the state of a [`Host`](crate::host::Host).
//!
//! Applications use `ringleader_node::embed`, which runs it over TCP, and `ringleader_sim::embed`, which
//! runs it under faults. Everything here but the trait is for those two drivers.
//!
//! A [`Caller`] numbers a command and encodes it as a [`Request`]. The host replicates that, and
//! [`Embedded`] applies it unless its session table shows that it has done so before. The caller sends
//! the same request again until a [`Response`] arrives.
//!
//! | Module | Contents |
//! |---|---|
//! | `encoding` | requests, responses, and the integers and byte strings of a snapshot |
//! | `sessions` | the replicated table of answers, which makes a retry apply once |
//! | `caller` | the client's side of a session |
//! | `state` | the adapter, and its snapshots in the store |

mod caller;
mod encoding;
mod sessions;
mod state;

#[doc(hidden)]
pub use caller::{Call, Caller};
#[doc(hidden)]
pub use encoding::{BYTES_MAX, CommandId, Members, Request, Response};
#[doc(hidden)]
pub use state::{Embedded, Limits};

use ringleader_core::group::{Config, Timing};
use ringleader_core::host::GroupId;
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;

/// Any error.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The state that every member of a cluster holds a copy of. It lives in memory; the library stores its
/// commands and snapshots.
///
/// All methods run on the thread that also sends heartbeats. One that takes longer than the election
/// timeout costs a leader its leadership.
pub trait StateMachine {
    /// Changes the state and returns the answer for the caller.
    ///
    /// Every member applies the same commands in the same order, and again after a restart. So the result
    /// must depend on nothing but the state and the command: no clock, no random number, no I/O and no
    /// iteration over a `HashMap`. Answer an invalid command with an error of your own, because a panic
    /// stops every member.
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;

    /// Answers a query without changing the state. A panic fails only that query.
    fn query(&self, query: &[u8]) -> Vec<u8>;

    /// Encodes the whole state. The library adds a checksum, and stores and sends it in parts.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state by what [`StateMachine::snapshot`] has returned, here or on another member.
    ///
    /// # Errors
    /// When the snapshot cannot be decoded, such as one of a later release. The member stops.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

/// The one group of an embedded cluster. A member's id is both its node id and its replica id.
pub const GROUP: GroupId = GroupId(0);

/// The server's Raft settings, with ticks of a microsecond. There are no leader leases, so reads are
/// linearizable whatever the clocks do.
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
