//! What a group reports about the tables and indexes that it holds.

use crate::request::partition::{self, PartitionInfo, Source};
use crate::state::{Stop, Tables};
use ringleader_item::TableName;
use ringleader_storage::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};

impl<E: Engine> Tables<E> {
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
            is_estimate: self.recount_cursor(source).is_some()
                || source.index.is_none() && self.is_sampled(source.table),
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
        work_max: usize,
    ) -> Result<partition::Found, Stop<E::Error>> {
        match read {
            partition::Read::Scan { scan, from, progress } => {
                self.scan_part(scan, *from, *progress, work_max)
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
