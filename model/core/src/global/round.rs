//! Finding a time before which every region has every write.
//!
//! A region has all groups of all regions seal a time, and waits until each has delivered its earlier writes. Then it
//! asks all once more. If one has added a region meanwhile, its copy may hold an item whose delete had not arrived yet,
//! so the round fails. While any region is away no round ends, and every delete keeps its stamp.

use super::{MemberId, Roll};
use alloc::collections::BTreeSet;

/// How far some groups are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Progress {
    /// The replicas that they know, if they agree.
    pub roll: Option<Roll>,
    /// Every peer has all their writes before this time.
    pub delivered: u64,
    /// The peers for which no pass is left.
    pub copied: BTreeSet<MemberId>,
    /// The peers that have all writes that these groups will ever take.
    pub drained: BTreeSet<MemberId>,
}

impl Progress {
    /// That of these groups and some others together.
    #[must_use]
    pub fn and(self, other: &Self) -> Self {
        Self {
            roll: self.roll.filter(|it| Some(it) == other.roll.as_ref()),
            delivered: self.delivered.min(other.delivered),
            copied: &self.copied & &other.copied,
            drained: &self.drained & &other.drained,
        }
    }
}

/// One attempt. It lives in the memory of the leader of the table's home group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Round {
    /// The time to seal.
    pub time: u64,
    /// The replicas that the previous survey asked, if all had delivered.
    delivered_by: Option<Roll>,
}

impl Round {
    /// A round for this time.
    #[must_use]
    pub fn new(time: u64) -> Self {
        Self { time, delivered_by: None }
    }

    /// Takes the progress of all groups of the replicas in a roll, from a survey that began after the previous one had
    /// ended. Returns whether the time may become this region's floor.
    pub fn surveyed(&mut self, roll: &Roll, all: &Progress) -> bool {
        let is_delivered = all.roll.as_ref() == Some(roll) && all.delivered >= self.time;
        let previous =
            core::mem::replace(&mut self.delivered_by, is_delivered.then(|| roll.clone()));
        is_delivered && previous == self.delivered_by
    }
}
