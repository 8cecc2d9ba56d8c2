//! Decides which tables a recovery keeps and, if several tables have the same name, which of them
//! keeps that name.
//!
//! A table is deleted only if a survivor has applied its deletion. If a later table has the same
//! name, the earlier table was probably deleted, but that inference may be wrong. So the earlier
//! table is *set aside*: it is kept under another name.

use super::holding::{RangeReports, parts};
use crate::history::Generation;
use crate::host::GroupId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// What a recovery does with a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The table keeps its name.
    Stays,
    /// The table is kept under another name, until the operator deletes it.
    SetAside,
    /// A survivor has applied the table's deletion.
    Deleted,
}

/// What the survivors together know of a table.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate observation")]
struct Table<'a> {
    name: &'a str,
    home: GroupId,
    generation: Option<Generation>,
    /// The lowest id of any of the table's partitions. Ids only increase, so this orders
    /// partitioned tables that have no generation.
    first_partition: Option<GroupId>,
    is_defined_at_home: bool,
    is_deleted_at_home: bool,
    is_deleted_in_partition: bool,
    is_set_aside: bool,
}

/// Returns the fate of each table of which a survivor holds the definition or items.
#[must_use]
pub fn fates(holdings: &RangeReports<'_>) -> BTreeMap<u128, Fate> {
    let mut fates = BTreeMap::new();
    let mut rivals = BTreeMap::<&str, Vec<_>>::new();
    for (id, table) in tables(holdings) {
        let home = holdings.get(&table.home);
        let is_home_rewound = home.is_none_or(|it| it.is_rewound);
        let is_deleted = if table.is_defined_at_home {
            // A home group that has lost no entries is authoritative, so a deletion in a partition
            // counts only if the home group may have lost some.
            table.is_deleted_at_home || table.is_deleted_in_partition && is_home_rewound
        } else {
            let has_seen_creation = home.is_some_and(|it| it.creations.include(table.generation))
                || table.generation.is_none() && !is_home_rewound;
            table.is_deleted_at_home || table.is_deleted_in_partition || has_seen_creation
        };
        // A table that an intact home group does not define cannot get its name back, because
        // clients have kept using that name in the meantime.
        let may_have_name = !table.is_set_aside && (table.is_defined_at_home || is_home_rewound);
        fates.insert(id, if is_deleted { Fate::Deleted } else { Fate::SetAside });
        if may_have_name && !is_deleted {
            // A table that its home group still defines held the name when that group created its
            // latest table, so it ranks at least as high as that creation.
            let alive_at =
                home.filter(|_| table.is_defined_at_home).and_then(|it| it.creations.latest());
            let first_partition = table.first_partition.unwrap_or(GroupId(u64::MAX));
            let rank = (table.generation.max(alive_at), first_partition);
            rivals.entry(table.name).or_default().push((rank, id));
        }
    }
    let latest = rivals.into_values().filter_map(|it| it.into_iter().max());
    fates.extend(latest.map(|(_, id)| (id, Fate::Stays)));
    fates
}

fn tables<'a>(holdings: &RangeReports<'a>) -> BTreeMap<u128, Table<'a>> {
    let mut tables = BTreeMap::<u128, Table<'a>>::new();
    for ((group, _), part) in parts(holdings).filter(|it| it.1.source.1.is_none()) {
        let table = tables.entry(part.source.0).or_default();
        (table.name, table.home) = (part.name, part.home);
        table.generation = table.generation.max(part.generation);
        table.is_set_aside |= part.is_set_aside;
        if group.is_home() {
            (table.is_defined_at_home, table.is_deleted_at_home) =
                (part.is_defined, part.is_deleted);
        } else {
            table.is_deleted_in_partition |= part.is_deleted;
        }
        let partitions =
            part.children.iter().map(|it| it.0).chain((!group.is_home()).then_some(group));
        table.first_partition = partitions.chain(table.first_partition).min();
    }
    tables
}
