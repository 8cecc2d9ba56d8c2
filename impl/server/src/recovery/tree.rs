//! Repairs the trees of forks that lead from the home groups to the owner of each token.
//!
//! A rewound parent may have lost a fork whose child has survived. It repeats that fork without starting the child
//! again. A child without a survivor starts empty, and then repeats the forks of its own surviving descendants.

use super::messages::{Attempt, Replica};
use super::plan::name_of;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::Token;
use ringleader_item::{TableId, TableName};
use ringleader_table::partition::Source;
use ringleader_table::restore::{Part, Restore};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A step for one group.
pub(super) enum Fix<'s> {
    /// It has no survivor. The text says what it held.
    Recreate(String),
    Restore(Restore),
    /// It gives up the tokens after one, or at home all of them, to an existing group or else to a new one.
    Fork {
        part: &'s Part,
        after: Option<Token>,
        to: Option<GroupId>,
    },
}

/// The trees as the leaders of all groups have them.
pub(super) struct Trees<'s> {
    leaders: &'s BTreeMap<GroupId, &'s Replica>,
    attempt: &'s Attempt,
    /// The next step of each group that needs one.
    pub(super) fixes: BTreeMap<GroupId, Fix<'s>>,
    /// The partitions that a home group leads to.
    pub(super) reached: BTreeMap<GroupId, &'s Part>,
}

impl<'s> Trees<'s> {
    pub(super) fn walk(
        leaders: &'s BTreeMap<GroupId, &'s Replica>,
        attempt: &'s Attempt,
        home_of: impl Fn(&TableName) -> GroupId,
    ) -> Self {
        let mut trees = Self { leaders, attempt, fixes: BTreeMap::new(), reached: BTreeMap::new() };
        let parts =
            leaders.iter().flat_map(|(&id, it)| it.parts.iter().map(move |part| (id, part)));
        let mut partitions = BTreeMap::<&Source, Vec<_>>::new();
        for (id, part) in parts.clone().filter(|it| !it.0.is_home()) {
            partitions.entry(&part.info.placement.source).or_default().push((id, part));
        }
        let deleted = deleted_tables(&parts.clone().map(|it| it.1));
        for (home, root) in parts.clone().filter(|it| it.0.is_home()) {
            let all = partitions.remove(&root.info.placement.source).unwrap_or_default();
            let table = root.info.placement.source.table;
            if attempt.rewound.contains(&home)
                && root.created_unix_ms.is_some()
                && deleted.contains(&table)
            {
                trees.add(home, Fix::Restore(Restore::Delete(table)));
            } else if trees.descend(root) && !root.info.is_deleted {
                trees.attach((home, root), &all);
                trees.align_schema((home, root), &all);
            }
        }
        partitions.retain(|source, _| source.index.is_none() && !deleted.contains(&source.table));
        for all in partitions.values() {
            trees.define(all, &home_of);
        }
        let floor = attempt.recovery.floor();
        for (id, part) in parts.filter(|it| attempt.rewound.contains(&it.0)) {
            if part.next_sequence.is_some_and(|it| it < floor) {
                trees.fixes.insert(id, Fix::Restore(Restore::SkipSequences(floor)));
            }
        }
        trees
    }

    fn add(&mut self, group: GroupId, fix: Fix<'s>) {
        self.fixes.entry(group).or_insert(fix);
    }

    /// Follows the children of a source. Returns whether all are in order.
    fn descend(&mut self, root: &'s Part) -> bool {
        let (source, before) = (&root.info.placement.source, self.fixes.len());
        let mut children: Vec<_> = root.info.placement.children.iter().collect();
        while let Some(child) = children.pop() {
            let fix =
                match (self.leaders.get(&child.group).map(|it| it.parts.first()), &root.schema) {
                    // The home group keeps the way to a deleted table's streams, and never sends the deletion again. So
                    // a partition that has missed the deletion is left out, and the control plane then deletes it.
                    (Some(Some(part)), _)
                        if root.created_unix_ms.is_none() && !part.info.is_deleted =>
                    {
                        continue;
                    }
                    (Some(Some(part)), _) => {
                        self.reached.insert(child.group, part);
                        children.extend(&part.info.placement.children);
                        // Routers believe the highest epoch, and a repeated fork may have named a higher one.
                        if part.info.placement.first_epoch() >= child.descriptor.epoch {
                            continue;
                        }
                        Fix::Restore(Restore::RaiseEpochs(source.clone(), child.descriptor.epoch))
                    }
                    (Some(None), Some(schema)) => Fix::Restore(Restore::Own(
                        source.clone(),
                        child.descriptor,
                        schema.clone(),
                        root.confirmed,
                    )),
                    (None, Some(_)) => Fix::Recreate(format!(
                        "partition {} of {}",
                        child.group,
                        name_of(&root.info)
                    )),
                    // The table is deleted.
                    (_, None) => continue,
                };
            self.add(child.group, fix);
        }
        self.fixes.len() == before
    }

