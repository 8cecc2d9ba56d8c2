//! The settings of a run. The seed chooses them, and all limits are tiny, so that a short run reaches them.

use crate::clock::DRIFT;
use crate::plan::MS;
use crate::random::Random;
use ringleader_core::group::{AnnounceCommit, AtElection, Config, Lease, Timing, Trim};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::Tuning;
use ringleader_replica::flight::Replay;

const ELECTION_TIMEOUT: u64 = 300 * MS;

/// The nodes that the configuration lists. All others join.
pub(super) const FOUNDERS: u8 = 3;
pub(super) const ZONES: usize = 3;
pub(super) const CLIENTS: u64 = 5;
pub(super) const KEYS: u64 = 48;
/// The table has about 12 KB, and a node's store caches a fraction of that.
pub(super) const PADDING_BYTES: usize = 130;
/// The keys of the global index. It has about 5 KB.
pub(super) const CATEGORIES: i64 = 16;
pub(super) const CATEGORY_BYTES: usize = 64;
/// A record must fit in a segment, and the relocation of a group's log may be one record.
pub(super) const SEGMENT_BYTES: u64 = 512 << 10;
/// The replicas of a node that is silent for so long are replaced.
pub(super) const HEAL_AFTER: u64 = 3000 * MS;

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) seed: u64,
    pub(super) operations: u32,
    pub(super) nodes: usize,
    /// Only the first holds the table, so the others are idle.
    pub(super) home_groups: u32,
    pub(super) group: Config,
    pub(super) tuning: Tuning,
    pub(super) memory_bytes: usize,
    pub(super) split_bytes: u64,
    /// The share of packets that are lost or duplicated, per million.
    pub(super) loss: u32,
    /// The longest time that a flush takes.
    pub(super) flush_max: u64,
    pub(super) has_index: bool,
    pub(super) has_stream: bool,
    /// When the first fault comes. If that is late, the table has partitions by then.
    pub(super) first_fault: u64,
}

impl Setup {
    /// A stream's records make a state many times larger.
    pub(super) fn snapshot_part_bytes(&self) -> usize {
        if self.has_stream { 16_000 } else { 1000 }
    }

    pub(super) fn of_seed(seed: u64, operations: u32) -> Self {
        let mut random = Random::fork(seed, 0);
        let group = Config {
            id: ReplicaId(0),
            voters: ReplicaSet::first(FOUNDERS),
            log_replicas: ReplicaSet::default(),
            election_timeout: Tick(ELECTION_TIMEOUT),
            heartbeat_interval: Tick(50 * MS),
            append_entries_max: random.pick(&[2, 64]),
            inflight_entries_max: random.pick(&[4, 1024]),
            at_election: AtElection::AppendNoOp,
            announce_commit: AnnounceCommit::WithNextAppend,
            timing: Timing {
                evidence: Some(Tick(ELECTION_TIMEOUT / 2)),
                quorum_timeout: Some(Tick(ELECTION_TIMEOUT * 2)),
                lease: Some(Lease { span: Tick(ELECTION_TIMEOUT * 2 / 3), drift: DRIFT }),
                promise: None,
            },
            trim: Trim::BelowEveryCheckpoint,
        };
        let checkpoint_bytes = random.pick(&[2000, 16_000]);
        let tuning = Tuning {
            checkpoint_bytes,
            base_interval_bytes: checkpoint_bytes / 2,
            held_back_bytes: random.pick(&[4000, 1 << 20]),
            replay: Replay::OnRequest,
        };
        Self {
            seed,
            operations,
            nodes: random.pick(&[3, 4, 5, 6]),
            home_groups: random.pick(&[1, 3]),
            group,
            tuning,
            memory_bytes: random.pick(&[16_000, 64_000]),
            split_bytes: random.pick(&[2000, 5000, 5000, u64::MAX]),
            loss: random.pick(&[0, 2000, 30_000]),
            flush_max: random.pick(&[5 * MS, 200 * MS]),
            has_index: random.chance(500_000),
            has_stream: random.chance(500_000),
            first_fault: random.pick(&[1000 * MS, 2500 * MS]),
        }
    }
}
