//! `UpdateTable`: changing billing, throughput settings and global indexes.

use crate::state::counts::{Change as CountChange, Counted};
use crate::state::limits::TASK_KEYS_MAX;
use crate::state::tasks::{Task, TaskKind};
use crate::state::write_batch::set_table;
use crate::state::{Stop, Table, Tables, WriteBatch, layout};
use ringleader_item::limits::{GLOBAL_INDEXES_MAX, INCLUDED_ATTRIBUTES_MAX};
use ringleader_item::{
    AddedIndex, BillingMode, Capacity, GlobalIndex, IndexName, IndexProjection, IndexUpdate,
    KeyAttribute, Rates, Refusal, Rejection, Security, TableChange, TableChangeError,
    TableDefinition, TableDescription, TableDetails, TableStatus, Throughput,
};
use ringleader_storage::engine::Engine;

/// The maximum number of a table's streams that may have a policy. It is small because policies are
/// part of the table's schema, which every partition and backup copies.
const STREAM_POLICIES_MAX: usize = 4;

impl<E: Engine> Tables<E> {
    pub(crate) fn update_table(
        &self,
        batch: &mut WriteBatch,
        change: &TableChange,
    ) -> Result<TableDetails, Stop<E::Error>> {
        let update = &change.update;
        let old = self.find_to_change(batch, &update.table)?;
        check_types(old, &change.attributes)?;
        let mut table = old.clone();
        let is_emptied = |name: &IndexName| {
            self.has_task(&Task { table: old.id, kind: TaskKind::EmptyIndex(name.clone()) })
        };
        table.options.indexes.retain(|name, index| index.deleted.is_none() || is_emptied(name));
        let definition = &mut table.description.definition;
        if let Some(billing) = update.billing {
            change_billing(definition, billing)?;
        }
        if let Some(class) = update.class {
            definition.class = class;
        }
        if let Some(protection) = update.deletion_protection {
            definition.deletion_protection = protection;
        }
        if let Some(stream) = change.stream {
            self.change_stream(batch, &mut table, stream)?;
        }
        if let Some(change) = &change.security {
            let security = &mut table.options.security;
            security.apply(change, batch.context.now_unix_ms).map_err(Stop::invalid)?;
            let exists = |label| self.streams_of(old.id).any(|it| it.stream.label == label);
            security.policies.retain(|label, _| *label == Security::TABLE || exists(*label));
            if security.policies.range(Security::TABLE + 1..).count() > STREAM_POLICIES_MAX {
                return Err(Stop::invalid(format!(
                    "At most {STREAM_POLICIES_MAX} streams of a table have a policy. Delete that of an earlier one"
                )));
            }
        }
        let begin_or_end = |update: &&IndexUpdate| {
            matches!(update, IndexUpdate::Create(_) | IndexUpdate::Delete(_))
        };
        if update.indexes.iter().filter(begin_or_end).count() > 1 {
            return Err(Refusal::Change(TableChangeError::OneIndexAtATime).into());
        }
        let mut statuses = Vec::new();
        for index in &update.indexes {
            statuses.push(status_of(index, &table));
            self.change_index(batch, &mut table, index, change)?;
        }
        if let Some(BillingMode::Provisioned { .. }) = update.billing
            && let Some(index) =
                table.definition.global_indexes.iter().find(|index| index.throughput.is_none())
        {
            let missing = TableChangeError::IndexThroughputMissing(index.name.clone());
            return Err(Refusal::Change(missing).into());
        }
        if !batch.is_v1() {
            change_options(old, &mut table, change, batch.context.now_unix_ms)?;
        }
        set_table(batch, table.clone());
        // The response also lists the index that is being deleted.
        let gone = statuses.iter().filter_map(|(_, _, gone)| gone.clone());
        table.description.definition.global_indexes.extend(gone);
        let mut report = self.report(&table);
        for (name, status, _) in statuses {
            report.indexes.entry(name).or_default().status = status;
        }
        report.extent.status = TableStatus::Updating;
        if !batch.is_v1() {
            show_old_throughput(&old.definition, &mut report.description.definition);
        }
        Ok(TableDetails::new(report, table.options))
    }

