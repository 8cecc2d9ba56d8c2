//! The orders that the planner sends to nodes.

use super::report::Cut;
use super::state::Extent;
use crate::host::{GroupId, InitialConfig, PeerList};
use alloc::vec::Vec;
use ringleader_core::group::Change;
use ringleader_core::ids::{ReplicaId, Term};

/// One action on a local replica. No result is sent back; the node's next report shows the effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Step {
    /// Give the host a peer list.
    Assign {
        /// The group.
        group: GroupId,
        /// The peer list.
        roster: PeerList,
        /// Whether to create an empty replica if the node has none.
        create: bool,
        /// The group whose fork should start this replica. The step is skipped while the node has a
        /// storage replica of that parent that has not applied the fork yet: see
        /// [`crate::keyspace::awaits_fork`].
        parent: Option<GroupId>,
    },
    /// Change the configuration.
    Change {
        /// The group.
        group: GroupId,
        /// The term in which the node must lead.
        term: Term,
        /// The change.
        change: Change,
    },
    /// Transfer leadership.
    Transfer {
        /// The group.
        group: GroupId,
        /// The term in which the node must lead.
        term: Term,
        /// The next leader.
        to: ReplicaId,
    },
    /// Commit an entry without an effect, and then call [`super::Agent::confirm`].
    Confirm {
        /// The group.
        group: GroupId,
        /// The term in which the node must lead.
        term: Term,
    },
    /// Propose a fork.
    Fork {
        /// The parent.
        group: GroupId,
        /// The term in which the node must lead.
        term: Term,
        /// The range to divide, with the epoch that it must have.
        extent: Extent,
        /// Where to divide it.
        cut: Cut,
        /// The child.
        birth: InitialConfig,
    },
}

impl Step {
    /// The group whose local replica takes the step.
    #[must_use]
    pub fn group(&self) -> GroupId {
        match *self {
            Self::Assign { group, .. }
            | Self::Change { group, .. }
            | Self::Transfer { group, .. }
            | Self::Confirm { group, .. }
            | Self::Fork { group, .. } => group,
        }
    }

    /// The term in which the node must lead, if the step is for a leader.
    #[must_use]
    pub fn term(&self) -> Option<Term> {
        match *self {
            Self::Assign { .. } => None,
            Self::Change { term, .. }
            | Self::Transfer { term, .. }
            | Self::Confirm { term, .. }
            | Self::Fork { term, .. } => Some(term),
        }
    }
}

/// The steps of one plan for one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Orders {
    /// The revision that the plan's update created. It serves as the fencing token.
    pub revision: u64,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

impl Orders {
    /// These steps, fenced by this revision.
    #[must_use]
    pub fn new(revision: u64, steps: Vec<Step>) -> Self {
        Self { revision, steps }
    }
}
