//! Makes the workloads' tables larger than the nodes' memory, by adding items that no workload
//! touches. One client keeps rewriting those items, so that the nodes flush, evict and fetch
//! throughout the run.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, bail};
use ringleader_client::{Client, Outcome, http};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::cluster::RECOVERY_MAX;
use crate::generator::Random;
use crate::verdict::{Row, Verdict, grouped};
use crate::workload::Kind;

const GROUPS: usize = 4;
/// The smallest memory budget that a node accepts.
const MEMORY_BYTES: usize = 1 << 20;
/// The number of items added to each table. Together they are twice the size of the memory budget.
const ITEMS: usize = 256;
const ITEM_BYTES: usize = 2 * MEMORY_BYTES / ITEMS;
/// The pause between two rewrites. With it, the client writes about one memory budget's worth of
/// data per second.
const PAUSE: Duration = Duration::from_millis(5);
const REQUEST_MAX: Duration = Duration::from_secs(1);

pub(super) fn settings() -> String {
    format!("groups = {GROUPS}\nmemory_bytes = {MEMORY_BYTES}\ncheckpoint_bytes = 262144\n")
}

/// The added items, and the client that rewrites them until this value is checked or dropped.
pub(crate) struct Padding {
    items: Vec<(Kind, usize)>,
    apis: Vec<SocketAddr>,
    rewriting: JoinSet<()>,
}

impl Padding {
    /// Adds the items to the tables of these workloads.
    pub(crate) async fn start(kinds: &[Kind], apis: &[SocketAddr], seed: u64) -> Result<Self> {
        let kinds = kinds.iter().filter(|&&kind| kind != Kind::Tables);
        let items: Vec<_> = kinds.flat_map(|&kind| (0..ITEMS).map(move |at| (kind, at))).collect();
        let mut client = Client::new(apis[0], REQUEST_MAX);
        for &(kind, number) in &items {
            insist(&mut client, "PutItem", &put(kind, number)).await?;
        }
        let mut rewriting = JoinSet::new();
        if !items.is_empty() {
            rewriting.spawn(rewrite(items.clone(), apis.to_vec(), Random::new(seed)));
        }
        Ok(Self { items, apis: apis.to_vec(), rewriting })
    }

    /// Checks after the faults that every item is intact, and that the nodes have had to read from
    /// disk.
    pub(crate) async fn check(mut self) -> Row {
        const PART: &str = "large tables";
        self.rewriting.shutdown().await;
        let mut misses = 0;
        for &api in &self.apis {
            misses += misses_of(api).await.unwrap_or(0);
        }
        if let Err(error) = self.read_all().await {
            return Row::new(PART, Verdict::Violated, format!("{error:#}"));
        }
        let verdict = if misses > 0 { Verdict::Holds } else { Verdict::Void };
        let (mib, budget) = ((self.items.len() * ITEM_BYTES) >> 20, MEMORY_BYTES >> 20);
        let detail = format!(
            "{mib} MiB of items intact in {GROUPS} groups with {budget} MiB of memory; {} cache misses",
            grouped(misses)
        );
        Row::new(PART, verdict, detail)
    }

    async fn read_all(&self) -> Result<()> {
        let mut client = Client::new(self.apis[0], REQUEST_MAX);
        for &(kind, number) in &self.items {
            let put = put(kind, number);
            let get = json!({"TableName": put["TableName"], "Key": key(kind, number), "ConsistentRead": true});
            if insist(&mut client, "GetItem", &get).await?["Item"] != put["Item"] {
                bail!("the item {} of {} is lost or has changed", get["Key"], get["TableName"]);
            }
        }
        Ok(())
    }
}

fn key(kind: Kind, number: usize) -> Value {
    let mut key = json!({"k": {"S": format!("padding-{number}")}});
    if kind == Kind::Index {
        key["r"] = json!({"S": "padding"});
    }
    key
}

/// Builds the `PutItem` request for one item. The content is random, so that it does not compress,
/// and is the same every time, so that the outcome of a rewrite does not matter.
fn put(kind: Kind, number: usize) -> Value {
    let mut random = Random::new(number as u64);
    let letter = |_| char::from(b'a' + random.below(26).to_le_bytes()[0]);
    let mut item = key(kind, number);
    item["padding"] = json!({"S": (0..ITEM_BYTES).map(letter).collect::<String>()});
    if kind == Kind::Index {
        // Set the index keys, because every item of this table must be in every index.
        item["g"] = item["k"].clone();
        item["v"] = json!({"N": "-1"});
    }
    json!({"TableName": format!("jepsen-{kind}"), "Item": item})
}

async fn rewrite(items: Vec<(Kind, usize)>, apis: Vec<SocketAddr>, mut random: Random) {
    let mut clients: Vec<_> = apis.iter().map(|&api| Client::new(api, REQUEST_MAX)).collect();
    let mut at = 0;
    loop {
        let (kind, number) = items[random.index(items.len())];
        if !matches!(clients[at].call("PutItem", &put(kind, number)).await, Outcome::Ok(_)) {
            at = (at + 1) % clients.len();
        }
        sleep(PAUSE).await;
    }
}

/// Repeats a request until it succeeds.
pub(super) async fn insist(client: &mut Client, operation: &str, body: &Value) -> Result<Value> {
    let deadline = Instant::now() + RECOVERY_MAX;
    loop {
        match client.call(operation, body).await {
            Outcome::Ok(answer) => return Ok(answer),
            Outcome::Refused(reason) | Outcome::Unknown(reason) if Instant::now() >= deadline => {
                bail!("cannot {operation}: {reason}");
            }
            Outcome::Refused(_) | Outcome::Unknown(_) => sleep(PAUSE).await,
            Outcome::ConditionFailed { .. } => bail!("{operation} has no condition to fail"),
        }
    }
}

/// Returns how many reads a node has had to serve from disk since it last started.
async fn misses_of(api: SocketAddr) -> Option<u64> {
    let body = http::get(api, "/metrics", RECOVERY_MAX).await?;
    let text = String::from_utf8_lossy(&body);
    text.lines().find_map(|line| line.strip_prefix("ringleader_store_misses_total ")?.parse().ok())
}