    fn change_index(
        &self,
        batch: &mut WriteBatch,
        table: &mut Table,
        update: &IndexUpdate,
        change: &TableChange,
    ) -> Result<(), Stop<E::Error>> {
        let id = table.id;
        let at = |name: &IndexName, indexes: &[GlobalIndex]| {
            let at = indexes.iter().position(|index| index.name == *name);
            at.ok_or_else(|| Refusal::Change(TableChangeError::IndexNotFound(name.clone())))
        };
        match update {
            IndexUpdate::Create(index) => {
                let emptying = Task { table: id, kind: TaskKind::EmptyIndex(index.name.clone()) };
                if self.has_task(&emptying) {
                    return Err(Refusal::TableBusy(table.definition.name.clone()).into());
                }
                check_new_index(&table.definition, index)?;
                self.check_new_global_index(table, &index.name)?;
                let schema = &index.key_schema;
                check_types(table, core::iter::once(&schema.partition).chain(&schema.sort))?;
                table.description.definition.global_indexes.push(index.clone());
                table.options.indexes.remove(&index.name);
                if let Some(options) = change.indexes.get(&index.name) {
                    table.options.indexes.insert(index.name.clone(), options.clone());
                }
                let filling = Task { table: id, kind: TaskKind::FillIndex(index.name.clone()) };
                if self.is_partitioned(id) {
                    let added = AddedIndex::new(batch.context.log_index);
                    table.options.added_indexes.insert(index.name.clone(), added);
                } else {
                    batch.set_task(filling, Some(Vec::new()));
                }
                batch.count(Counted::index(id, &index.name), CountChange::Begin);
            }
            IndexUpdate::Update { name, throughput }
            | IndexUpdate::UpdateInAnyMode { name, throughput } => {
                let at = at(name, &table.definition.global_indexes)?;
                if table.definition.billing == BillingMode::PayPerRequest
                    && matches!(update, IndexUpdate::Update { .. })
                {
                    let on_demand = TableChangeError::IndexThroughputOnDemand(name.clone());
                    return Err(Refusal::Change(on_demand).into());
                }
                table.description.definition.global_indexes[at].throughput = Some(*throughput);
            }
            IndexUpdate::Delete(name) => {
                let at = at(name, &table.definition.global_indexes)?;
                let index = table.description.definition.global_indexes.remove(at);
                table.options.added_indexes.remove(name);
                batch.count(Counted::index(id, name), CountChange::End);
                let filling = Task { table: id, kind: TaskKind::FillIndex(name.clone()) };
                if self.has_task(&filling) {
                    batch.set_task(filling, None);
                }
                let emptying = Task { table: id, kind: TaskKind::EmptyIndex(name.clone()) };
                if batch.is_v1() {
                    table.options.indexes.remove(name);
                    batch.set_task(emptying, Some(Vec::new()));
                } else {
                    // A small index is emptied by this very command, which frees its name at once.
                    let prefixes = [layout::index(id, name)];
                    let cursor = self.empty(batch, id, &prefixes, TASK_KEYS_MAX as usize)?;
                    table.options.indexes.entry(name.clone()).or_default().deleted = Some(index);
                    batch.set_task(emptying, cursor);
                }
            }
        }
        Ok(())
    }

    /// Refuses a new global index while a deleted one of that name still has partitions.
    fn check_new_global_index(
        &self,
        table: &Table,
        index: &IndexName,
    ) -> Result<(), Stop<E::Error>> {
        let partitioning = self.partitionings.get(&table.id);
        if partitioning.is_some_and(|it| it.placements.contains_key(&Some(index.clone()))) {
            return Err(Refusal::TableBusy(table.definition.name.clone()).into());
        }
        Ok(())
    }
}

/// Returns an updated index's name and status for the response, and its definition if the update
/// deletes it.
fn status_of(
    update: &IndexUpdate,
    table: &TableDescription,
) -> (IndexName, TableStatus, Option<GlobalIndex>) {
    match update {
        IndexUpdate::Create(index) => (index.name.clone(), TableStatus::Creating, None),
        IndexUpdate::Update { name, .. } | IndexUpdate::UpdateInAnyMode { name, .. } => {
            (name.clone(), TableStatus::Updating, None)
        }
        IndexUpdate::Delete(name) => {
            let gone = table.definition.global_indexes.iter().find(|index| index.name == *name);
            (name.clone(), TableStatus::Deleting, gone.cloned())
        }
    }
}

fn change_billing(definition: &mut TableDefinition, billing: BillingMode) -> Result<(), Refusal> {
    if let BillingMode::Provisioned { read_units, write_units } = billing
        && definition.billing == billing
    {
        let same = TableChangeError::SameThroughput { read_units, write_units };
        return Err(Refusal::Change(same));
    }
    definition.billing = billing;
    if billing == BillingMode::PayPerRequest {
        for index in &mut definition.global_indexes {
            index.throughput = None;
        }
    }
    Ok(())
}

fn check_new_index(definition: &TableDefinition, index: &GlobalIndex) -> Result<(), Refusal> {
    let refused = |error| Err(Refusal::Change(error));
    if definition.index_names().any(|name| *name == index.name) {
        return refused(TableChangeError::IndexExists(index.name.clone()));
    }
    if definition.global_indexes.len() >= GLOBAL_INDEXES_MAX {
        return refused(TableChangeError::TooManyIndexes);
    }
    match (definition.billing, index.throughput) {
        (BillingMode::PayPerRequest, Some(_)) => {
            return refused(TableChangeError::ThroughputOnDemand);
        }
        (BillingMode::Provisioned { .. }, None) => {
            return refused(TableChangeError::IndexThroughputMissing(index.name.clone()));
        }
        _ => {}
    }
    Ok(())
}