    /// Has each rewound owner repeat one fork towards the partitions that nothing leads to.
    fn attach(&mut self, (home, root): (GroupId, &'s Part), all: &[(GroupId, &'s Part)]) {
        let current =
            all.iter().filter(|it| !it.1.info.is_deleted && it.1.index_serial == root.index_serial);
        let (owners, orphans): (Vec<_>, Vec<_>) =
            current.copied().partition(|it| self.reached.contains_key(&it.0));
        let orphans: Vec<_> =
            orphans.into_iter().filter_map(|(id, it)| Some((id, first_range(it)?))).collect();
        let rewound = &self.attempt.rewound;
        if root.info.placement.owned.is_some() && !orphans.is_empty() && rewound.contains(&home) {
            let to = orphans.iter().find(|(_, (first, _))| *first == Token(0)).map(|it| it.0);
            self.add(home, Fix::Fork { part: root, after: None, to });
        }
        for (id, part) in owners.into_iter().filter(|it| rewound.contains(&it.0)) {
            let Some(owned) = part.info.placement.owned.map(|it| it.range) else { continue };
            let inside = orphans
                .iter()
                .filter(|(_, (first, last))| owned.first() < *first && *last <= owned.last());
            // A split gives away the end of a range, so the last and widest orphan comes first.
            let Some(&(orphan, (first, last))) = inside.max_by_key(|(_, it)| (it.1, Reverse(it.0)))
            else {
                continue;
            };
            let (after, to) = if last == owned.last() {
                (Token(first.0 - 1), Some(orphan))
            } else {
                (last, None)
            };
            self.add(id, Fix::Fork { part, after: Some(after), to });
        }
    }

    /// Has the home group send its schema again if a partition is ahead of it, or has lost a confirmed version.
    fn align_schema(&mut self, (home, root): (GroupId, &Part), all: &[(GroupId, &Part)]) {
        let reached =
            all.iter().filter(|it| self.reached.contains_key(&it.0) && !it.1.info.is_deleted);
        let versions = reached.map(|it| it.1.version);
        let differs = |it| it > root.version || it < root.version && root.confirmed == root.version;
        if versions.clone().any(differs) {
            let version = versions.fold(root.version, u64::max) + 1;
            self.add(
                home,
                Fix::Restore(Restore::RaiseSchema(root.info.placement.source.table, version)),
            );
        }
    }

    /// Defines a table again that its rewound home group does not know, from the partition with the newest schema.
    fn define(&mut self, all: &[(GroupId, &Part)], home_of: impl Fn(&TableName) -> GroupId) {
        let Some(newest) = all.iter().map(|it| it.1).max_by_key(|it| it.version) else { return };
        let (name, home) = (&newest.info.name, home_of(&newest.info.name));
        let mut defined = self.leaders.get(&home).into_iter().flat_map(|it| &it.parts);
        let is_taken =
            defined.any(|it| it.info.name == *name && (!it.info.is_deleted || it.schema.is_some()));
        if let Some(schema) = &newest.schema
            && self.attempt.rewound.contains(&home)
            && !is_taken
        {
            // A home group gives away no table while it waits for a backfill. The partitions go on filling the
            // index, and the rebuild after the recovery compares it.
            let mut schema = schema.clone();
            for added in schema.options.added_indexes.values_mut() {
                added.active_since.get_or_insert(0);
            }
            self.add(home, Fix::Restore(Restore::Define(schema)));
        }
    }
}

/// The tables that some survivor knows to be deleted: it has applied the deletion, or has a later table of that name.
pub(super) fn deleted_tables<'s>(
    parts: &(impl Iterator<Item = &'s Part> + Clone),
) -> BTreeSet<TableId> {
    let tables = parts.clone().filter(|it| it.info.placement.source.index.is_none());
    let mut latest = BTreeMap::<&TableName, Option<u64>>::new();
    for part in tables.clone() {
        let created = latest.entry(&part.info.name).or_default();
        *created = part.created_unix_ms.max(*created);
    }
    let is_deleted = |it: &&Part| it.info.is_deleted || it.created_unix_ms < latest[&it.info.name];
    tables.filter(is_deleted).map(|it| it.info.placement.source.table).collect()
}

/// The first and the last token with which a partition began.
fn first_range(part: &Part) -> Option<(Token, Token)> {
    let placement = &part.info.placement;
    let owned = placement.owned?.range;
    Some((owned.first(), placement.children.first().map_or(owned, |it| it.descriptor.range).last()))
}
