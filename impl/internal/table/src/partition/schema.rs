//! How schema changes and deletions get from a table's home group to its partitions.
//!
//! The home group applies a change and raises the table's schema version. Any node may then send
//! that version down the tree of forks. Each partition answers with its children, and a child that
//! is created later inherits the version. When all partitions have it, one more log entry confirms
//! it in the home group. Until then the change is [`Tables::unconfirmed`], and a deleted table
//! keeps its name (`PARTITION-3`).

use crate::request::partition::{Child, PartitionAnswer, SchemaChange};
use crate::state::ownership::Partitioning;
use crate::state::tasks::{Task, TaskKind};
use crate::state::write_batch::set_table;
use crate::state::{Stop, Table, Tables, WriteBatch};
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// The schema changes that some partition may lack, each with the groups to send it to first.
    pub(crate) fn unconfirmed(&self, name: Option<&TableName>) -> Vec<(SchemaChange, Vec<Child>)> {
        let wanted = |it: &Partitioning| it.is_unconfirmed() && name.is_none_or(|n| *n == it.name);
        let change = |(id, it): (&TableId, &Partitioning)| {
            let schema = self.by_id(*id).filter(|_| !it.is_deleted).map(Table::schema);
            (SchemaChange { table: *id, version: it.version, schema }, it.children())
        };
        // While a deletion waits for the archive, do not send schema changes to the partitions. For
        // a removed replica, the last change ends replication, which would let the partitions
        // accept writes again.
        let is_held =
            |id: TableId, it: &Partitioning| self.journals.get(id).is_deleting && !it.is_deleted;
        self.partitionings
            .iter()
            .filter(|(id, it)| wanted(it) && !is_held(**id, it))
            .map(change)
            .collect()
    }

    pub(crate) fn set_schema(
        &self,
        batch: &mut WriteBatch,
        change: &SchemaChange,
    ) -> Result<PartitionAnswer, Stop<E::Error>> {
        let Some(known) = self.partitionings.get(&change.table).filter(|it| !it.is_home) else {
            return Err(Stop::invalid("The group is not a partition of the table"));
        };
        if let Some(old) = self.by_id(change.table).filter(|_| change.version > known.version) {
            let mut partitioning = Partitioning { version: change.version, ..known.clone() };
            let new = change.schema.clone();
            let mut new = new.map(|it| Table { description: it.description, options: it.options });
            if let Some(new) = &mut new {
                // Keep our own name for the table. A recovery renames it one group at a time, so a
                // schema in flight may carry the other name.
                new.description.definition.name = known.name.clone();
            }
            let mut indexes = known.placements.keys().flatten();
            if let Some(new) = new.filter(|new| indexes.all(|index| new.has_global_index(index))) {
                self.install_schema(batch, old, new, known);
            } else {
                partitioning.is_deleted = true;
                self.drop_table(batch, old);
            }
            batch.set_partitioning(change.table, Some(partitioning));
        }
        // The group is removed once the deletion is confirmed, so hold that off while it still has
        // commit records.
        if change.schema.is_none() && self.open.has_commits(change.table) {
            return Ok(PartitionAnswer::Finishing(known.children()));
        }
        Ok(PartitionAnswer::SchemaSet(known.children()))
    }

    /// Replaces the schema in a partition, which may have missed any number of versions.
    fn install_schema(&self, batch: &mut WriteBatch, old: &Table, new: Table, own: &Partitioning) {
        let holds_items = own.placements.contains_key(&None);
        if holds_items && old.expiry_attribute != new.expiry_attribute {
            // Expiry records for an earlier attribute can stay, because each is deleted when it
            // falls due.
            let (begins, ends) = match new.expiry_attribute {
                Some(_) => (TaskKind::FillExpiries, TaskKind::EmptyExpiries),
                None => (TaskKind::EmptyExpiries, TaskKind::FillExpiries),
            };
            let ends = Task { table: old.id, kind: ends };
            if self.has_task(&ends) {
                batch.set_task(ends, None);
            }
            batch.set_task(Task { table: old.id, kind: begins }, Some(Vec::new()));
        }
        set_table(batch, new);
    }

    pub(crate) fn confirm_schema(&self, batch: &mut WriteBatch, id: TableId, version: u64) {
        let Some(known) = self.partitionings.get(&id) else { return };
        if !known.is_unconfirmed() || version != known.version {
            return;
        }
        let Some(table) = self.by_id(id) else {
            // A new era has raised the version just after the deletion was confirmed.
            batch.set_partitioning(id, Some(Partitioning { confirmed: version, ..known.clone() }));
            return;
        };
        if known.is_deleted {
            self.drop_table(batch, table);
            // The partitions hold the records of the table's streams, so keep the route to them as
            // long as a stream exists.
            let mut kept = Partitioning { confirmed: version, ..known.clone() };
            kept.placements.retain(|index, _| index.is_none());
            batch.set_partitioning(id, self.streams_of(id).next().map(|_| kept));
            return;
        }
        let mut confirmed = Partitioning { confirmed: version, ..known.clone() };
        // The partitions of deleted indexes are gone. Drop their placements, so that a new index
        // with the same name starts in the home group.
        let exists = |index: &IndexName| table.has_global_index(index);
        confirmed.placements.retain(|index, _| index.as_ref().is_none_or(exists));
        batch.set_partitioning(id, Some(confirmed));
    }
}
