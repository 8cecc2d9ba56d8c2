//! Table settings that a [`TableDescription`] has no field for: index keys of
//! several attributes, warm and on-demand throughput, and when billing last changed.
//!
//! Throughput is only recorded here. The server's admission control enforces it.

mod replication;
mod security;
mod wire;

pub use replication::{Replication, Setting};
pub use security::{Security, SecurityChange};

use crate::{
    AddedIndex, BillingMode, GlobalIndex, IndexName, KeyAttribute, Stream, StreamChange,
    TableDescription, TableReport, Throughput, UpdateTable,
};
use ringleader_protocols::history::Generation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The warm throughput that an on-demand table or index starts with.
const WARM_ON_DEMAND: Throughput = Throughput { read_units: 12_000, write_units: 4_000 };

const DAY_MS: u64 = 86_400_000;

/// The settings of a table that are not part of its description. By default, none of them is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableOptions {
    /// The table's own throughput settings.
    pub capacity: Capacity,
    /// The settings of global indexes. An index that is missing here has the default ones.
    pub indexes: BTreeMap<IndexName, IndexOptions>,
    /// When the table last switched to on-demand billing, in milliseconds since 1970.
    pub on_demand_since_unix_ms: Option<u64>,
    /// Whether a request has named the table class. Only then is the standard class reported.
    pub class_is_explicit: bool,
    /// When the table class last changed, in milliseconds since 1970.
    pub class_changed_unix_ms: Option<u64>,
    /// Identifies the SDK call that created the table, so that its retries succeed.
    pub creation_token: Option<u128>,
    /// The table's latest stream, which may be disabled.
    pub stream: Option<Stream>,
    /// The global indexes that were added after the table was partitioned.
    pub added_indexes: BTreeMap<IndexName, AddedIndex>,
    /// Where the first items came from, if the table was restored or imported.
    pub origin: Option<Box<Origin>>,
    /// The table's resource policies and encryption setting.
    pub security: Security,
    /// The table's replicas in other regions, if it is a global table.
    pub replication: Option<Box<Replication>>,
    /// Orders this table among all tables that have had the same name. The command that creates a
    /// table specifies only the era, and the home group chooses the number. Requires feature
    /// level 8.
    pub generation: Option<Generation>,
}

/// The source of a restored or imported table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Origin {
    /// Whether items are still being loaded. Clients cannot use the table meanwhile.
    pub is_loading: bool,
    /// The ARN of the table that was restored, or `None` for an import.
    pub table_arn: Option<String>,
    /// The backup that was restored.
    pub backup_arn: Option<String>,
    /// The time that was restored, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// The settings of a global index that are not part of its definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct IndexOptions {
    /// The partition key attributes after the first.
    pub more_partition: Vec<KeyAttribute>,
    /// The sort key attributes after the first.
    pub more_sort: Vec<KeyAttribute>,
    /// Its throughput settings.
    pub capacity: Capacity,
    /// The definition of a deleted index, which is reported until its entries are gone.
    pub deleted: Option<GlobalIndex>,
}

/// Throughput settings of a table or a global index, and their history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Capacity {
    /// `OnDemandThroughput`: the maximum request units.
    pub on_demand: Rates,
    /// `WarmThroughput`, if it was set explicitly or has ever been above the default.
    pub warm: Rates,
    /// When provisioned throughput last rose, in milliseconds since 1970.
    pub increased_unix_ms: Option<u64>,
    /// When provisioned throughput last fell, in milliseconds since 1970.
    pub decreased_unix_ms: Option<u64>,
    /// The number of decreases on the UTC day of the last decrease.
    pub decreases: u64,
}

/// A read rate and a write rate, each of which may be unset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rates {
    /// Read units per second.
    pub read: Option<i64>,
    /// Write units per second.
    pub write: Option<i64>,
}

impl Rates {
    /// The on-demand maximum that stands for no maximum.
    pub const UNLIMITED: i64 = -1;

    /// Rates of reads and writes.
    #[must_use]
    pub fn new(read: Option<i64>, write: Option<i64>) -> Self {
        Self { read, write }
    }

    /// Whether neither is set.
    #[must_use]
    pub fn is_unset(self) -> bool {
        self == Self::default()
    }

    /// These rates, with `other` filling in what is unset.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self { read: self.read.or(other.read), write: self.write.or(other.write) }
    }
}

impl From<Throughput> for Rates {
    fn from(throughput: Throughput) -> Self {
        Self::new(throughput.read_units.try_into().ok(), throughput.write_units.try_into().ok())
    }
}

