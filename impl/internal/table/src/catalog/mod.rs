//! Creating, listing, describing, tagging and deleting tables, and switching expiry on and off.

mod update;

use crate::request::{Found, TableAnswer};
use crate::state::counts::{Change as CountChange, Counted};
use crate::state::ownership::Partitioning;
use crate::state::tasks::{Task, TaskKind};
use crate::state::write_batch::set_table;
use crate::state::{Stop, Table, Tables, WriteBatch, layout};
use ringleader_item::limits::TAGS_MAX;
use ringleader_item::{
    Extent, ListTables, Refusal, TableChangeError, TableDescription, TableDetails, TableName,
    TableOptions, TableReport, TableStatus, TagTable, UntagTable, UpdateTimeToLive,
};
use ringleader_protocols::global::{State, View};
use ringleader_protocols::history::Generation;
use ringleader_storage::engine::Engine;
use std::cmp::Ordering;

/// Returns the status of a global table while a replica is being added or removed, and otherwise
/// `None`.
fn status_of(view: &View) -> Option<TableStatus> {
    match view.state(view.own).cmp(&State::Active) {
        Ordering::Less => Some(TableStatus::Creating),
        Ordering::Greater => Some(TableStatus::Deleting),
        Ordering::Equal => {
            view.peers().any(|it| it.1.state != State::Active).then_some(TableStatus::Updating)
        }
    }
}

impl<E: Engine> Tables<E> {
    pub(crate) fn create_table(
        &self,
        batch: &mut WriteBatch,
        table: &TableDescription,
        options: &TableOptions,
    ) -> Result<TableDetails, Stop<E::Error>> {
        let name = &table.definition.name;
        let created = |table: &Table| {
            TableDetails::new(
                TableReport::creating(table.description.clone()),
                table.options.clone(),
            )
        };
        if let Ok(existing) = self.find(name)
            && options.creation_token.is_some()
            && options.creation_token == existing.options.creation_token
        {
            return Ok(created(existing));
        }
        if self.find(name).is_ok() || self.by_id(table.id).is_some() {
            return Err(Refusal::TableExists(name.clone()).into());
        }
        for counted in Counted::all(table) {
            batch.count(counted, CountChange::Begin);
        }
        let mut table = Table { description: table.clone(), options: options.clone() };
        // Once the group has started assigning generations, it also assigns one if the requesting
        // node did not ask for it.
        let era = options.generation.or(self.creations.latest()).map(|it| it.era);
        table.options.generation = era.map(|era| self.creations.next(era));
        self.record_creations(batch, table.options.generation);
        table.options.stream = options.stream.map(|stream| self.labelled(batch, name, stream));
        for (revision, _) in table.options.security.policies.values_mut() {
            *revision = table.description.created_unix_ms;
            table.options.security.revision = *revision;
        }
        let details = created(&table);
        set_table(batch, table);
        Ok(details)
    }

    /// Notes that this home group has applied the creation of tables with these generations.
    pub(crate) fn record_creations(
        &self,
        batch: &mut WriteBatch,
        generations: impl IntoIterator<Item = Generation>,
    ) {
        let mut creations = self.creations.clone();
        generations.into_iter().for_each(|it| creations.record(it));
        if creations != self.creations {
            batch.set_creations(creations);
        }
    }

    pub(crate) fn delete_table(
        &self,
        batch: &mut WriteBatch,
        name: &TableName,
    ) -> Result<TableDetails, Stop<E::Error>> {
        let table = self.find_to_change(batch, name)?;
        if table.definition.deletion_protection {
            return Err(Refusal::DeletionProtected(name.clone()).into());
        }
        if let Some(replication) = &table.options.replication {
            // Delay the deletion until the other regions have received the table's last writes.
            let mut membership = replication.membership();
            if !membership.delete_table() {
                return Err(Refusal::TableBusy(name.clone()).into());
            }
            let mut leaving = table.clone();
            leaving.options.replication = Some(Box::new(replication.with(membership)));
            set_table(batch, leaving);
        } else {
            self.delete_when_archived(batch, table);
        }
        let mut report = self.report(table);
        report.extent.status = TableStatus::Deleting;
        Ok(TableDetails::new(report, table.options.clone()))
    }

    pub(crate) fn delete_when_archived(&self, batch: &mut WriteBatch, table: &Table) {
        if self.journals.get(table.id).is_guarded {
            // Delay the deletion until the table's final state has been archived.
            self.journals.get_mut(batch, table.id).is_deleting = true;
        } else {
            self.begin_deletion(batch, table);
        }
    }

    /// Removes a table from the catalog, and starts deleting this group's data for it.
    pub(crate) fn drop_table(&self, batch: &mut WriteBatch, table: &Table) {
        let name = &table.definition.name;
        batch.delete(layout::table_key(name));
        batch.catalog.insert(name.clone(), None);
        self.journals.remove(batch, table.id);
        for task in self.tasks_of(table.id) {
            batch.set_task(task, None);
        }
        batch.set_task(Task { table: table.id, kind: TaskKind::EmptyTable }, Some(Vec::new()));
        for counted in Counted::all(table) {
            if self.is_counted(&counted.clone().partial()) {
                batch.count(counted.clone().partial(), CountChange::End);
            }
            batch.count(counted, CountChange::End);
        }
    }

