//! Responses about tables: descriptions, names, tags, expiry and limits.

use super::Place;
use crate::output::{Members, push_list, push_object, push_text};
use crate::streams::{label_text, shown_arn};
use ringleader_item::{
    BillingMode, Capacity, Extent, IndexProjection, KeyAttribute, KeyLayout, Rates, SourceKind,
    TableClass, TableDetails, TableName, TableStatus, Throughput, UpdateTimeToLive,
};
use std::collections::BTreeMap;

/// The response to `DescribeLimits`: the throughput that an account and a table may provision.
/// These limits are not enforced.
pub(super) const LIMITS: &str = r#"{"AccountMaxReadCapacityUnits":80000,"AccountMaxWriteCapacityUnits":80000,"TableMaxReadCapacityUnits":40000,"TableMaxWriteCapacityUnits":40000}"#;

/// The number of items of a table or an index that could not be counted. A description then leaves
/// out both that number and the size.
pub const UNKNOWN_COUNT: u64 = u64::MAX;

pub(super) fn encode(
    member: &str,
    table: &TableDetails,
    place: &Place,
    now_unix_ms: u64,
) -> Vec<u8> {
    let (mut out, table) = (String::new(), &*crate::leniency::shown(table));
    let arn = place.table(&table.description().definition.name);
    push_object(&mut out, |members| {
        push_object(members.next(member), |members| push_table(members, table, &arn, now_unix_ms));
    });
    out.into_bytes()
}

fn push_table(members: &mut Members<'_>, table: &TableDetails, arn: &str, now_unix_ms: u64) {
    let (description, extent) = (table.description(), table.report.extent);
    let (definition, options) = (&description.definition, &table.options);
    members.text("TableName", definition.name.as_str());
    members.text("TableStatus", status_name(extent.status));
    members.text("TableId", &description.id.to_string());
    members.text("TableArn", arn);
    // The answer to a deletion leaves out the schema.
    let is_deleted = extent.status == TableStatus::Deleting;
    if !is_deleted {
        push_time(members, "CreationDateTime", Some(description.created_unix_ms));
        push_definitions(members, table);
        push_schema(members, definition.layout(options, None).expect("a table has a key"));
    }
    if extent.items != UNKNOWN_COUNT {
        members.number("ItemCount", extent.items);
        members.number("TableSizeBytes", extent.bytes);
    }
    let provisioned = definition.billing.throughput();
    push_capacity(members, provisioned, &options.capacity, extent.status, now_unix_ms);
    let is_on_demand = definition.billing == BillingMode::PayPerRequest;
    let since =
        options.on_demand_since_unix_ms.or(is_on_demand.then_some(description.created_unix_ms));
    if since.is_some() {
        push_object(members.next("BillingModeSummary"), |members| {
            members
                .text("BillingMode", if is_on_demand { "PAY_PER_REQUEST" } else { "PROVISIONED" });
            push_time(members, "LastUpdateToPayPerRequestDateTime", since);
        });
    }
    if !is_deleted {
        push_indexes(members, SourceKind::Local, table, arn, now_unix_ms);
        push_indexes(members, SourceKind::Global, table, arn, now_unix_ms);
    }
    if let Some(stream) = options.stream {
        if stream.is_enabled() {
            push_object(members.next("StreamSpecification"), |members| {
                members.next("StreamEnabled").push_str("true");
                members.text("StreamViewType", stream.view.name());
            });
        }
        members.text("LatestStreamLabel", &label_text(stream.label));
        members.text("LatestStreamArn", &shown_arn(arn, description.id, stream.label));
    }
    if definition.class == TableClass::InfrequentAccess || options.class_is_explicit {
        push_object(members.next("TableClassSummary"), |members| {
            let class = match definition.class {
                TableClass::Standard => "STANDARD",
                TableClass::InfrequentAccess => "STANDARD_INFREQUENT_ACCESS",
            };
            members.text("TableClass", class);
            push_time(members, "LastUpdateDateTime", options.class_changed_unix_ms);
        });
    }
    if let Some(origin) = &options.origin
        && let Some(source) = &origin.table_arn
    {
        push_object(members.next("RestoreSummary"), |members| {
            if let Some(backup) = &origin.backup_arn {
                members.text("SourceBackupArn", backup);
            }
            members.text("SourceTableArn", source);
            push_time(members, "RestoreDateTime", Some(origin.unix_ms));
            members.next("RestoreInProgress").push_str(if origin.is_loading {
                "true"
            } else {
                "false"
            });
        });
    }
    if options.security.is_encrypted {
        crate::security::push_description(members, arn);
    }
    if let Some(replication) = &options.replication {
        crate::replicas::push_description(members, table, &replication.view, arn);
    }
    let protected = if definition.deletion_protection { "true" } else { "false" };
    members.next("DeletionProtectionEnabled").push_str(protected);
}