/// Checks that the attributes have the same types as in the keys of the table and its indexes.
fn check_types<'a>(
    table: &Table,
    attributes: impl IntoIterator<Item = &'a KeyAttribute>,
) -> Result<(), Refusal> {
    let keys: Vec<_> = table.definition.key_attributes(&table.options).collect();
    for attribute in attributes {
        if keys.iter().any(|key| key.name == attribute.name && key.kind != attribute.kind) {
            return Err(TableChangeError::AttributeType(attribute.name.clone()).into());
        }
    }
    Ok(())
}

fn invalid(message: impl std::fmt::Display) -> Rejection {
    Rejection::Invalid(format!("One or more parameter values were invalid: {message}"))
}

/// Brings the options of a table up to date with its new description, and applies the requested ones.
fn change_options(
    old: &Table,
    table: &mut Table,
    change: &TableChange,
    now_unix_ms: u64,
) -> Result<(), Rejection> {
    let Table { description, options } = table;
    let definition = &description.definition;
    let (before, after) = (old.definition.billing.throughput(), definition.billing.throughput());
    match (before, after) {
        (Some(_), None) => options.on_demand_since_unix_ms = Some(now_unix_ms),
        (None, Some(_)) => drop(options.on_demand_since_unix_ms.get_or_insert(old.created_unix_ms)),
        (Some(_), Some(_)) | (None, None) => {}
    }
    if change.update.class.is_some() {
        (options.class_is_explicit, options.class_changed_unix_ms) = (true, Some(now_unix_ms));
    }
    options.capacity.record_change(before, after, now_unix_ms);
    set_capacity(&mut options.capacity, &change.capacity, after, "table")?;
    let exists =
        |name: &IndexName| definition.global_indexes.iter().any(|index| index.name == *name);
    if let Some(name) = change.indexes.keys().find(|name| !exists(name)) {
        return Err(Refusal::Change(TableChangeError::IndexNotFound(name.clone())).into());
    }
    for index in &definition.global_indexes {
        let capacity = &mut options.indexes.entry(index.name.clone()).or_default().capacity;
        if let Some(old) = old.definition.global_indexes.iter().find(|it| it.name == index.name) {
            capacity.record_change(old.throughput, index.throughput, now_unix_ms);
        }
        if let Some(wanted) = change.indexes.get(&index.name) {
            let what = format!("index {}", index.name);
            set_capacity(capacity, &wanted.capacity, index.throughput, &what)?;
        }
    }
    let included = definition.index_layouts(options).map(|(_, it)| match it.projection() {
        IndexProjection::Include(names) => names.len(),
        IndexProjection::All | IndexProjection::KeysOnly => 0,
    });
    let included: usize = included.sum();
    let has_more_indexes = definition.global_indexes.len() > old.definition.global_indexes.len();
    if has_more_indexes && included > INCLUDED_ATTRIBUTES_MAX {
        return Err(invalid(format!(
            "Number of attributes included by all indexes exceeds the limit of \
             {INCLUDED_ATTRIBUTES_MAX}: {included}"
        )));
    }
    Ok(())
}

/// Sets the requested on-demand maxima and warm throughput of a table or an index.
fn set_capacity(
    capacity: &mut Capacity,
    wanted: &Capacity,
    provisioned: Option<Throughput>,
    what: &str,
) -> Result<(), Rejection> {
    let limited = |rate: Option<i64>| rate.filter(|rate| *rate != Rates::UNLIMITED);
    let maxima = wanted.on_demand.or(capacity.on_demand);
    capacity.on_demand = Rates::new(limited(maxima.read), limited(maxima.write));
    if provisioned.is_some() && !capacity.on_demand.is_unset() {
        let kind = if capacity.on_demand.read.is_some() { "Read" } else { "Write" };
        return Err(invalid(format!(
            "Max{kind}RequestUnits for OnDemandThroughput cannot be specified when the table \
             BillingMode is PROVISIONED"
        )));
    }
    let warm = capacity.warm_throughput(provisioned);
    for (kind, wanted, present) in
        [("Read", wanted.warm.read, warm.read), ("Write", wanted.warm.write, warm.write)]
    {
        if wanted.is_some() && wanted < present {
            return Err(invalid(format!(
                "Requested {kind}UnitsPerSecond for WarmThroughput for {what} is lower than current \
                 WarmThroughput, decreasing WarmThroughput is not supported"
            )));
        }
    }
    capacity.warm = wanted.warm.or(capacity.warm);
    Ok(())
}

/// While a table or an index is `UPDATING`, `DynamoDB` shows the throughput that it had before.
fn show_old_throughput(old: &TableDefinition, shown: &mut TableDefinition) {
    if old.billing.throughput().is_none() || shown.billing.throughput().is_none() {
        return;
    }
    shown.billing = old.billing;
    for index in &mut shown.global_indexes {
        if let Some(old) = old.global_indexes.iter().find(|old| old.name == index.name) {
            index.throughput = old.throughput;
        }
    }
}
