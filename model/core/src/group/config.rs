//! The configuration of a replica: its id, limits and options.

use super::snapshot::Trim;
use super::timing::{Drift, Lease, Timing};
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

impl Config {
    /// The configuration of replica `id` in a group that begins with `voters`, with the server's defaults.
    ///
    /// A leader sends a heartbeat every 50 ms, and a follower campaigns after 300 to 600 ms without one.
    /// Pre-vote and check-quorum are on. The leader serves reads under a lease of 200 ms, which is safe while
    /// no clock's rate is off by more than a tenth. Logs are trimmed up to the lowest checkpoint.
    ///
    /// ```
    /// use ringleader_core::group::Config;
    /// use ringleader_core::ids::ReplicaId;
    /// use ringleader_core::quorum::ReplicaSet;
    ///
    /// let mut config = Config::new(ReplicaId(0), ReplicaSet::first(3));
    /// config.timing.lease = None; // Every read asks a majority, so no clock affects safety.
    /// ```
    #[must_use]
    pub fn new(id: ReplicaId, voters: ReplicaSet) -> Self {
        let lease = Lease { span: Tick(200_000), drift: Drift { parts: 1, of: 10 } };
        Self {
            id,
            voters,
            log_replicas: ReplicaSet::default(),
            election_timeout: Tick(300_000),
            heartbeat_interval: Tick(50_000),
            // 64 puts of 1 KiB fill a loopback segment.
            append_entries_max: 64,
            // At 100,000 puts a second, these are 10 ms of them.
            inflight_entries_max: 1024,
            at_election: AtElection::AppendNoOp,
            announce_commit: AnnounceCommit::WithNextAppend,
            timing: Timing {
                evidence: Some(Tick(150_000)),
                quorum_timeout: Some(Tick(600_000)),
                lease: Some(lease),
                promise: Some(lease.wait()),
            },
            trim: Trim::BelowEveryCheckpoint,
        }
    }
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