fn status_name(status: TableStatus) -> &'static str {
    match status {
        TableStatus::Creating => "CREATING",
        TableStatus::Updating => "UPDATING",
        TableStatus::Deleting => "DELETING",
        TableStatus::Active => "ACTIVE",
    }
}

/// Writes a time, if there is one, as seconds since 1970 with three decimal places.
pub(crate) fn push_time(members: &mut Members<'_>, name: &str, unix_ms: Option<u64>) {
    if let Some(unix_ms) = unix_ms {
        let seconds = format!("{}.{:03}", unix_ms / 1_000, unix_ms % 1_000);
        members.next(name).push_str(&seconds);
    }
}

/// Writes `AttributeDefinitions`, which lists each key attribute of the table and its indexes once.
fn push_definitions(members: &mut Members<'_>, table: &TableDetails) {
    let mut all: Vec<&KeyAttribute> = Vec::new();
    for attribute in table.description().definition.key_attributes(&table.options) {
        if !all.contains(&attribute) {
            all.push(attribute);
        }
    }
    push_list(members.next("AttributeDefinitions"), all, |out, attribute| {
        push_object(out, |members| {
            members.text("AttributeName", &attribute.name);
            members.text("AttributeType", attribute.kind.name());
        });
    });
}

fn push_schema(members: &mut Members<'_>, layout: KeyLayout<'_>) {
    let partition = layout.partition().map(|attribute| (attribute, "HASH"));
    let roles = partition.chain(layout.sort().map(|attribute| (attribute, "RANGE")));
    push_list(members.next("KeySchema"), roles, |out, (attribute, role)| {
        push_object(out, |members| {
            members.text("AttributeName", &attribute.name);
            members.text("KeyType", role);
        });
    });
}

/// Writes the provisioned, on-demand and warm throughput of a table or a global index.
fn push_capacity(
    members: &mut Members<'_>,
    provisioned: Option<Throughput>,
    capacity: &Capacity,
    status: TableStatus,
    now_unix_ms: u64,
) {
    push_object(members.next("ProvisionedThroughput"), |members| {
        push_time(members, "LastIncreaseDateTime", capacity.increased_unix_ms);
        push_time(members, "LastDecreaseDateTime", capacity.decreased_unix_ms);
        members.number("NumberOfDecreasesToday", capacity.decreases_today(now_unix_ms));
        members.number("ReadCapacityUnits", provisioned.map_or(0, |it| it.read_units));
        members.number("WriteCapacityUnits", provisioned.map_or(0, |it| it.write_units));
    });
    if !capacity.on_demand.is_unset() {
        push_object(members.next("OnDemandThroughput"), |members| {
            push_rates(
                members,
                ["MaxReadRequestUnits", "MaxWriteRequestUnits"],
                capacity.on_demand,
            );
        });
    }
    // The default warm throughput is reported only while the table or index is active or updating.
    let is_there = matches!(status, TableStatus::Active | TableStatus::Updating);
    if is_there || !capacity.warm.is_unset() {
        push_object(members.next("WarmThroughput"), |members| {
            let warm = capacity.warm_throughput(provisioned);
            push_rates(members, ["ReadUnitsPerSecond", "WriteUnitsPerSecond"], warm);
            members.text("Status", if is_there { "ACTIVE" } else { status_name(status) });
        });
    }
}

fn push_rates(members: &mut Members<'_>, names: [&str; 2], rates: Rates) {
    for (name, rate) in names.into_iter().zip([rates.read, rates.write]) {
        if let Some(rate) = rate {
            members.next(name).push_str(&rate.to_string());
        }
    }
}

