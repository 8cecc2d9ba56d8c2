//! Creating, describing, tagging and deleting tables, and switching expiry on and off.

use crate::catalogue::{self, Table};
use crate::counts::{Change as CountChange, Counted};
use crate::draft::Draft;
use crate::stop::Stop;
use crate::task::{Task, TaskKind};
use crate::{Answer, Tables};
use ringleader_item::limits::TAGS_MAX;
use ringleader_item::{
    Extent, Refusal, TableChangeError, TableDescription, TableDetails, TableName, TableOptions,
    TableReport, TableStatus, TagTable, UntagTable, UpdateTimeToLive,
};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    pub(crate) fn create_table(
        &self,
        draft: &mut Draft,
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
            draft.count(counted, CountChange::Begin);
        }
        let mut table = Table { description: table.clone(), options: options.clone() };
        table.options.stream = options.stream.map(|stream| self.labelled(draft, name, stream));
        let details = created(&table);
        set_table(draft, table);
        Ok(details)
    }

    pub(crate) fn delete_table(
        &self,
        draft: &mut Draft,
        name: &TableName,
    ) -> Result<TableDetails, Stop<E::Error>> {
        let table = self.find_to_change(draft, name)?;
        if table.definition.deletion_protection {
            return Err(Refusal::DeletionProtected(name.clone()).into());
        }
        self.begin_deletion(draft, table);
        let mut report = self.report(table);
        report.extent.status = TableStatus::Deleting;
        Ok(TableDetails::new(report, table.options.clone()))
    }

    /// Removes a table from the catalogue, and begins to delete what this group holds of it.
    pub(crate) fn drop_table(&self, draft: &mut Draft, table: &Table) {
        let name = &table.definition.name;
        draft.delete(catalogue::table_key(name));
        draft.catalogue.insert(name.clone(), None);
        for task in self.tasks_of(table.id) {
            draft.set_task(task, None);
        }
        draft.set_task(Task { table: table.id, kind: TaskKind::EmptyTable }, Some(Vec::new()));
        for counted in Counted::all(table) {
            if self.is_counted(&counted.clone().partial()) {
                draft.count(counted.clone().partial(), CountChange::End);
            }
            draft.count(counted, CountChange::End);
        }
    }

    pub(crate) fn tag(&self, draft: &mut Draft, tag: &TagTable) -> Result<Answer, Stop<E::Error>> {
        let mut table = self.find_to_change(draft, &tag.table)?.clone();
        let tags = &mut table.description.definition.tags;
        tags.extend(tag.tags.iter().map(|(key, value)| (key.clone(), value.clone())));
        if tags.len() > TAGS_MAX {
            return Err(Refusal::Change(TableChangeError::TooManyTags).into());
        }
        set_table(draft, table);
        Ok(Answer::Done)
    }

    pub(crate) fn untag(
        &self,
        draft: &mut Draft,
        untag: &UntagTable,
    ) -> Result<Answer, Stop<E::Error>> {
        let mut table = self.find_to_change(draft, &untag.table)?.clone();
        table.description.definition.tags.retain(|key, _| !untag.keys.contains(key));
        set_table(draft, table);
        Ok(Answer::Done)
    }

    pub(crate) fn update_time_to_live(
        &self,
        draft: &mut Draft,
        update: &UpdateTimeToLive,
    ) -> Result<Answer, Stop<E::Error>> {
        let mut table = self.find_to_change(draft, &update.table)?.clone();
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
                draft.set_task(task(TaskKind::FillExpiries), Some(Vec::new()));
            }
            (Some(_), _) => {
                table.description.expiry_attribute = None;
                if self.has_task(&task(TaskKind::FillExpiries)) {
                    draft.set_task(task(TaskKind::FillExpiries), None);
                }
                draft.set_task(task(TaskKind::EmptyExpiries), Some(Vec::new()));
            }
        }
        set_table(draft, table);
        Ok(Answer::Done)
    }

    /// What is told of a table.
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

    /// What `DescribeTable` reports. A deleted index keeps its name until its entries are gone, so the
    /// table does not look finished before that.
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
            Some(it) if it.is_unconfirmed() => report.extent.status = TableStatus::Updating,
            Some(_) | None => {}
        }
        TableDetails::new(report, table.options.clone())
    }
}

pub(crate) fn set_table(draft: &mut Draft, table: Table) {
    let name = table.definition.name.clone();
    draft.put(catalogue::table_key(&name), table.encode());
    draft.catalogue.insert(name, Some(table));
}
