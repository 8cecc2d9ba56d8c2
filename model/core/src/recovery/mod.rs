//! Recovery from the permanent loss of a majority. It gives up Raft's guarantee that committed entries survive, so
//! only an operator starts it. This module is no part of the stable interface.
//!
//! [`decide`] chooses the replica from which a group continues. [`plan`] then makes the groups agree on the tables and
//! on the owner of each token, and [`Rebuild`] makes the control plane's state agree with the groups.
//!
//! * `RECOVER-1` the chosen replica has a state, and holds every entry that was committed in its own term and that a
//!   surviving storage replica holds.
//! * `RECOVER-2` a group is left alone exactly if its survivors can elect a leader.
//! * `RECOVER-3` every voter of a forced configuration has survived, and holds no such entry that the chosen replica
//!   lacks.
//! * `RECOVER-4` no id of a node or a partition is given out twice, although the state that gave it out may be lost.
//! * `RECOVER-5` after a rebuild, every cache learns the rebuilt state, and that state has removed every lost node.
//! * `RECOVER-6` the steps of the plan come to an end.
//! * `RECOVER-7` then the home group leads to exactly one owner of each token, with the highest epoch, and the schema
//!   reaches that owner.
//! * `RECOVER-8` that owner has the latest surviving copy of the token's items, unless a survivor has applied the
//!   table's deletion.
//! * `RECOVER-9` a name belongs to the latest table that is left, and no table whose deletion a survivor has applied
//!   comes back.
//! * `RECOVER-10` [`lost_ranges`] names beforehand exactly the tokens of that table which end empty.

mod fates;
mod holding;
mod losses;
mod rebuild;
mod reused_ids;
mod steps;
mod survivors;

pub use fates::{Fate, fates};
pub use holding::{Holding, Holdings, Part, PartId, Source};
pub use losses::lost_ranges;
pub use rebuild::Rebuild;
pub use reused_ids::strangers;
pub use steps::{Plan, Step, plan};
pub use survivors::{Force, Survivor, Verdict, decide, force, newest_peers, usable};

use crate::history::Era;
use crate::host::{NodeId, PeerList};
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

    /// Moves the first peer list of a [rescued](Step::Rescue) partition into this attempt's era. The new replicas then
    /// replace any tombstone or stateless replica that their nodes have kept of the lost partition.
    #[must_use]
    pub fn renumber(&self, mut peers: PeerList) -> PeerList {
        peers.version = self.floor();
        for member in &mut peers.members {
            member.serial += self.floor();
        }
        peers
    }
}