fn push_projection(members: &mut Members<'_>, projection: &IndexProjection) {
    push_object(members.next("Projection"), |members| match projection {
        IndexProjection::All => members.text("ProjectionType", "ALL"),
        IndexProjection::KeysOnly => members.text("ProjectionType", "KEYS_ONLY"),
        IndexProjection::Include(names) => {
            members.text("ProjectionType", "INCLUDE");
            push_list(members.next("NonKeyAttributes"), names, |out, name| push_text(out, name));
        }
    });
}

fn push_extent(members: &mut Members<'_>, extent: Extent, arn: &str, index: &str) {
    if extent.items != UNKNOWN_COUNT {
        members.number("IndexSizeBytes", extent.bytes);
        members.number("ItemCount", extent.items);
    }
    members.text("IndexArn", &format!("{arn}/index/{index}"));
}

/// Writes the list of local or of global indexes, unless it is empty.
fn push_indexes(
    members: &mut Members<'_>,
    kind: SourceKind,
    table: &TableDetails,
    arn: &str,
    now_unix_ms: u64,
) {
    let (report, definition) = (&table.report, &table.description().definition);
    let layouts = definition.index_layouts(&table.options);
    let mut indexes = layouts.filter(|(_, layout)| layout.kind() == kind).peekable();
    if indexes.peek().is_none() {
        return;
    }
    let list =
        if kind == SourceKind::Local { "LocalSecondaryIndexes" } else { "GlobalSecondaryIndexes" };
    push_list(members.next(list), indexes, |out, (name, layout)| {
        let extent = report.indexes.get(name).copied().unwrap_or_default();
        push_object(out, |members| {
            members.text("IndexName", name.as_str());
            push_schema(members, layout);
            push_projection(members, layout.projection());
            if let Some(index) = definition.global_indexes.iter().find(|index| index.name == *name)
            {
                members.text("IndexStatus", status_name(extent.status));
                // An index that is created together with its table needs no backfill.
                if extent.status == TableStatus::Creating
                    && report.extent.status != TableStatus::Creating
                {
                    members.next("Backfilling").push_str("true");
                }
                let capacity = table.options.capacity_of(name);
                push_capacity(members, index.throughput, &capacity, extent.status, now_unix_ms);
            }
            push_extent(members, extent, arn, name.as_str());
        });
    });
}

pub(super) fn push_names(out: &mut String, names: &[TableName], last: Option<&TableName>) {
    push_object(out, |members| {
        push_list(members.next("TableNames"), names, |out, name| push_text(out, name.as_str()));
        if let Some(last) = last {
            members.text("LastEvaluatedTableName", last.as_str());
        }
    });
}

pub(super) fn push_tags(out: &mut String, tags: &BTreeMap<String, String>) {
    push_object(out, |members| {
        push_list(members.next("Tags"), tags, |out, (key, value)| {
            push_object(out, |members| {
                members.text("Key", key);
                members.text("Value", value);
            });
        });
    });
}

pub(super) fn push_expiry(out: &mut String, attribute: Option<&str>) {
    push_object(out, |members| {
        push_object(members.next("TimeToLiveDescription"), |members| {
            let status = if attribute.is_some() { "ENABLED" } else { "DISABLED" };
            members.text("TimeToLiveStatus", status);
            if let Some(attribute) = attribute {
                members.text("AttributeName", attribute);
            }
        });
    });
}

pub(super) fn push_expiry_update(out: &mut String, update: &UpdateTimeToLive) {
    push_object(out, |members| {
        push_object(members.next("TimeToLiveSpecification"), |members| {
            members.next("Enabled").push_str(if update.enabled { "true" } else { "false" });
            members.text("AttributeName", &update.attribute);
        });
    });
}

pub(super) fn push_endpoint(out: &mut String, address: &str) {
    push_object(out, |members| {
        push_list(members.next("Endpoints"), [address], |out, address| {
            push_object(out, |members| {
                members.text("Address", address);
                members.number("CachePeriodInMinutes", 1_440);
            });
        });
    });
}
