//! Replica health: moves leaders away from a node whose disk is slow, or that has a broken link to
//! another member.
//!
//! Raft notices neither fault, because heartbeats need no disk and still reach a majority. So each
//! node measures its own disk and links, and announces a health level (`HealthLevel`) for each. A leader
//! with a failed level transfers its group to a member whose levels are both sound. Any transfer is
//! safe, so these rules concern only progress:
//!
//! * `FIT-1` leadership does not move in circles: once disks and links stop changing, the transfers
//!   stop too;
//! * `FIT-2` disks that become slow at the same time cause no transfer, because a disk is suspect
//!   before it counts as failed;
//! * `FIT-3` a leader does not stay on a failed node while a sound member could be elected;
//! * `FIT-4` a failed level becomes sound again only after a probation period without any slow
//!   sample.
//!
//! Source: the slow score of `TiKV`.

use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::Quorum;

/// What a node has measured during one tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Sample {
    /// Nothing is wrong.
    Quick,
    /// Too slow to take over as leader, but not slow enough to give up leadership.
    Middling,
    /// Slow or broken.
    Slow,
}

/// The health level of a disk, or of a node's links. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HealthLevel {
    /// The node may take over as leader.
    #[default]
    Sound = 0,
    /// The node keeps its leaders, but gets no new ones.
    Suspect = 1,
    /// The node transfers its leaders to other nodes.
    Failed = 2,
}

/// The thresholds at which a health level changes, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Grading {
    /// The margin by which slow samples must outnumber quick ones for the level to fail. A node's
    /// announcement must reach its peers in fewer ticks than this.
    pub strikes: u8,
    /// The number of quick samples that are needed to recover from a failed level.
    pub probation: u8,
}

/// Derives a health level from a series of samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gauge {
    health_level: HealthLevel,
    strikes: u8,
    /// The number of quick samples that are still needed to recover from a failed level.
    probation: u8,
}

impl Gauge {
    /// Takes the sample of one tick.
    pub fn tick(&mut self, sample: Sample, grading: Grading) {
        match sample {
            Sample::Quick => {
                self.strikes = self.strikes.saturating_sub(1);
                self.probation = self.probation.saturating_sub(1);
            }
            Sample::Middling => {}
            Sample::Slow => self.strikes = (self.strikes + 1).min(grading.strikes),
        }
        if sample == Sample::Slow && (self.strikes == grading.strikes || self.probation > 0) {
            self.probation = grading.probation;
        }
        self.health_level = match (self.probation, self.strikes, sample) {
            (1.., ..) => HealthLevel::Failed,
            (0, 0, Sample::Quick) => HealthLevel::Sound,
            (0, ..) => HealthLevel::Suspect,
        };
    }

    /// Returns the current health level.
    #[must_use]
    pub const fn health_level(self) -> HealthLevel {
        self.health_level
    }
}

/// The health levels that a node announces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReplicaHealth {
    /// The health level of the node's disk.
    pub disk: HealthLevel,
    /// The health level of the node's links to the other running nodes.
    pub links: HealthLevel,
}

impl ReplicaHealth {
    /// Returns whether the node may be the target of a leadership transfer that is not urgent.
    #[must_use]
    pub fn may_take_over(self) -> bool {
        self.disk == HealthLevel::Sound && self.links == HealthLevel::Sound
    }
}

/// Another voter of a group, as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    /// The voter's slot.
    pub slot: ReplicaId,
    /// The health that the voter's node has announced, or `None` if that node is unreachable.
    pub replica_health: Option<ReplicaHealth>,
    /// Whether the voter is a storage replica that has every committed entry.
    pub is_current: bool,
    /// Whether the link between the voter and the leader is broken.
    pub is_cut_off: bool,
}

/// Returns the voter to which a leader should transfer its group, or `None` if it should keep
/// leading. Voters that come earlier in `others` are preferred.
#[must_use]
pub fn successor(own: ReplicaHealth, others: &[Voter]) -> Option<ReplicaId> {
    let is_cut_off = own.links == HealthLevel::Failed && others.iter().any(|it| it.is_cut_off);
    if own.disk != HealthLevel::Failed && !is_cut_off {
        return None;
    }
    // If every quorum includes a failed disk, another leader could not commit any faster.
    let voters = others.iter().filter_map(|it| it.replica_health).chain([own]);
    let sound = voters.filter(|it| it.disk != HealthLevel::Failed).count();
    if !Quorum::both_are_met_by_count(sound, others.len() + 1) {
        return None;
    }
    let is_fit = |it: &&Voter| it.replica_health.is_some_and(ReplicaHealth::may_take_over);
    others.iter().filter(is_fit).find(|it| it.is_current).map(|it| it.slot)
}
