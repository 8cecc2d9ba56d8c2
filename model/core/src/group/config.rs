//! The configuration of a replica: its id, limits and options.

use super::snapshot::Trim;
use super::timing::{Lease, Timing};
use crate::ids::{ReplicaId, Tick};
use crate::quorum::ReplicaSet;

/// A replica's id, and the limits and options of its group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Config {
    /// The id of this replica.
    pub id: ReplicaId,
    /// The initial voters. A configuration in the log overrides them.
    pub voters: ReplicaSet,
    /// The ids of all log replicas (witnesses), including those that may join later. A replica
    /// never changes between log replica and storage replica.
    pub log_replicas: ReplicaSet,
    /// A follower campaigns when it has not heard from a leader for this long, plus a random jitter
    /// of up to the same length (section 9.3).
    pub election_timeout: Tick,
    /// A leader sends a heartbeat to each peer at least this often.
    pub heartbeat_interval: Tick,
    /// The maximum number of entries in one append. A lagging peer gets several appends.
    pub append_entries_max: u64,
    /// The leader stops sending appends to a peer that has this many unacknowledged entries. The
    /// last append may overshoot the limit, by less than [`Config::append_entries_max`].
    pub inflight_entries_max: u64,
    /// The first action of a newly elected leader.
    pub at_election: AtElection,
    /// When followers learn that the commit index moved.
    pub announce_commit: AnnounceCommit,
    /// Pre-vote, check-quorum and leases.
    pub timing: Timing,
    /// The policy for trimming old entries from the front of the log.
    pub trim: Trim,
}

impl Config {
    /// Returns the server's default configuration for replica `id` in a group whose initial voters
    /// are `voters`.
    ///
    /// A leader sends a heartbeat every 50 ms, and a follower campaigns after 300 to 600 ms without one.
    /// Pre-vote and check-quorum are on. A majority confirms every read, so no clock affects safety. Logs are
    /// trimmed up to the lowest checkpoint.
    ///
    /// A lease saves that confirmation, but gives stale reads if a machine is paused together with its clock:
    ///
    /// ```
    /// use ringleader_core::group::{Config, Lease};
    /// use ringleader_core::ids::ReplicaId;
    /// use ringleader_core::quorum::ReplicaSet;
    ///
    /// let mut config = Config::new(ReplicaId(0), ReplicaSet::first(3));
    /// config.timing.lease = Some(Lease::USUAL);
    /// ```
    #[must_use]
    pub fn new(id: ReplicaId, voters: ReplicaSet) -> Self {
        Self {
            id,
            voters,
            log_replicas: ReplicaSet::default(),
            election_timeout: Tick(300_000),
            heartbeat_interval: Tick(50_000),
            // 64 puts of 1 KiB fill a loopback segment.
            append_entries_max: 64,
            // At 100,000 puts per second, this allows 10 ms of writes to be in flight.
            inflight_entries_max: 1024,
            at_election: AtElection::AppendNoOp,
            announce_commit: AnnounceCommit::WithNextAppend,
            timing: Timing {
                evidence: Some(Tick(150_000)),
                quorum_timeout: Some(Tick(600_000)),
                lease: None,
                // Another replica may have a lease, as during a change of that setting.
                promise: Some(Lease::USUAL.wait()),
            },
            trim: Trim::BelowEveryCheckpoint,
        }
    }
}

/// The first action of a newly elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AtElection {
    /// Appends a no-op entry, which commits the entries left by earlier terms (section 8).
    AppendNoOp,
    /// Appends nothing until the first command arrives. Reads have to wait for that command too.
    Wait,
}

/// When followers learn that the commit index moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AnnounceCommit {
    /// Immediately, in a separate message.
    AtOnce,
    /// With the next append or heartbeat.
    WithNextAppend,
}