impl Capacity {
    /// The warm throughput to report, given the provisioned throughput if there is any.
    #[must_use]
    pub fn warm_throughput(&self, provisioned: Option<Throughput>) -> Rates {
        let Some(provisioned) = provisioned.map(Rates::from) else {
            return self.warm.or(WARM_ON_DEMAND.into());
        };
        Rates::new(self.warm.read.max(provisioned.read), self.warm.write.max(provisioned.write))
    }

    /// How often provisioned throughput fell on the UTC day of `now_unix_ms`.
    #[must_use]
    pub fn decreases_today(&self, now_unix_ms: u64) -> u64 {
        let is_today = self.decreased_unix_ms.is_some_and(|at| at / DAY_MS == now_unix_ms / DAY_MS);
        if is_today { self.decreases } else { 0 }
    }

    /// Records a change of provisioned throughput; `None` is on-demand billing.
    pub fn record_change(
        &mut self,
        before: Option<Throughput>,
        after: Option<Throughput>,
        now_unix_ms: u64,
    ) {
        if before == after {
            return;
        }
        // Warm throughput never falls.
        let (was, is) = (self.warm_throughput(before), self.warm_throughput(after));
        let default = Self::default().warm_throughput(after);
        self.warm = Rates::new(
            was.read.max(is.read).max(default.read),
            was.write.max(is.write).max(default.write),
        );
        if after.is_some() {
            self.on_demand = Rates::default();
        }
        let Some((before, after)) = before.zip(after) else { return };
        if after.read_units > before.read_units || after.write_units > before.write_units {
            self.increased_unix_ms = Some(now_unix_ms);
        }
        if after.read_units < before.read_units || after.write_units < before.write_units {
            self.decreases = self.decreases_today(now_unix_ms) + 1;
            self.decreased_unix_ms = Some(now_unix_ms);
        }
    }
}

impl TableOptions {
    /// Returns whether any setting is used that nodes below feature level 3 do not support.
    #[must_use]
    pub fn needs_level_3(&self) -> bool {
        self.stream.is_some() || !self.added_indexes.is_empty()
    }

    /// The throughput settings of a global index.
    #[must_use]
    pub fn capacity_of(&self, index: &IndexName) -> Capacity {
        self.indexes.get(index).map_or_default(|options| options.capacity)
    }
}

impl BillingMode {
    /// The provisioned throughput; none for on-demand billing.
    #[must_use]
    pub fn throughput(self) -> Option<Throughput> {
        match self {
            Self::PayPerRequest => None,
            Self::Provisioned { read_units, write_units } => {
                Some(Throughput { read_units, write_units })
            }
        }
    }
}

/// An `UpdateTable` request with the settings that [`UpdateTable`] has no field for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableChange {
    /// The changes of the description.
    pub update: UpdateTable,
    /// The table's new warm and on-demand throughput, where set.
    pub capacity: Capacity,
    /// The options of the index that is created, and the new warm and on-demand throughput of those
    /// that are updated.
    pub indexes: BTreeMap<IndexName, IndexOptions>,
    /// The request's `AttributeDefinitions`, which must agree with the table's.
    pub attributes: Vec<KeyAttribute>,
    /// The change to the stream, if any.
    pub stream: Option<StreamChange>,
    /// The change to the encryption setting or to a resource policy, if any.
    pub security: Option<SecurityChange>,
}

impl From<UpdateTable> for TableChange {
    fn from(update: UpdateTable) -> Self {
        let capacity = Capacity::default();
        Self {
            update,
            capacity,
            indexes: BTreeMap::new(),
            attributes: Vec::new(),
            stream: None,
            security: None,
        }
    }
}

impl TableChange {
    /// A request that changes nothing yet.
    #[must_use]
    pub fn of(table: crate::TableName) -> Self {
        UpdateTable {
            table,
            billing: None,
            keeps_mode: false,
            class: None,
            deletion_protection: None,
            indexes: Vec::new(),
        }
        .into()
    }

    /// Returns whether the request changes any setting outside of [`TableChange::update`].
    #[must_use]
    pub fn has_options(&self) -> bool {
        self.capacity != Capacity::default()
            || !self.indexes.is_empty()
            || self.stream.is_some()
            || self.security.is_some()
    }
}

/// Everything that `DescribeTable` reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableDetails {
    /// The description, with status and size.
    pub report: TableReport,
    /// The other settings.
    pub options: TableOptions,
}

impl TableDetails {
    /// A table with options.
    #[must_use]
    pub fn new(report: TableReport, options: TableOptions) -> Self {
        Self { report, options }
    }

    /// The table's description.
    #[must_use]
    pub fn description(&self) -> &TableDescription {
        &self.report.description
    }
}

impl From<TableReport> for TableDetails {
    fn from(report: TableReport) -> Self {
        Self::new(report, TableOptions::default())
    }
}
