//! The commands and reads of global tables, which need feature level 5. [`crate::global`] exports them.
//!
//! Add new variants at the end, because their order is part of the wire format.

use ringleader_item::{IndexName, PackedItem, Replication, TableId, TableName, Throughput};
use ringleader_protocols::global::Removal;
use ringleader_protocols::global::{MemberId, Progress, Receipt, Stamp, State};
use ringleader_protocols::history::Acquaintance;
use ringleader_protocols::host::GroupId;
use serde::{Deserialize, Serialize};

/// One replica of a global table. An earlier or later table with the same name has a different id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Replica {
    /// The table.
    pub table: TableName,
    /// The replica.
    pub id: MemberId,
}

/// A command for a global table. Each is safe to repeat or to deliver late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The local replica that the command is addressed to.
    pub replica: Replica,
    /// The step to perform.
    pub step: Step,
}

/// What a command does. The steps up to `Delete` go to the table's home group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// Add a replica. If the local table is not global yet, it adopts the replica id that the
    /// command is addressed to.
    Invite {
        /// The local table.
        table: TableId,
        /// The name of the local region.
        here: String,
        /// The new replica, and its region.
        member: (MemberId, String),
    },
    /// Advance a replica to a later state.
    Advance(MemberId, State),
    /// Merge a peer's view and settings.
    Merge(Box<Replication>),
    /// Adopt one of the shared settings in which the table differs.
    Follow {
        /// Whether all nodes are encrypted.
        may_encrypt: bool,
    },
    /// Delete the table of a replica that is leaving.
    Delete,
    /// Apply the records of a peer.
    Apply(MemberId, Vec<Record>),
    /// Note what a peer has applied.
    Acknowledge(MemberId, Receipt),
    /// Drop any peer's backlog that exceeds this many bytes, and delete some records and stamps
    /// that are no longer needed.
    Tidy(u64),
    /// See [`ringleader_protocols::global::Outbox::relay`].
    Relay(u64, MemberId),
    /// Seal this time, so that no new write gets an earlier one.
    Seal(u64),
    /// Raise the floor to this time: every region has all writes from before it.
    RaiseFloor(u64),
    /// In the home group: remember the cluster of a peer. It needs feature level 6.
    Remember(MemberId, Acquaintance),
    /// In the home group: [raise the shift](Replication::raise_shift). It needs feature level 6.
    Shift(u64),
    /// Like [`Step::Apply`], but with bounded work, so it may apply only a prefix of the records.
    /// It needs feature level 7.
    ApplySome(MemberId, Vec<Record>),
    /// Like [`Step::Tidy`], but does not restart a pass. It needs feature level 7.
    TidyInTurn(u64),
    /// In the home group: take a step in the removal of a replica. From feature level 7 on, it replaces
    /// [`Step::Advance`] and [`Step::Delete`].
    Remove(Removal),
    /// In the home group: merge a peer's view and settings. From feature level 7 on, it replaces
    /// [`Step::Merge`].
    Learn(Box<Replication>),
    /// In the home group: change the provisioned throughput of this replica alone, for the table or for one global
    /// index. It needs feature level 7.
    Scale(Option<IndexName>, Throughput),
    /// Remove these expired items of the table, each given by its expiry time and its key. Unlike
    /// [`Operation::Expire`](super::Operation::Expire), a removal outranks only the version that
    /// has expired. It needs feature level 9.
    Expire(TableId, Vec<(u64, Vec<u8>)>),
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum GlobalAnswer {
    /// The command has taken effect, now or earlier.
    Done,
    /// The command had no effect, because the group does not have the replica or does not know the
    /// sender.
    Stale,
    /// The records were applied, except for those at these positions. Either a transaction has
    /// locked their items, or the command reached its work limit.
    Locked(Vec<usize>),
    /// The command has taken effect, and has started the deletion of the table. Only steps of
    /// feature level 7 get this answer.
    Deleted,
}

/// A read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// The state of the group.
    Status(Replica),
    /// The next page of log records for a peer that already has all records below the given
    /// position.
    Log(Replica, MemberId, u64),
    /// The next part of a pass for a peer.
    Pass(Replica, MemberId),
    /// In the home group: what is remembered of the cluster of a peer. It needs feature level 6.
    Acquaintance(Replica, MemberId),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Found {
    /// The group does not have the replica, or has nothing to send.
    Nothing,
    /// The result of [`Read::Status`].
    Status(Box<Status>),
    /// Records to send to the peer.
    Records {
        /// The records, in order.
        records: Vec<Record>,
        /// The receipt to record once the peer has applied the records.
        receipt: Receipt,
        /// When the first record was logged, in milliseconds since 1970.
        logged_ms: Option<u64>,
    },
    /// The result of [`Read::Acquaintance`].
    Acquaintance(Acquaintance),
}

/// One version of one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    /// The item's key inside its table, which is the same in all regions.
    pub key: Vec<u8>,
    /// Its stamp.
    pub stamp: Stamp,
    /// The item, or `None` for a delete.
    pub item: Option<PackedItem>,
}

impl Record {
    /// The record with these fields.
    #[must_use]
    pub const fn new(key: Vec<u8>, stamp: Stamp, item: Option<PackedItem>) -> Self {
        Self { key, stamp, item }
    }
}

/// A group's status for a replica at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The group's replication progress.
    pub progress: Progress,
    /// The time that the group has sealed.
    pub sealed: u64,
    /// Whether a higher floor would let the group delete stamps, or remove expired items.
    pub wants_round: bool,
    /// The groups to which this group has handed items in forks.
    pub children: Vec<GroupId>,
}
