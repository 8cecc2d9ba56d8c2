//! Reads and their results.

use super::check;
use super::partition::{self, Redirect};
use super::two_phase::{self, Location};
use super::{Operation, backup, changes, global};
use ringleader_item::{
    BatchGet, Condition, Consumed, Get, KeysAndAttributes, ListTables, PackedItem, Page, Query,
    Rejection, Scan, Select, TableDetails, TableName, TransactGet,
};
use ringleader_protocols::transaction::TransactionId;
use std::collections::BTreeMap;

/// A read request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Read {
    /// One item.
    Item(Get),
    /// Several items.
    Items {
        /// The keys of the items.
        batch: BatchGet,
        /// The maximum total size of the returned items in bytes. At least one item is returned
        /// regardless.
        size_max: usize,
    },
    /// A read transaction within one group.
    Moment(TransactGet),
    /// Items with one partition key.
    Query(Query),
    /// All items.
    Scan(Scan),
    /// A table with its options.
    Table(TableName),
    /// The names of tables.
    Tables(ListTables),
    /// The index of the last applied log entry.
    Applied,
    /// The background work that a leader should propose next.
    Maintenance {
        /// The time, in milliseconds since 1970.
        now_unix_ms: u64,
    },
    /// A read of one partition.
    Partition(partition::Read),
    /// A read of streams or change records.
    Changes(changes::Read),
    /// The first round of a read transaction that spans groups: read the stored items, also locked ones, and
    /// watch them for writes.
    Observe(TransactGet),
    /// Check that none of the items was written after this log index or has a prepared write.
    Confirm(TransactGet, u64),
    /// [`Read::Confirm`] with an answer for each item.
    Check(TransactGet, u64),
    /// To the owner of a transaction's primary: look for its commit record.
    Outcome(TransactionId, Location),
    /// List the transactions whose locks block a strong [`Read::Item`] or [`Read::Items`].
    Holders(Box<Read>),
    /// Perform the inner read, unless one of these transactions still holds its lock. The result is
    /// that of the inner read.
    After(Box<Read>, Vec<TransactionId>),
    /// A read for a backup. It needs feature level 4.
    Backup(backup::Read),
    /// A read for a global table. It needs feature level 5.
    Global(global::Read),
    /// A read for a check of the stored data. It needs feature level 6.
    Compare(check::Read),
}

impl Read {
    /// Returns the table, the filter and the selection of a query or a scan.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other read has a page")]
    pub fn page(&self) -> Option<(&TableName, Option<&Condition>, &Select)> {
        match self {
            Self::Query(it) => Some((&it.table, it.filter.as_ref(), &it.select)),
            Self::Scan(it) => Some((&it.table, it.filter.as_ref(), &it.select)),
            Self::Partition(partition::Read::Scan { scan: it, .. }) => {
                Some((&it.table, it.filter.as_ref(), &it.select))
            }
            Self::After(read, _) => read.page(),
            _ => None,
        }
    }

    /// Returns the read to send next to the same group, if the result `found` shows that this read
    /// must wait for a lock.
    ///
    /// A strong read first learns which transactions hold its items, and then waits only for those,
    /// so it cannot be starved. Any other lock was taken after the read began, and the item has not
    /// changed since. The read can therefore return the stored item, and is linearized just before
    /// that lock was taken. That moment differs between items, so a read transaction needs a rule
    /// of its own: [`Validation`](ringleader_protocols::transaction::Validation).
    #[must_use]
    pub fn again(&self, found: &Found) -> Option<Box<Self>> {
        let next = match (self, found) {
            (Self::Holders(read), Found::TwoPhase(two_phase::Found::Holders(holders))) => {
                Self::After(read.clone(), holders.clone())
            }
            (Self::Item(_) | Self::Items { .. }, Found::Rejected(Rejection::Locked)) => {
                Self::Holders(Box::new(self.clone()))
            }
            (_, Found::Rejected(Rejection::Locked)) => self.clone(),
            _ => return None,
        };
        Some(Box::new(next))
    }
}

impl From<partition::Read> for Read {
    fn from(read: partition::Read) -> Self {
        Self::Partition(read)
    }
}

/// What a read yields.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Found {
    /// One item.
    Item {
        /// The wanted parts of the item, if there is one.
        item: Option<PackedItem>,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// Several items.
    Items {
        /// The items found, for each table that was asked for.
        found: BTreeMap<TableName, Vec<PackedItem>>,
        /// The keys that were not read.
        unprocessed: BTreeMap<TableName, KeysAndAttributes>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// Several items at one moment.
    Moment {
        /// The item for each read, if it exists.
        items: Vec<Option<PackedItem>>,
        /// The capacity consumed in each table, if requested.
        consumed: Vec<Consumed>,
    },
    /// A page of a query or a scan.
    Page {
        /// The page.
        page: Page,
        /// The consumed capacity, if requested.
        consumed: Option<Consumed>,
    },
    /// The table.
    Table(Box<TableDetails>),
    /// Tables.
    Tables {
        /// The table names, in order.
        names: Vec<TableName>,
        /// The last name in `names` if more tables follow, and otherwise `None`.
        last: Option<TableName>,
    },
    /// The index of the last applied log entry.
    Applied(u64),
    /// The background operation to propose, if any.
    Maintenance(Option<Operation>),
    /// The read was rejected.
    Rejected(Rejection),
    /// Another group owns one of the read's keys.
    Moved(Box<Redirect>),
    /// The result of a [`Read::Partition`].
    Partition(partition::Found),
    /// The result of a [`Read::Changes`].
    Changes(changes::Found),
    /// The result of a round of a read transaction, or of [`Read::Holders`].
    TwoPhase(two_phase::Found),
    /// The result of a read for a backup.
    Backup(backup::Found),
    /// The result of a read for a global table, at feature level 5.
    Global(global::Found),
    /// The result of a read for a check of the stored data, at feature level 6.
    Check(check::Found),
}
