//! The rare events that a batch of seeds must reach. If the simulator stops reaching one of them,
//! it has silently lost coverage.

use super::history::FRESHNESS_EVENTS;
use super::plan::{Fault, Profile, TWO_PROFILES};
use super::record::LOGGED;
use super::workload::{ACCESS_EVENTS, DELETED_ITEM_EVENT, DESCRIPTIONS, REQUESTS};

const OTHERS: &[&str] = &[
    "answer: condition failed",
    "answer: conflict",
    "answer: invalid",
    "answer: success after an unknown outcome",
    "answer: throttled",
    "answer: unavailable",
    "answer: unknown outcome",
    "answer: unprocessed write",
    "check: a full disk gets no replica",
    "check: a key of Dynamo mode after a disaster",
    "check: a list of keys",
    "check: a list of streams",
    "check: a list of tables",
    "check: a needed node may not stop",
    "check: a node may stop",
    "check: a reused token",
    "check: a stream after a disaster",
    "check: a strong read at an outcast",
    "check: a tag or a policy",
    "check: a write beside a hung disk",
    "check: an item after a disaster",
    "check: deletion of a commit record",
    "check: served by a majority",
    "check: size of a trimmed log",
    "disk: unsynced writes lost",
    "entry: background task",
    "entry: delayed index update",
    "entry: expiry",
    "entry: index feed",
    "entry: membership",
    "entry: recount",
    "entry: rotation",
    "entry: sampled counts",
    "entry: two-phase commit",
    "exit: a clone is refused",
    "exit: damage",
    "exit: disk failure",
    "exit: forgotten data",
    "kv: answer from a fallback node",
    "kv: session read",
    "kv: siblings",
    "message: Pulled",
    "message: Rejected",
    "message: Sleep",
    "message: SnapshotPart",
    "message: TakeOver",
    "message: Trim",
    "network: a large packet is lost",
    "network: a stuck connection",
    "network: a slow name lookup",
    "network: user timeout",
    "operator: finished drain",
    "operator: init",
    "operator: recovery",
    "operator: repair",
    "partitions: in the second home group",
    "partitions: splits of a table",
    "partitions: splits of an index",
    "request: a later page of a list",
    "request: a route for operators",
    "request: at its limit",
    "request: native protocol",
    "schema: index created",
    "schema: index deleted",
    "schema: scratch table",
    "schema: table created again",
    "store: compactions",
    "store: fetches",
    "store: flushes",
    "stream: shards with a parent",
];

const OF_BACKUPS: [&str; 13] = [
    "backup: system backup",
    "bucket: a failed put takes effect",
    "bucket: deletion",
    "check: a backup against the history",
    "check: a disaster restore",
    "check: a restored index",
    "check: a restored key of Dynamo mode",
    "check: a time against the history",
    "check: a time that is read again",
    "check: an emptied table",
    "check: an import",
    "check: an incremental export",
    "check: the first read of a new table",
];

/// Returns the names in [`Report::counts`](super::Report::counts) that a few hundred seeds with
/// [`Preset::All`](super::Preset) must reach. They cover a success of every operation, every fault,
/// and the rare code paths of the server.
pub fn rare_events() -> impl Iterator<Item = &'static str> {
    let requests = REQUESTS.into_iter().chain(DESCRIPTIONS.map(|it| it.0));
    requests
        .chain(Fault::all().map(|it| it.1))
        .chain(Profile::EVENTS)
        .chain([TWO_PROFILES, super::settings::EVENT, super::disaster::SECOND_HISTORY])
        .chain(super::failpoints::EVENTS)
        .chain(LOGGED)
        .chain(super::consistency::EVENTS)
        .chain(OTHERS.iter().copied())
        .chain(ACCESS_EVENTS)
        .chain(FRESHNESS_EVENTS)
        .chain([DELETED_ITEM_EVENT])
        .chain(OF_BACKUPS)
        .chain(super::encryption::EVENTS)
}

/// Returns the name of a fault that often leads to `event`, if one is known.
pub(crate) fn hint_for(event: &str) -> Option<&'static str> {
    let fault = match event {
        "check: a full disk gets no replica" => Fault::SmallDisk,
        "check: a write beside a hung disk" => Fault::HungDisk,
        "exit: a clone is refused" => Fault::Clone,
        "exit: damage" => Fault::DamagedLog,
        "exit: disk failure" => Fault::DiskError,
        "exit: forgotten data" => Fault::OldDisk,
        "network: a large packet is lost" => Fault::PartialPartition,
        "network: a stuck connection" => Fault::Reset,
        "operator: finished drain" => Fault::Drain,
        "operator: repair" => Fault::Repair,
        "operator: recovery" => Fault::LostNodes,
        super::disaster::SECOND_HISTORY => Fault::OldDisks,
        _ if event.ends_with("after a disaster") => Fault::LostNodes,
        _ => Fault::all().find(|it| it.1 == event)?.0,
    };
    Some(fault.name())
}
