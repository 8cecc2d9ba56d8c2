//! Describes a change to a table in its audit record. The description is taken from the call that
//! is executed.

use super::caller::Caller;
use super::record::shortened;
use ringleader_api::insights::InsightsAction;
use ringleader_api::{Call, Request};
use ringleader_item::{
    BillingMode, Capacity, IndexUpdate, SecurityChange, StreamChange, TableChange, TableClass,
    Throughput,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The maximum number of entries of a list that an audit record keeps. This is also the maximum
/// number of tags of a table.
const ENTRIES_MAX: usize = 50;

/// Returns the JSON pointers of the members that the audit record keeps of a backup, export or
/// import request.
fn kept_members(operation: &str) -> &'static [&'static str] {
    match operation {
        "CreateBackup" => &["/BackupName"],
        "UpdateContinuousBackups" => &[
            "/PointInTimeRecoverySpecification/PointInTimeRecoveryEnabled",
            "/PointInTimeRecoverySpecification/RecoveryPeriodInDays",
        ],
        "RestoreTableFromBackup" => &["/TargetTableName"],
        "RestoreTableToPointInTime" => {
            &["/TargetTableName", "/RestoreDateTime", "/UseLatestRestorableTime"]
        }
        "ExportTableToPointInTime" => &[
            "/S3Prefix",
            "/ExportTime",
            "/ExportType",
            "/IncrementalExportSpecification/ExportFromTime",
            "/IncrementalExportSpecification/ExportToTime",
        ],
        "ImportTable" => &["/S3BucketSource/S3KeyPrefix", "/InputFormat"],
        _ => &[],
    }
}

fn tags(tags: &BTreeMap<String, String>) -> Value {
    let tag = |(key, value): (&String, &String)| json!({ "key": shortened(key), "value": shortened(value) });
    tags.iter().take(ENTRIES_MAX).map(tag).collect()
}

fn mode(billing: BillingMode) -> &'static str {
    if billing == BillingMode::PayPerRequest { "PAY_PER_REQUEST" } else { "PROVISIONED" }
}

fn units(Throughput { read_units, write_units }: Throughput) -> Value {
    json!({ "readCapacityUnits": read_units, "writeCapacityUnits": write_units })
}

fn throughput(billing: BillingMode) -> Option<Value> {
    let BillingMode::Provisioned { read_units, write_units } = billing else { return None };
    Some(units(Throughput { read_units, write_units }))
}

fn limits(capacity: &Capacity) -> Option<Value> {
    let Capacity { on_demand, warm, .. } = capacity;
    (*capacity != Capacity::default()).then(|| {
        json!({
            "maxReadRequestUnits": on_demand.read,
            "maxWriteRequestUnits": on_demand.write,
            "warmReadUnitsPerSecond": warm.read,
            "warmWriteUnitsPerSecond": warm.write,
        })
    })
}

fn of_update(change: &TableChange) -> Value {
    let index = |update: &IndexUpdate| match update {
        IndexUpdate::Create(index) => json!({ "create": { "indexName": index.name.as_str() } }),
        IndexUpdate::Delete(name) => json!({ "delete": { "indexName": name.as_str() } }),
        IndexUpdate::Update { name, throughput }
        | IndexUpdate::UpdateInAnyMode { name, throughput } => {
            json!({ "update": { "indexName": name.as_str(), "provisionedThroughput": units(*throughput) } })
        }
    };
    let stream = |change: &StreamChange| {
        if let StreamChange::Enable(view) = change {
            json!({ "streamEnabled": true, "streamViewType": view.name() })
        } else {
            json!({ "streamEnabled": false })
        }
    };
    let class =
        |it| if it == TableClass::Standard { "STANDARD" } else { "STANDARD_INFREQUENT_ACCESS" };
    let of_indexes = change.indexes.iter();
    let of_indexes: BTreeMap<_, _> =
        of_indexes.filter_map(|(name, it)| Some((name.as_str(), limits(&it.capacity)?))).collect();
    let update = &change.update;
    json!({
        "billingMode": update.billing.filter(|_| !update.keeps_mode).map(mode),
        "provisionedThroughput": update.billing.and_then(throughput),
        "throughputLimits": limits(&change.capacity),
        "indexThroughputLimits": Some(of_indexes).filter(|it| !it.is_empty()),
        "tableClass": update.class.map(class),
        "deletionProtectionEnabled": update.deletion_protection,
        "globalSecondaryIndexUpdates": update.indexes.iter().map(index).collect::<Value>(),
        "streamSpecification": change.stream.as_ref().map(stream),
        "sseEnabled": if let Some(SecurityChange::Encryption(it)) = change.security { Some(it) } else { None },
    })
}

fn of_backups(operation: &str, body: &Value) -> Value {
    let scalar = |member: &&str| {
        let value = match body.pointer(member)? {
            Value::String(text) => shortened(text).into(),
            Value::Array(_) | Value::Object(_) => return None,
            other @ (Value::Null | Value::Bool(_) | Value::Number(_)) => other.clone(),
        };
        let (initial, rest) = member.rsplit('/').next()?.split_at(1);
        Some((initial.to_lowercase() + rest, value))
    };
    Value::Object(kept_members(operation).iter().filter_map(scalar).collect())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most calls change no table")]
fn of_call(call: &Call, body: &Value) -> Value {
    match call {
        Call::InAccount { call, .. } => of_call(call, body),
        Call::CreateTable(table) => json!({
            "billingMode": mode(table.0.billing),
            "provisionedThroughput": throughput(table.0.billing),
            "deletionProtectionEnabled": table.0.deletion_protection,
            "sseEnabled": table.1.security.is_encrypted,
            "tags": tags(&table.0.tags),
        }),
        Call::UpdateTable(change) => of_update(change),
        Call::Request(Request::TagResource(it)) => json!({ "tags": tags(&it.tags) }),
        Call::Request(Request::UntagResource(it)) => {
            json!({ "tagKeys": it.keys.iter().take(ENTRIES_MAX).map(|it| shortened(it)).collect::<Value>() })
        }
        Call::Request(Request::UpdateTimeToLive(it)) => json!({
            "timeToLiveSpecification": { "enabled": it.enabled, "attributeName": shortened(&it.attribute) },
        }),
        Call::Replicas(updates) => {
            let update = |(region, is_created): &(String, bool)| json!({ if *is_created { "create" } else { "delete" }: { "regionName": shortened(region) } });
            json!({ "replicaUpdates": updates.regions.iter().take(ENTRIES_MAX).map(update).collect::<Value>() })
        }
        Call::Feature(request) => match request.insights().map(|it| it.action) {
            Some(InsightsAction::Enable { .. }) => json!({ "contributorInsightsAction": "ENABLE" }),
            Some(InsightsAction::Disable) => json!({ "contributorInsightsAction": "DISABLE" }),
            _ => of_backups(request.operation(), body),
        },
        _ => Value::Null,
    }
}

impl Caller {
    /// Adds the values that a call sets to its audit record. `body` is the JSON body, if the call
    /// is a backup request.
    pub fn note_call(&self, call: &Call, body: &Value) {
        let Value::Object(members) = of_call(call, body) else { return };
        let is_given = |it: &Value| !it.is_null() && it.as_array().is_none_or(|it| !it.is_empty());
        for (name, value) in members.into_iter().filter(|it| is_given(&it.1)) {
            self.note_parameter(&name, value);
        }
    }
}
