//! Which tokens a group owns, and the check that every command and read makes (`PARTITION-1`).

use crate::catalogue::Table;
use crate::counts::Counted;
use crate::draft::Draft;
use crate::partition::{self, Child, PartitionInfo, Placement, Redirect, Schema, Source};
use crate::stop::Stop;
use crate::{Tables, layout, record};
use ringleader_core::keyspace::Descriptor;
use ringleader_core::keyspace::partition_map::Epoch;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{IndexName, Refusal, TableId, TableName};
use ringleader_storage::engine::Engine;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The record that a group keeps of a table of which anything was detached. Other tables have none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Partitioning {
    pub(crate) name: TableName,
    /// Otherwise the group is a partition, and its catalogue holds a copy of the schema.
    pub(crate) is_home: bool,
    /// The version of the schema in the catalogue.
    pub(crate) version: u64,
    /// In the home group: the version that every partition has.
    pub(crate) confirmed: u64,
    /// In the home group: the deletion is not confirmed yet, or the table's streams are still kept. In a partition:
    /// it holds no items any more.
    pub(crate) is_deleted: bool,
    /// By global index, and `None` for the table. A home group owns whatever has no placement.
    pub(crate) placements: BTreeMap<Option<IndexName>, Placement>,
}

impl Partitioning {
    /// The groups that this group has created for the table and its indexes.
    pub(crate) fn children(&self) -> Vec<Child> {
        self.placements.values().flat_map(|placement| placement.children.clone()).collect()
    }
}

impl Table {
    pub(crate) fn schema(&self) -> Schema {
        Schema { description: self.description.clone(), options: self.options.clone() }
    }

    /// What holds the entries of an index, or the items.
    pub(crate) fn source(&self, index: Option<&IndexName>) -> Source {
        Source::new(self.id, index.filter(|name| self.has_global_index(name)).cloned())
    }

    pub(crate) fn has_global_index(&self, name: &IndexName) -> bool {
        self.definition.global_indexes.iter().any(|index| index.name == *name)
    }

    /// The counts that belong to a source.
    pub(crate) fn counted_in(&self, source: &Source) -> Vec<Counted> {
        if let Some(index) = &source.index {
            return vec![Counted::index(self.id, index)];
        }
        let local =
            self.definition.local_indexes.iter().map(|it| Counted::index(self.id, &it.name));
        std::iter::once(Counted::table(self.id)).chain(local).collect()
    }
}

impl Draft {
    pub(crate) fn set_partitioning(&mut self, table: TableId, partitioning: Option<Partitioning>) {
        match &partitioning {
            Some(it) => self.put(layout::partitioning(table), record::encode(it)),
            None => self.delete(layout::partitioning(table)),
        }
        self.partitionings.push((table, partitioning));
    }
}

impl<E: Engine> Tables<E> {
    /// The tokens of a source that this group owns, provided that it has the table.
    pub(crate) fn owned(&self, source: &Source) -> Option<Descriptor> {
        let whole = Descriptor::new(KeyRange::EVERYTHING, Epoch(0));
        let Some(partitioning) = self.partitionings.get(&source.table) else { return Some(whole) };
        match partitioning.placements.get(&source.index) {
            Some(placement) => placement.owned,
            None => partitioning.is_home.then_some(whole),
        }
    }

    pub(crate) fn owns(&self, source: &Source, token: Token) -> bool {
        self.owned(source).is_some_and(|owned| owned.owns(token))
    }

    pub(crate) fn placement(&self, source: &Source) -> Placement {
        let partitioning = self.partitionings.get(&source.table);
        let stored = partitioning.and_then(|it| it.placements.get(&source.index));
        let children = stored.map_or_else(Vec::new, |it| it.children.clone());
        Placement { source: source.clone(), owned: self.owned(source), children }
    }