    pub(crate) fn tag(
        &self,
        batch: &mut WriteBatch,
        tag: &TagTable,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        let mut table = self.find_to_change(batch, &tag.table)?.clone();
        let tags = &mut table.description.definition.tags;
        tags.extend(tag.tags.iter().map(|(key, value)| (key.clone(), value.clone())));
        if tags.len() > TAGS_MAX {
            return Err(Refusal::Change(TableChangeError::TooManyTags).into());
        }
        set_table(batch, table);
        Ok(TableAnswer::Done)
    }

    pub(crate) fn untag(
        &self,
        batch: &mut WriteBatch,
        untag: &UntagTable,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        let mut table = self.find_to_change(batch, &untag.table)?.clone();
        table.description.definition.tags.retain(|key, _| !untag.keys.contains(key));
        set_table(batch, table);
        Ok(TableAnswer::Done)
    }

    pub(crate) fn update_time_to_live(
        &self,
        batch: &mut WriteBatch,
        update: &UpdateTimeToLive,
    ) -> Result<TableAnswer, Stop<E::Error>> {
        self.check_not_loading(&update.table)?;
        let mut table = self.find_to_change(batch, &update.table)?.clone();
        let id = table.id;
        let task = |kind| Task { table: id, kind };
        let refused = |error| Err(Refusal::Change(error).into());
        match (&table.expiry_attribute, update.enabled) {
            (Some(present), true) if *present == update.attribute => {
                return refused(TableChangeError::TimeToLiveEnabled);
            }
            (Some(present), _) if *present != update.attribute => {
                return refused(TableChangeError::TimeToLiveAttribute(present.clone()));
            }
            (None, false) => return refused(TableChangeError::TimeToLiveDisabled),
            (None, true) => {
                if self.has_task(&task(TaskKind::EmptyExpiries)) {
                    return refused(TableChangeError::TimeToLiveChanging);
                }
                table.description.expiry_attribute = Some(update.attribute.clone());
                batch.set_task(task(TaskKind::FillExpiries), Some(Vec::new()));
            }
            (Some(_), _) => {
                table.description.expiry_attribute = None;
                if self.has_task(&task(TaskKind::FillExpiries)) {
                    batch.set_task(task(TaskKind::FillExpiries), None);
                }
                batch.set_task(task(TaskKind::EmptyExpiries), Some(Vec::new()));
            }
        }
        set_table(batch, table);
        Ok(TableAnswer::Done)
    }

    /// Refuses to change a table that a restore or an import is filling, or a replica that is leaving.
    pub(crate) fn check_not_loading(&self, name: &TableName) -> Result<(), Refusal> {
        let is_leaving =
            |table: &Table| self.outboxes.get(&table.id).is_some_and(|it| it.outbox.is_closed);
        if self.find(name).is_ok_and(|it| it.is_loading() || is_leaving(it)) {
            return Err(Refusal::TableBusy(name.clone()));
        }
        Ok(())
    }

    /// The status and the size of a table and its indexes.
    pub(crate) fn report(&self, table: &TableDescription) -> TableReport {
        let mut report = TableReport::from(table.clone());
        for name in table.definition.global_indexes.iter().map(|index| &index.name) {
            if self.is_filling(table.id, name) || self.is_activating(table.id, name) {
                let filling = Extent { status: TableStatus::Creating, ..Extent::default() };
                report.indexes.insert(name.clone(), filling);
            }
        }
        self.count_into(&mut report);
        report
    }

    /// Returns what `DescribeTable` reports. A deleted index stays listed until its entries are
    /// gone, so that the table does not appear to have finished updating before then.
    pub(crate) fn details(&self, table: &Table) -> TableDetails {
        let mut report = self.report(table);
        for task in self.tasks_of(table.id) {
            let TaskKind::EmptyIndex(name) = task.kind else { continue };
            report.extent.status = TableStatus::Updating;
            if let Some(index) = table.options.indexes.get(&name).and_then(|it| it.deleted.clone())
            {
                report.description.definition.global_indexes.push(index);
                report.indexes.entry(name).or_default().status = TableStatus::Deleting;
            }
        }
        match self.partitionings.get(&table.id) {
            Some(it) if it.is_deleted => report.extent.status = TableStatus::Deleting,
            _ if self.journals.get(table.id).is_deleting => {
                report.extent.status = TableStatus::Deleting;
            }
            _ if table.is_loading() => report.extent.status = TableStatus::Creating,
            _ if let Some(status) =
                table.options.replication.as_ref().and_then(|it| status_of(&it.view)) =>
            {
                report.extent.status = status;
            }
            Some(it) if it.is_unconfirmed() => report.extent.status = TableStatus::Updating,
            Some(_) | None => {}
        }
        TableDetails::new(report, table.options.clone())
    }

    pub(crate) fn list(&self, wanted: &ListTables) -> Found {
        let names = self.descriptions().map(|table| &table.definition.name);
        let mut names =
            names.filter(|name| wanted.start.as_ref().is_none_or(|start| *name > start));
        let listed: Vec<TableName> =
            names.by_ref().take(usize::from(wanted.limit)).cloned().collect();
        let last = names.next().and_then(|_| listed.last().cloned());
        Found::Tables { names: listed, last }
    }

    /// Deletes a table in its home group. An unpartitioned table is dropped at once, and a
    /// partitioned one after its partitions have confirmed the deletion.
    pub(crate) fn begin_deletion(&self, batch: &mut WriteBatch, table: &Table) {
        let Some(partitioning) = self.partitionings.get(&table.id) else {
            return self.drop_table(batch, table);
        };
        let version = partitioning.version + 1;
        let deleted = Partitioning { version, is_deleted: true, ..partitioning.clone() };
        batch.set_partitioning(table.id, Some(deleted));
    }
}
