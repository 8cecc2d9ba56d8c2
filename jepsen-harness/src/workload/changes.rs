//! The additional checks of the `index` workload. A consumer rebuilds the table from its stream
//! during the faults. At the end, the rebuilt table and every global index must equal the table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ringleader_client::{Client, Outcome};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::dynamo;
use super::kind::Kind;
use crate::verdict::{Row, Verdict};

const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
/// The maximum time for the stream and the indexes to catch up once the load has stopped.
const FOLLOW_MAX: Duration = Duration::from_mins(1);
/// The delay before the index [`ADDED`] is created, so that its backfill runs concurrently with
/// writes and faults.
const ADD_AFTER: Duration = Duration::from_secs(4);
/// The page size for stream reads. It is small, so that many pages end in the middle of a shard.
const PAGE_RECORDS: usize = 50;

/// The names of two global indexes on an item's value, in which every put moves an entry. The table
/// is created with `BY_VALUE`, and `ADDED` is created during the load.
const BY_VALUE: &str = "by-value";
const ADDED: &str = "added";

fn by_value(name: &str) -> Value {
    json!({
        "IndexName": name, "Projection": {"ProjectionType": "ALL"},
        "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
    })
}

/// Returns whether a workload has these checks. They require a cluster that the harness started,
/// which has no name prefix. Only such a cluster is known to support streams and to start with an
/// empty table.
pub(super) fn is_audited(kind: Kind, prefix: &str) -> bool {
    kind == Kind::Index && prefix.is_empty()
}

/// Adds the stream and an index to the `CreateTable` request of the workload.
pub(super) fn extend_table(request: &mut Value) {
    request["StreamSpecification"] =
        json!({"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"});
    if let Some(indexes) = request["GlobalSecondaryIndexes"].as_array_mut() {
        indexes.push(by_value(BY_VALUE));
    }
}

/// Items by their keys.
type Items = BTreeMap<String, Value>;

