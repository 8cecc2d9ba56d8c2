//! How many replicas a group should have.
//!
//! One number, [`Copies`], applies to home groups and partitions alike, and the control group follows group 0. The planner
//! only changes a group's [`Shape`] here. The rules of [placement](super::placement) then add or remove one member at a time.

use super::planner::Planner;
use super::state::{GroupRecord, Shape};
use crate::host::{GroupId, Member};

/// The number of replicas that every group should have, log replicas included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Copies {
    /// A group keeps the number that it has, and a new partition gets at least [`Policy::voters`](super::Policy::voters).
    #[default]
    Unset,
    /// A group with fewer replicas grows, and one with more keeps them.
    AtLeast(u8),
    /// A group with fewer replicas grows, and one with more shrinks.
    Exactly(u8),
}

impl Copies {
    /// The number, if there is one.
    #[must_use]
    pub fn count(self) -> Option<usize> {
        match self {
            Self::Unset => None,
            Self::AtLeast(count) | Self::Exactly(count) => Some(count.max(1).into()),
        }
    }
}

impl Shape {
    /// This shape with so many replicas. Log replicas are kept for as long as two storage replicas are left beside them,
    /// because a group with a single copy of its tables would not survive the loss of that one.
    fn resized(self, replicas: usize) -> Self {
        let storage = replicas.saturating_sub(self.logs).max(replicas.min(2));
        Self { storage, logs: replicas - storage }
    }

    pub(super) fn replicas(self) -> usize {
        self.storage + self.logs
    }
}

impl Planner {
    /// Changes the number of replicas of all groups. The planner does not store the number, so derive it from
    /// [`Planner::state`]: a deposed planner then cannot act on an outdated one (`CONTROL-1`).
    #[doc(hidden)]
    pub fn set_copies(&mut self, copies: Copies) {
        if core::mem::replace(&mut self.copies, copies) != copies {
            self.wake_all();
        }
    }

    /// The last value of [`Planner::set_copies`].
    #[doc(hidden)]
    #[must_use]
    pub fn copies(&self) -> Copies {
        self.copies
    }

    /// The shape that a group should have, which its record may not show yet (`CONTROL-12`).
    pub(super) fn wanted_shape(&self, id: GroupId, shape: Shape) -> Shape {
        let least = match self.copies {
            Copies::Exactly(count) => return shape.resized(count.max(1).into()),
            Copies::AtLeast(count) => count,
            Copies::Unset if id.is_home() => self.policy.home_copies,
            Copies::Unset => 0,
        };
        let missing = usize::from(least).saturating_sub(shape.replicas());
        Shape { storage: shape.storage + missing, ..shape }
    }

    /// The shape of a new partition.
    pub(super) fn child_shape(&self, parent: Shape) -> Shape {
        let least = if self.copies == Copies::Unset { self.policy.voters.into() } else { 0_usize };
        Shape { storage: parent.storage.max(least.saturating_sub(parent.logs)), ..parent }
    }

    /// Whether the other members that count as working have all reported since the planner first wanted to remove this one. If not, the group is looked
    /// at again soon.
    ///
    /// A node that has just died still counts as live for some seconds, and Raft takes its replica of an idle group for up to
    /// date. A group that shrank in that time could be left with a majority of dead members (`CONTROL-13`).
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