    /// Refuses a request for a token that this group does not own.
    pub(crate) fn check_owner(
        &self,
        table: &Table,
        source: &Source,
        token: Token,
    ) -> Result<(), Stop<E::Error>> {
        let Some(partitioning) = self.partitionings.get(&table.id) else { return Ok(()) };
        if partitioning.is_deleted {
            return Err(Refusal::TableNotFound(partitioning.name.clone()).into());
        }
        if self.owns(source, token) { Ok(()) } else { Err(self.redirect(table, source)) }
    }

    pub(crate) fn redirect(&self, table: &Table, source: &Source) -> Stop<E::Error> {
        Stop::Moved(Box::new(Redirect {
            schema: table.schema(),
            placement: self.placement(source),
        }))
    }

    /// Whether anything of a table was detached, from this group or into it.
    #[must_use]
    pub fn is_partitioned(&self, table: TableId) -> bool {
        self.partitionings.contains_key(&table)
    }

    /// The deleted tables of this home group whose partitions are kept for the records of their streams.
    pub(crate) fn deleted_with_streams(&self) -> impl Iterator<Item = (TableId, &TableName)> {
        let all = self.partitionings.iter();
        let deleted = all.filter(|(_, it)| it.is_home && it.is_deleted && !it.is_unconfirmed());
        deleted.map(|(table, it)| (*table, &it.name))
    }

    /// Every table and global index that this group holds, has held, or is the home of. Reads only memory.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionInfo> {
        let mut all = Vec::new();
        for table in self.descriptions() {
            let partitioning = self.partitionings.get(&table.id);
            if partitioning.is_none_or(|it| it.is_home) {
                let global = table.definition.global_indexes.iter().map(|it| Some(it.name.clone()));
                // A deleted index has a placement until its partitions have confirmed the deletion.
                let placed = partitioning.into_iter().flat_map(|it| it.placements.keys().cloned());
                let indexes: BTreeSet<_> = global.chain(placed).chain([None]).collect();
                let sources = indexes.into_iter().map(|index| Source::new(table.id, index));
                all.extend(sources.map(|source| self.info(&table.definition.name, &source)));
            }
        }
        all.extend(
            self.deleted_with_streams().map(|(id, name)| self.info(name, &Source::table(id))),
        );
        for partitioning in self.partitionings.values().filter(|it| !it.is_home) {
            let placements = partitioning.placements.values();
            all.extend(placements.map(|it| self.info(&partitioning.name, &it.source)));
        }
        all
    }

    pub(crate) fn info(&self, name: &TableName, source: &Source) -> PartitionInfo {
        let partitioning = self.partitionings.get(&source.table);
        let mut info = PartitionInfo {
            name: name.clone(),
            placement: self.placement(source),
            is_home: partitioning.is_none_or(|it| it.is_home),
            is_deleted: partitioning.is_some_and(|it| it.is_deleted),
            items: 0,
            bytes: 0,
            local_indexes: BTreeMap::new(),
            is_estimate: self.recount_cursor(source).is_some(),
        };
        for counted in self.by_id(source.table).into_iter().flat_map(|it| it.counted_in(source)) {
            let count = self.count(&counted);
            if let Some(local) = counted.index.filter(|_| source.index.is_none()) {
                info.local_indexes.insert(local, (count.items, count.bytes));
            } else {
                (info.items, info.bytes) = (count.items, count.bytes);
            }
        }
        info
    }

    pub(crate) fn read_partition(
        &self,
        read: &partition::Read,
    ) -> Result<partition::Found, Stop<E::Error>> {
        match read {
            partition::Read::Scan { scan, from, progress } => {
                self.scan_part(scan, *from, *progress)
            }
            partition::Read::Describe { table: name, index } => {
                let table = self.find(name)?;
                let info = self.info(name, &table.source(index.as_ref()));
                Ok(partition::Found::Described(Box::new((table.schema(), info))))
            }
            partition::Read::Unconfirmed(name) => {
                Ok(partition::Found::Unconfirmed(self.unconfirmed(name.as_ref())))
            }
        }
    }
}