fn key_of(item: &Value) -> String {
    format!("{}/{}", item["k"]["S"].as_str().unwrap_or("?"), item["r"]["S"].as_str().unwrap_or("?"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Checks that a copy equals the table. The error names one item that differs.
fn compare(table: &Items, copy: &Items) -> Result<()> {
    let differs = table.keys().chain(copy.keys()).find(|key| table.get(*key) != copy.get(*key));
    let Some(key) = differs else { return Ok(()) };
    bail!("{key} is {}, but {} in the table", json!(copy.get(key)), json!(table.get(key)))
}

/// A client that tries another node after each failure.
struct Nodes {
    clients: Vec<Client>,
}

impl Nodes {
    fn new(apis: &[SocketAddr]) -> Self {
        Self { clients: apis.iter().map(|api| dynamo::client(*api, TIMEOUT)).collect() }
    }

    async fn call(&mut self, operation: &str, body: &Value) -> Result<Value> {
        let failure = match self.clients[0].call(operation, body).await {
            Outcome::Ok(answer) => return Ok(answer),
            Outcome::Refused(reason) | Outcome::Unknown(reason) => reason.to_string(),
            Outcome::ConditionFailed { .. } => "a condition failed".to_owned(),
        };
        self.clients.rotate_left(1);
        bail!("{operation}: {failure}")
    }

    async fn describe(&mut self) -> Result<Value> {
        let request = json!({"TableName": dynamo::table(Kind::Index)});
        Ok(self.call("DescribeTable", &request).await?["Table"].take())
    }

    async fn scan(&mut self, index: Option<&str>) -> Result<Items> {
        let mut request = json!({
            "TableName": dynamo::table(Kind::Index), "IndexName": index, "ConsistentRead": index.is_none(),
        });
        let mut items = Items::new();
        loop {
            let mut page = self.call("Scan", &request).await?;
            for item in list(&page["Items"]) {
                if let Some(other) = items.insert(key_of(item), item.clone()) {
                    bail!("{} is there twice: as {other} and as {item}", key_of(item));
                }
            }
            request["ExclusiveStartKey"] = page["LastEvaluatedKey"].take();
            if request["ExclusiveStartKey"].is_null() {
                return Ok(items);
            }
        }
    }

    /// Creates the index [`ADDED`], unless it exists.
    async fn add_index(&mut self) -> Result<()> {
        let table = self.describe().await?;
        if list(&table["GlobalSecondaryIndexes"]).iter().all(|it| it["IndexName"] != ADDED) {
            let request = json!({
                "TableName": table["TableName"],
                "AttributeDefinitions": [{"AttributeName": "v", "AttributeType": "N"}],
                "GlobalSecondaryIndexUpdates": [{"Create": by_value(ADDED)}],
            });
            self.call("UpdateTable", &request).await?;
        }
        Ok(())
    }

    async fn compare_indexes(&mut self) -> Result<String> {
        self.add_index().await?;
        let (description, table) = (self.describe().await?, self.scan(None).await?);
        let indexes = list(&description["GlobalSecondaryIndexes"]);
        for index in indexes {
            let name = index["IndexName"].as_str().unwrap_or_default();
            ensure!(
                index["IndexStatus"] == "ACTIVE",
                "the index {name} is {}",
                index["IndexStatus"]
            );
            // An index holds only the items that have its key attribute.
            let attribute = index["KeySchema"][0]["AttributeName"].as_str().unwrap_or_default();
            let mut expected = table.clone();
            expected.retain(|_, item| item.get(attribute).is_some());
            let entries = self.scan(Some(name)).await;
            entries
                .and_then(|it| compare(&expected, &it))
                .with_context(|| format!("index {name}"))?;
        }
        Ok(format!("{} indexes of {} items, one of them backfilled", indexes.len(), table.len()))
    }
}

/// The table as rebuilt from the stream records so far.
#[derive(Default)]
struct Replica {
    items: Items,
    /// The sequence number of each key's last record.
    sequences: BTreeMap<String, String>,
    records: u64,
    /// A description of the first record that is inconsistent with the previous record for its key.
    violation: Option<String>,
}

impl Replica {
    fn apply(&mut self, record: &Value) {
        let change = &record["dynamodb"];
        let key = key_of(&change["Keys"]);
        let (old, new) = (change.get("OldImage"), change.get("NewImage"));
        let before = match new {
            Some(new) => self.items.insert(key.clone(), new.clone()),
            None => self.items.remove(&key),
        };
        let sequence = change["SequenceNumber"].as_str().unwrap_or_default();
        let last = self.sequences.insert(key, sequence.to_owned()).unwrap_or_default();
        let rises = (sequence.len(), sequence) > (last.len(), &last);
        if before.as_ref() != old || old == new || !rises {
            let before = json!(before);
            self.violation.get_or_insert(format!("{change} follows {before} at {last}"));
        }
        self.records += 1;
    }
}

#[derive(Default)]
struct Consumer {
    replica: Replica,
    /// The sequence number of the last record read from each shard that has been started.
    checkpoints: BTreeMap<String, Value>,
    finished: BTreeSet<String>,
    shards: usize,
}

impl Consumer {
    /// Reads all available records from every shard whose parent shard is finished.
    async fn catch_up(&mut self, nodes: &mut Nodes) -> Result<()> {
        let arn = nodes.describe().await?["LatestStreamArn"].take();
        let (mut request, mut shards) = (json!({"StreamArn": arn}), Vec::new());
        loop {
            let mut stream =
                nodes.call("DescribeStream", &request).await?["StreamDescription"].take();
            shards.extend_from_slice(list(&stream["Shards"]));
            request["ExclusiveStartShardId"] = stream["LastEvaluatedShardId"].take();
            if request["ExclusiveStartShardId"].is_null() {
                break;
            }
        }
        self.shards = shards.len();
        for shard in &shards {
            let id = shard["ShardId"].as_str().context("a shard has no id")?;
            let is_ready =
                shard["ParentShardId"].as_str().is_none_or(|it| self.finished.contains(it));
            if is_ready && !self.finished.contains(id) {
                self.read(nodes, &arn, id).await?;
            }
        }
        Ok(())
    }

    async fn read(&mut self, nodes: &mut Nodes, arn: &Value, shard: &str) -> Result<()> {
        let after = self.checkpoints.get(shard);
        let kind = if after.is_some() { "AFTER_SEQUENCE_NUMBER" } else { "TRIM_HORIZON" };
        let request = json!({"StreamArn": arn, "ShardId": shard, "ShardIteratorType": kind, "SequenceNumber": after});
        let mut iterator = nodes.call("GetShardIterator", &request).await?["ShardIterator"].take();
        loop {
            let request = json!({"ShardIterator": iterator, "Limit": PAGE_RECORDS});
            let mut page = nodes.call("GetRecords", &request).await?;
            iterator = page["NextShardIterator"].take();
            for record in list(&page["Records"]) {
                self.replica.apply(record);
                self.checkpoints
                    .insert(shard.to_owned(), record["dynamodb"]["SequenceNumber"].clone());
            }
            if iterator.is_null() {
                self.finished.insert(shard.to_owned());
            }
            if iterator.is_null() || list(&page["Records"]).len() < PAGE_RECORDS {
                return Ok(());
            }
        }
    }

    async fn compare(&mut self, nodes: &mut Nodes) -> Result<String> {
        self.catch_up(nodes).await?;
        compare(&nodes.scan(None).await?, &self.replica.items)?;
        let Replica { records, items, .. } = &self.replica;
        Ok(format!("{records} records in {} shards rebuild {} items", self.shards, items.len()))
    }
}

/// The task that consumes the stream while the clients run.
pub(super) struct Audit(JoinHandle<Consumer>);

impl Audit {
    pub(super) fn start(apis: &[SocketAddr], stop: watch::Receiver<bool>) -> Self {
        let (mut nodes, mut add_at) = (Nodes::new(apis), Some(Instant::now() + ADD_AFTER));
        Self(tokio::spawn(async move {
            let mut consumer = Consumer::default();
            while stop.has_changed().is_ok() && !*stop.borrow() {
                // Ignore errors, which faults cause. The next round resumes from the checkpoints.
                let _ = consumer.catch_up(&mut nodes).await;
                if add_at.is_some_and(|at| at <= Instant::now()) && nodes.add_index().await.is_ok()
                {
                    add_at = None;
                }
                sleep(PAUSE).await;
            }
            consumer
        }))
    }

    /// Compares the rebuilt table and the indexes with the table. Call this after the clients have
    /// stopped and the faults are healed.
    pub(super) async fn finish(self, apis: &[SocketAddr]) -> Result<[Row; 2]> {
        let (mut consumer, mut nodes) = (self.0.await?, Nodes::new(apis));
        let mut stream = eventually(async || consumer.compare(&mut nodes).await).await;
        if let Some(violation) = consumer.replica.violation {
            stream = (Verdict::Violated, violation);
        }
        let indexes = eventually(async || nodes.compare_indexes().await).await;
        Ok([
            Row::new("the stream rebuilds the table", stream.0, stream.1),
            Row::new("global indexes equal the table", indexes.0, indexes.1),
        ])
    }
}

async fn eventually(mut check: impl AsyncFnMut() -> Result<String>) -> (Verdict, String) {
    let deadline = Instant::now() + FOLLOW_MAX;
    loop {
        match check().await {
            Ok(detail) => return (Verdict::Holds, detail),
            Err(error) if Instant::now() >= deadline => {
                return (Verdict::Violated, format!("{error:#}"));
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a replica accepts these changes to one item, each given as sequence number,
    /// old value and new value.
    fn accepts(changes: &[(u8, Option<u8>, Option<u8>)]) -> bool {
        let mut replica = Replica::default();
        for (sequence, old, new) in changes {
            let mut change =
                json!({"Keys": {"k": {"S": "a"}}, "SequenceNumber": sequence.to_string()});
            for (name, value) in [("OldImage", old), ("NewImage", new)] {
                if let Some(value) = value {
                    change[name] = json!({"v": value});
                }
            }
            replica.apply(&json!({"dynamodb": change}));
        }
        replica.violation.is_none()
    }

    #[test]
    fn a_lost_repeated_or_reordered_record_is_a_violation() {
        let (insert, modify, remove) =
            ((8, None, Some(1)), (9, Some(1), Some(2)), (10, Some(2), None));
        assert!(accepts(&[insert, modify, remove]));
        assert!(!accepts(&[insert, remove]));
        assert!(!accepts(&[insert, modify, modify]));
        assert!(!accepts(&[insert, modify, remove, insert]));
        assert!(!accepts(&[insert, (9, Some(1), Some(1))]));
    }

    #[test]
    fn a_missing_stale_or_extra_entry_is_a_difference() {
        let items =
            |all: &[(&str, u8)]| all.iter().map(|(k, v)| ((*k).to_owned(), json!(v))).collect();
        let table = items(&[("a", 1)]);
        assert!(compare(&table, &table).is_ok());
        for copy in [&[][..], &[("a", 2)], &[("a", 1), ("b", 1)]] {
            assert!(compare(&table, &items(copy)).is_err());
        }
    }
}
