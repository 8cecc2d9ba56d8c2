//! How many replicas a group should have.
//!
//! One setting, [`Copies`], applies to both home groups and partitions, and the control group
//! follows group 0. This module only changes a group's [`Shape`]. The rules of
//! [placement](super::placement) then add or remove one member at a time.

use super::planner::Planner;
use super::state::{GroupRecord, Shape};
use crate::host::{GroupId, Member};

/// The number of replicas that every group should have, log replicas included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Copies {
    /// Each group keeps its current number of replicas, and a new partition gets at least
    /// [`Policy::voters`](super::Policy::voters).
    #[default]
    Unset,
    /// A group with fewer replicas grows, and one with more keeps them.
    AtLeast(u8),
    /// A group with fewer replicas grows, and one with more shrinks.
    Exactly(u8),
}

impl Copies {
    /// Returns the configured number of replicas, or `None` if it is unset.
    #[must_use]
    pub fn count(self) -> Option<usize> {
        match self {
            Self::Unset => None,
            Self::AtLeast(count) | Self::Exactly(count) => Some(count.max(1).into()),
        }
    }
}

impl Shape {
    /// Returns this shape resized to `replicas` replicas. Log replicas are kept only while at least
    /// two storage replicas remain, because a group with a single copy of its tables would not
    /// survive the loss of that copy.
    fn resized(self, replicas: usize) -> Self {
        let storage = replicas.saturating_sub(self.logs).max(replicas.min(2));
        Self { storage, logs: replicas - storage }
    }

    /// Returns this shape with at least `replicas` replicas. The added ones are log replicas until
    /// the shape has `logs` of those, provided that two storage replicas remain.
    fn grown(self, replicas: usize, logs: usize) -> Self {
        let missing = replicas.saturating_sub(self.replicas());
        let added = logs.min(replicas.saturating_sub(2)).saturating_sub(self.logs).min(missing);
        Self { storage: self.storage + missing - added, logs: self.logs + added }
    }

    pub(super) fn replicas(self) -> usize {
        self.storage + self.logs
    }
}

impl Planner {
    /// Sets the number of replicas for all groups. The planner does not persist the number, so the
    /// caller must derive it from [`Planner::state`]. That way a deposed planner cannot act on an
    /// outdated number (`CONTROL-1`).
    pub fn set_copies(&mut self, copies: Copies) {
        if core::mem::replace(&mut self.copies, copies) != copies {
            self.wake_all();
        }
    }

    /// The last value of [`Planner::set_copies`].
    #[must_use]
    pub fn copies(&self) -> Copies {
        self.copies
    }

    /// The shape that a group should have, which its record may not show yet (`CONTROL-12`).
    pub(super) fn wanted_shape(&self, id: GroupId, shape: Shape) -> Shape {
        let grown = |count: u8| shape.grown(count.into(), self.policy.log_copies.into());
        let least = match self.copies {
            Copies::Exactly(count) => return grown(count).resized(count.max(1).into()),
            Copies::AtLeast(count) => count,
            Copies::Unset if id.is_home() => self.policy.home_copies,
            Copies::Unset => 0,
        };
        grown(least)
    }

    /// The shape of a new partition.
    pub(super) fn child_shape(&self, parent: Shape) -> Shape {
        let least = if self.copies == Copies::Unset { self.policy.voters.into() } else { 0_usize };
        Shape { storage: parent.storage.max(least.saturating_sub(parent.logs)), ..parent }
    }

    /// Returns whether the member `surplus` may be removed to shrink the group. Every other member
    /// that counts as working must have reported since the planner first wanted to shrink the
    /// group. If not, the group is revisited soon.
    ///
    /// A node that has just died still counts as live for some seconds, and Raft considers its
    /// replica of an idle group up to date. A group that shrank during that time could be left with
    /// a majority of dead members (`CONTROL-13`).
    pub(super) fn may_shrink(
        &mut self,
        id: GroupId,
        group: &GroupRecord,
        surplus: &Member,
    ) -> bool {
        if !matches!(self.copies, Copies::Exactly(_)) {
            return true;
        }
        let now = self.now;
        let since = *self.observed(id).shrinking_since.get_or_insert(now);
        let has_reported =
            |it: &Member| self.node_table.get(it.node).is_some_and(|it| it.heard > since);
        let may_shrink =
            group.members().all(|it| it == surplus || !self.is_working(id, it) || has_reported(it));
        if !may_shrink {
            self.wait(id);
        }
        may_shrink
    }

    /// Records the wanted shape of a group. Returns whether the record has changed.
    pub(super) fn resize(&mut self, id: GroupId, group: &GroupRecord) -> bool {
        let shape = self.wanted_shape(id, group.shape);
        if shape != group.shape {
            self.edit(id, |group| group.shape = shape);
        }
        shape != group.shape
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_group_gets_log_replicas_beside_two_storage_replicas() {
        for ((storage, logs), (replicas, wanted), expected) in [
            ((1, 0), (3, 0), (3, 0)),
            ((1, 0), (3, 1), (2, 1)),
            ((1, 0), (3, 2), (2, 1)),
            ((1, 0), (2, 1), (2, 0)),
            ((3, 0), (3, 1), (3, 0)),
            ((3, 0), (4, 2), (3, 1)),
            ((2, 1), (5, 1), (4, 1)),
        ] {
            let shape = Shape { storage, logs }.grown(replicas, wanted);
            assert_eq!((shape.storage, shape.logs), expected, "{storage} + {logs} to {replicas}");
        }
    }

    #[test]
    fn log_replicas_are_kept_beside_two_storage_replicas() {
        for ((storage, logs), replicas, expected) in [
            ((3, 0), 5, (5, 0)),
            ((3, 0), 1, (1, 0)),
            ((2, 1), 5, (4, 1)),
            ((4, 1), 3, (2, 1)),
            ((3, 2), 3, (2, 1)),
            ((2, 1), 2, (2, 0)),
            ((2, 1), 1, (1, 0)),
        ] {
            let shape = Shape { storage, logs }.resized(replicas);
            assert_eq!((shape.storage, shape.logs), expected, "{storage} + {logs} to {replicas}");
        }
    }
}
