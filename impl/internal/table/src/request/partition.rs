//! The commands, reads and records of tables that span groups. [`crate::partition`] exports them.

use ringleader_item::{
    Consumed, IndexName, Page, Scan, TableDescription, TableId, TableName, TableOptions, Units,
};
use ringleader_protocols::host::{GroupId, InitialConfig, NodeId};
use ringleader_protocols::keyspace::Descriptor;
use ringleader_protocols::keyspace::Epoch;
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::load::Unsplittable;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The unit of partitioning: a table with its local indexes, or one of its global indexes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Source {
    /// The table.
    pub table: TableId,
    /// The global index, or `None` for the table itself.
    pub index: Option<IndexName>,
}

impl Source {
    /// A table, or a global index of it.
    #[must_use]
    pub fn new(table: TableId, index: Option<IndexName>) -> Self {
        Self { table, index }
    }

    /// A table.
    #[must_use]
    pub fn table(table: TableId) -> Self {
        Self { table, index: None }
    }
}

/// Returns the token at the start of an item's key or an index entry's key.
#[must_use]
pub fn token_of(key: &[u8]) -> Token {
    Token(key.first_chunk().map_or(0, |token| u128::from_be_bytes(*token)))
}

/// A group that a fork created, described as it was at the time of the fork.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Child {
    /// The group.
    pub group: GroupId,
    /// The tokens that the group was given.
    pub descriptor: Descriptor,
    /// The nodes of its first replicas.
    pub nodes: Vec<NodeId>,
}

/// What one group knows of the owners of a source's tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Placement {
    /// The table or index.
    pub source: Source,
    /// The tokens that this group owns. A home group owns all of them at epoch 0, and none after the detach.
    pub owned: Option<Descriptor>,
    /// The groups to which this group has given tokens, oldest first.
    pub children: Vec<Child>,
}

/// A table's definition and options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schema {
    /// The definition.
    pub description: TableDescription,
    /// The options.
    pub options: TableOptions,
}

impl Schema {
    /// The schema with these fields.
    #[must_use]
    pub const fn new(description: TableDescription, options: TableOptions) -> Self {
        Self { description, options }
    }
}

/// The answer to a request for a token that the group does not own. The request had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Redirect {
    /// The table, so that a router can compute tokens.
    pub schema: Schema,
    /// What the group knows of the owners.
    pub placement: Placement,
}

impl Redirect {
    /// The redirect with these fields.
    #[must_use]
    pub fn new(schema: Schema, placement: Placement) -> Self {
        Self { schema, placement }
    }
}

/// A version of a table's schema, on its way from the home group to the partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SchemaChange {
    /// The table.
    pub table: TableId,
    /// The schema version, which increases with every change.
    pub version: u64,
    /// The schema, or `None` if the table is deleted.
    pub schema: Option<Schema>,
}

impl SchemaChange {
    /// The change that deletes a table.
    #[must_use]
    pub const fn deletion(table: TableId, version: u64) -> Self {
        Self { table, version, schema: None }
    }
}

/// A command about partitions. All are safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Operation {
    /// To a home group: hand every token of a source to a new group.
    Detach {
        /// The table or index.
        source: Source,
        /// The initial configuration of the new group.
        birth: InitialConfig,
    },
    /// To a partition: hand the tokens above `after` to a new group.
    Split {
        /// The table or index.
        source: Source,
        /// The epoch that the partition must have.
        epoch: Epoch,
        /// The last token that the partition keeps.
        after: Token,
        /// The initial configuration of the new group.
        birth: InitialConfig,
    },
    /// Create an empty group, unless an earlier entry has created it. The control group is created
    /// this way.
    CreateGroup {
        /// The initial configuration of the new group.
        birth: InitialConfig,
    },
    /// To a partition: adopt this schema, unless the partition has a newer one. The answer lists
    /// the partition's children.
    SetSchema(Box<SchemaChange>),
    /// To a home group: every partition has this version of the schema, or a newer one.
    ConfirmSchema {
        /// The table.
        table: TableId,
        /// The version.
        version: u64,
    },
    /// Start estimating a table's counts from a sample of its keys, or stop and recount the table.
    /// It needs feature level 5.
    SetCounting {
        /// The table.
        table: TableId,
        /// Whether its counts are sampled from now on.
        is_sampled: bool,
    },
}

