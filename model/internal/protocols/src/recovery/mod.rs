//! Recovery from the permanent loss of a majority. A recovery gives up Raft's guarantee that
//! committed entries survive, so only an operator can start one.
//!
//! [`strangers`] chooses one history if there are two, and [`decide`] chooses the replica from which
//! a group continues. [`plan`] then makes the groups agree on the tables and on the owner of each
//! token, and [`Rebuild`] makes the control plane's state agree with the groups.
//!
//! * `RECOVER-1` the chosen replica has a state, and holds every entry that was committed in the
//!   term in which it was appended and that a surviving storage replica holds.
//! * `RECOVER-2` a group is left unchanged if and only if its survivors can elect a leader.
//! * `RECOVER-3` every voter of a forced configuration has survived, and holds no entry covered by
//!   `RECOVER-1` that the chosen replica lacks.
//! * `RECOVER-4` no id of a node or a partition is assigned twice, even if the state that assigned
//!   it is lost.
//! * `RECOVER-5` after a rebuild, every cache learns the rebuilt state, and every lost node is
//!   removed in that state.
//! * `RECOVER-6` the plan has only finitely many steps.
//! * `RECOVER-7` after those steps, routing from the home group leads to exactly one owner of each
//!   token, which has the highest epoch, and schema changes reach that owner.
//! * `RECOVER-8` that owner has the latest surviving copy of the token's items, unless a survivor
//!   has applied the table's deletion.
//! * `RECOVER-9` a name belongs to the latest remaining table with that name, and a table does not
//!   come back if a survivor has applied its deletion.
//! * `RECOVER-10` [`lost_ranges`] predicts exactly the tokens of that table that end up empty.
//! * `RECOVER-11` if outdated nodes have written a second history, a table continues from one of the
//!   two as a whole, and no replica of the other one remains in its groups.

mod fates;
mod histories;
mod holding;
mod losses;
mod rebuild;
mod steps;
mod survivors;

pub use fates::{Fate, fates};
pub use histories::{Holder, miscovered, strangers};
pub use holding::{Part, PartId, RangeReport, RangeReports, Source};
pub use losses::lost_ranges;
pub use rebuild::Rebuild;
pub use steps::{Plan, Step, plan};
pub use survivors::{Force, Survivor, Verdict, decide, force, newest_peers, peers_without, usable};

use crate::history::Era;
use crate::host::{NodeId, PeerList};
use alloc::collections::BTreeSet;

/// A recovery of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Recovery {
    /// The [`Era`] that the attempt begins. Each attempt has its own.
    pub number: u64,
    /// The nodes that this attempt or an earlier one has declared permanently lost.
    pub fenced: BTreeSet<NodeId>,
}

impl Recovery {
    /// Returns the number from which revisions, peer list versions and sequence numbers continue.
    /// The survivors do not know which numbers the lost nodes have used, so each attempt gets a
    /// fresh range.
    #[must_use]
    pub fn floor(&self) -> u64 {
        Era(self.number).floor()
    }

    /// Returns the number from which partition ids continue. These ids use a smaller scale, because
    /// operators read them.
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
