//! Recovery from the permanent loss of a majority. It gives up Raft's guarantee that committed entries survive, so
//! only an operator starts it. This module is no part of the stable interface.
//!
//! [`decide`] chooses the replica from which a group continues, and [`Rebuild`] makes the control plane's state
//! agree with the groups afterwards.
//!
//! * `RECOVER-1` the chosen replica has a state, and holds every entry that was committed in its own term and that a
//!   surviving storage replica holds.
//! * `RECOVER-2` a group is left alone exactly if its survivors can elect a leader.
//! * `RECOVER-3` every voter of a forced configuration has survived, and holds no such entry that the chosen replica
//!   lacks.
//! * `RECOVER-4` no id of a node or a partition is given out twice, although the state that gave it out may be lost.
//! * `RECOVER-5` after a rebuild, every cache learns the rebuilt state, and that state has removed every lost node.

mod rebuild;
mod survivors;

pub use rebuild::Rebuild;
pub use survivors::{Force, Survivor, Verdict, decide, force, newest_peers, usable};

use crate::history::Era;
use crate::host::NodeId;
use alloc::collections::BTreeSet;

/// A recovery of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Recovery {
    /// The [`Era`] that the attempt begins. Each attempt has its own.
    pub number: u64,
    /// The nodes that this attempt or an earlier one has given up.
    pub fenced: BTreeSet<NodeId>,
}

impl Recovery {
    /// Where revisions, versions of peer lists and sequence numbers continue. The survivors do not know which ones
    /// the lost nodes have used, so each attempt has a range of its own.
    #[must_use]
    pub fn floor(&self) -> u64 {
        Era(self.number).floor()
    }

    /// The same for the ids of partitions, which operators read.
    #[must_use]
    pub fn group_floor(&self) -> u64 {
        Era(self.number).group_floor()
    }
}
