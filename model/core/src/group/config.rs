//! The configuration of a replica: its id, limits and options.

use super::snapshot::Trim;
use super::timing::Timing;
use crate::ids::{ReplicaId, Tick};
use crate::quorum::ReplicaSet;

/// A replica's id, and the limits and options of its group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Config {
    /// This replica.
    pub id: ReplicaId,
    /// The initial voters. A configuration in the log overrides them.
    pub voters: ReplicaSet,
    /// The log replicas (witnesses), present or future. A replica never changes its kind.
    pub log_replicas: ReplicaSet,
    /// A follower campaigns after hearing from no leader for this long, plus jitter of the same
    /// size (section 9.3).
    pub election_timeout: Tick,
    /// A leader sends a heartbeat to each peer at least this often.
    pub heartbeat_interval: Tick,
    /// The maximum number of entries in one append. A lagging peer gets several appends.
    pub append_entries_max: u64,
    /// No further append is sent to a peer that has this many entries unacknowledged. The last
    /// one sent may exceed it, by less than [`Config::append_entries_max`].
    pub inflight_entries_max: u64,
    /// What a new leader does first.
    pub at_election: AtElection,
    /// When followers learn that the commit index moved.
    pub announce_commit: AnnounceCommit,
    /// Pre-vote, check-quorum and leases.
    pub timing: Timing,
    /// Where logs may begin.
    pub trim: Trim,
}

/// What a new leader does first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum AtElection {
    /// Appends a no-op entry, which commits the entries left by earlier terms (section 8).
    AppendNoOp,
    /// Waits for the first command. Reads wait too.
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
