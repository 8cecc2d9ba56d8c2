//! What the surviving groups hold, as far as the plan of a recovery depends on it.

use crate::history::{Creations, Generation};
use crate::host::GroupId;
use crate::keyspace::{Descriptor, Epoch, range::KeyRange};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The range report of each group that has a survivor.
pub type RangeReports<'a> = BTreeMap<GroupId, RangeReport<'a>>;

/// A group's range report: the tables and ranges that its best survivor holds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RangeReport<'a> {
    /// The parts that the group holds. A home group has one part for each table and global index. A
    /// partition has one part, or none if it is empty.
    pub parts: Vec<Part<'a>>,
    /// The creations that a home group has applied.
    pub creations: Creations,
    /// Whether the group may have lost log entries. Such a group accepts no client writes until the
    /// recovery ends.
    pub is_rewound: bool,
}

/// Names a part: its group, and its position in [`RangeReport::parts`].
pub type PartId = (GroupId, usize);

/// A table's id, and the name of one of its global indexes or `None` for its items.
pub type Source<'a> = (u128, Option<&'a str>);

/// The portion of a table or global index that one group holds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Part<'a> {
    /// The table or index.
    pub source: Source<'a>,
    /// The serial number that distinguishes a global index from other indexes with the same name.
    pub index_serial: Option<u64>,
    /// The table's name.
    pub name: &'a str,
    /// The table's home group.
    pub home: GroupId,
    /// The table's generation, if it has one. A home group may omit a generation that its
    /// `creations` already cover.
    pub generation: Option<Generation>,
    /// Whether the group has the table's definition.
    pub is_defined: bool,
    /// Whether the group has applied the deletion of the table or index.
    pub is_deleted: bool,
    /// Whether a recovery has given the table another name.
    pub is_set_aside: bool,
    /// The tokens that the group owns.
    pub owned: Option<Descriptor>,
    /// The groups that this group has forked, oldest first, each with the tokens that it was given.
    pub children: Vec<(GroupId, Descriptor)>,
    /// The version of the schema.
    pub version: u64,
    /// In the home group, the latest schema version that every partition has received.
    pub confirmed: u64,
    /// The sequence number of the table's next change record, if the group writes any.
    pub next_sequence: Option<u64>,
}

impl Part<'_> {
    /// Returns the epoch with which a partition began. Each of its splits has increased the epoch
    /// by one.
    pub(super) fn first_epoch(&self) -> Epoch {
        Epoch(self.owned.map_or(0, |it| it.epoch.0).saturating_sub(self.children.len() as u64))
    }

    /// Returns the range with which a partition began. Each of its splits has given away the end of
    /// the range.
    pub(super) fn first_range(&self) -> Option<KeyRange> {
        let owned = self.owned?.range;
        KeyRange::new(owned.first(), self.children.first().map_or(owned, |it| it.1.range).last())
    }
}

/// Returns every part of every group, starting with the home groups.
pub(super) fn parts<'h, 'a>(
    holdings: &'h RangeReports<'a>,
) -> impl Iterator<Item = (PartId, &'h Part<'a>)> + Clone {
    holdings.iter().flat_map(|(&group, holding)| {
        holding.parts.iter().enumerate().map(move |(position, part)| ((group, position), part))
    })
}
