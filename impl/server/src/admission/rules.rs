//! The quotas on creating and changing tables, which hold while admission control is on.
//!
//! They are checked before the change is proposed, so two concurrent changes may both pass.

use super::scaling::check_tags;
use super::{Access, Admission};
use crate::service::{Service, unix_ms};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_core::admission::billing;
use ringleader_item::{
    BillingMode, Capacity, IndexUpdate, TableChange, TableDefinition, TableDetails, Throughput,
};
use std::time::{Duration, UNIX_EPOCH};

fn exceeded(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorKind::LimitExceeded, format!("Subscriber limit exceeded: {what}"))
}

fn date(unix_ms: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(unix_ms))
}

impl Admission {
    pub(crate) fn check_creation(&self, table: &TableDefinition) -> Result<(), ApiError> {
        check_tags(&table.tags)?;
        let indexes = table.global_indexes.iter().filter_map(|index| index.throughput);
        table
            .billing
            .throughput()
            .into_iter()
            .chain(indexes)
            .try_for_each(|it| self.check_quota(it))
    }

    pub(crate) async fn check_change(
        &self,
        service: &Service,
        change: &TableChange,
    ) -> Result<(), ApiError> {
        let update = &change.update;
        let indexes = update.indexes.iter().filter_map(|index| match index {
            IndexUpdate::Create(index) => index.throughput,
            IndexUpdate::Update { throughput, .. } => Some(*throughput),
            IndexUpdate::Delete(_) => None,
        });
        let own = update.billing.and_then(BillingMode::throughput);
        own.into_iter().chain(indexes).try_for_each(|it| self.check_quota(it))?;
        if !self.settings.limit_changes {
            return Ok(());
        }
        let table = service.definition(&update.table, true).await.map_err(ApiError::of_table)?;
        check_frequency(&table, change, unix_ms())
    }

    fn check_quota(&self, throughput: Throughput) -> Result<(), ApiError> {
        let quota = self.settings.table_units;
        for access in Access::BOTH {
            let units = access.pick(throughput.read_units, throughput.write_units);
            if units > quota && self.settings.throttle {
                let name = access.pick("ReadCapacityUnits", "WriteCapacityUnits");
                return Err(exceeded(format_args!(
                    "The requested {name}, {units}, is above the per table maximum of {quota}"
                )));
            }
        }
        Ok(())
    }
}

fn check_frequency(
    table: &TableDetails,
    change: &TableChange,
    now_ms: u64,
) -> Result<(), ApiError> {
    let (definition, options) = (&table.description().definition, &table.options);
    let before = definition.billing.throughput();
    match change.update.billing.map(BillingMode::throughput) {
        Some(None) if before.is_some() => {
            let next = billing::next_switch_to_on_demand(options.on_demand_since_unix_ms);
            if now_ms < next {
                return Err(exceeded(format_args!(
                    "Update to PayPerRequest mode are limited to once in 1 day(s). Next update can \
                     be made at {}",
                    date(next)
                )));
            }
        }
        Some(Some(after)) => check_decrease(before, after, &options.capacity, now_ms)?,
        Some(None) | None => {}
    }
    for update in &change.update.indexes {
        if let IndexUpdate::Update { name, throughput } = update
            && let Some(index) = definition.global_indexes.iter().find(|it| it.name == *name)
        {
            check_decrease(index.throughput, *throughput, &options.capacity_of(name), now_ms)?;
        }
    }
    Ok(())
}

fn check_decrease(
    before: Option<Throughput>,
    after: Throughput,
    history: &Capacity,
    now_ms: u64,
) -> Result<(), ApiError> {
    let falls =
        |it: Throughput| after.read_units < it.read_units || after.write_units < it.write_units;
    let next = billing::next_decrease(history.decreased_unix_ms, history.decreases);
    if before.is_some_and(falls) && now_ms < next {
        return Err(exceeded(format_args!(
            "Provisioned throughput decreases are limited within a given UTC day. After the first {} \
             decreases, each subsequent decrease in the same UTC day can be performed at most once \
             every 3600 seconds. Number of decreases today: {}. Next decrease can be made at {}",
            billing::FREE_DECREASES,
            history.decreases,
            date(next)
        )));
    }
    Ok(())
}