/// What an [`Operation`] yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PartitionAnswer {
    /// The new group exists. The placement is that of its parent, after the fork.
    Forked(Placement),
    /// The fork had no effect.
    Refused(ForkRefusal),
    /// The partition has the schema. Holds its children, which may not have it yet.
    SchemaSet(Vec<Child>),
    /// The group is created, or the schema is confirmed.
    Done,
    /// As [`PartitionAnswer::SchemaSet`], but the deletion must not be confirmed yet: the partition holds the commit
    /// record of a transaction that may have unfinished parts in other tables.
    Finishing(Vec<Child>),
}

/// Why a group does not fork.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ForkRefusal {
    /// The members are not those that the command expects.
    #[error("the members of the group have changed")]
    MembersChanged,
    /// The command is repeated or stale, or its split point is outside the range.
    #[error("the group does not own the range that the command expects")]
    Stale(Box<Placement>),
    /// The group does not hold the table or index.
    #[error("the group does not hold this table or index")]
    NotFound,
    /// An earlier entry has created the group.
    #[error("the group to create exists")]
    GroupExists,
    /// The table cannot be partitioned in its present state.
    #[error("{0}")]
    Unsupported(String),
}

/// A read of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// This partition's share of one page of a scan.
    Scan {
        /// The scan.
        scan: Box<Scan>,
        /// The first token to read, which the partition must own.
        from: Token,
        /// What earlier partitions have contributed to the page.
        progress: PageProgress,
    },
    /// The table and what this group holds of it, or of one of its global indexes.
    Describe {
        /// The table.
        table: TableName,
        /// The global index.
        index: Option<IndexName>,
    },
    /// From a home group: the schema changes that are not confirmed, of one table or of all.
    Unconfirmed(Option<TableName>),
}

/// What a [`Read`] yields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(clippy::large_enum_variant, reason = "nearly all results are pages")]
pub enum Found {
    /// A share of a page.
    Page {
        /// This partition's items and their count. `scanned` and `last` cover the whole page so
        /// far.
        page: Page,
        /// What the whole page has cost so far, if asked for.
        consumed: Option<Consumed>,
        /// Where the page continues, or `None` if it is complete.
        next: Option<(Token, PageProgress)>,
    },
    /// The schema, and what the group holds.
    Described(Box<(Schema, PartitionInfo)>),
    /// Each change with the groups to send it to first.
    Unconfirmed(Vec<(SchemaChange, Vec<Child>)>),
}

/// How much of its limits a page has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageProgress {
    /// The number of items examined.
    pub(crate) scanned: u64,
    /// The total size of the examined items in bytes.
    pub(crate) bytes: usize,
    /// The bytes that count toward the page's 1 MB limit.
    pub(crate) filled: usize,
    /// The work that the filter has taken.
    pub(crate) work: usize,
    /// The cost of fetching items from the table, for attributes that the index does not hold.
    pub(crate) fetched: Units,
}

/// A summary of the part of a table or global index that a group holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionInfo {
    /// The table's name.
    pub name: TableName,
    /// The tokens that the group owns, and its children.
    pub placement: Placement,
    /// Whether the group is the table's home group.
    pub is_home: bool,
    /// Whether the table or index is deleted. Its partitions are still needed until the home group
    /// stops listing it.
    pub is_deleted: bool,
    /// Items, or entries of the global index.
    pub items: u64,
    /// The total size of those items or entries in bytes.
    pub bytes: u64,
    /// Entries and bytes of each local index.
    pub local_indexes: BTreeMap<IndexName, (u64, u64)>,
    /// Whether the numbers are estimates, as they are for a while after a split and in a large, busy table.
    pub is_estimate: bool,
}

/// Whether a group should fork.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Advice {
    /// The group is neither too large nor too busy.
    Stay,
    /// Propose [`Operation::Detach`].
    Detach,
    /// Propose [`Operation::Split`] with these fields.
    Split {
        /// The partition's epoch.
        epoch: Epoch,
        /// The last token that the partition keeps.
        after: Token,
    },
    /// The group is too large or too busy, but cannot split.
    Refused(NoSplit),
}

/// Why a partition that is too large or too busy does not split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum NoSplit {
    /// No split point would help.
    #[error("{0}")]
    Keys(Unsplittable),
    /// The group would refuse the command.
    #[error(transparent)]
    Fork(ForkRefusal),
}
