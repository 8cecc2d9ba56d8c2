//! What outlasts a partitioned table: its streams, and the outcomes of its transactions.

use super::*;
use crate::service::unix_ms;
use ringleader_core::transaction::{Decision, TransactionId};
use ringleader_item::{
    AttributeValue, Number, ReturnCapacity, ReturnMetrics, TransactPart, TransactWrite,
};
use ringleader_state::NodeState;
use ringleader_state::routed::Router as _;
use ringleader_table::partition::Schema;
use ringleader_table::two_phase::{self, Location};
use ringleader_table::v2;

impl Shop {
    async fn count_records(&self, arn: &Value) -> usize {
        let stream = self.ask("DescribeStream", &json!({"StreamArn": arn})).await;
        assert_eq!(stream["StreamDescription"]["StreamStatus"], "DISABLED", "{stream}");
        let mut count = 0;
        for shard in stream["StreamDescription"]["Shards"].as_array().unwrap() {
            let start = json!({"StreamArn": arn, "ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"});
            let iterator = self.ask("GetShardIterator", &start).await;
            count += self.ask("GetRecords", &iterator).await["Records"].as_array().unwrap().len();
        }
        count
    }

    async fn create_ledger(&self) {
        let table = json!({
            "TableName": "ledger", "BillingMode": "PAY_PER_REQUEST",
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        });
        self.ask("CreateTable", &table).await;
    }

    async fn step(&self, item: &Location, operation: two_phase::Operation) -> two_phase::Answer {
        let (group, operation) = (self.owner(item).await, v3::Operation::TwoPhase(operation));
        let answer = self.other.write_in(group, operation).await;
        let Ok(Some(v3::Answer::TwoPhase(answer))) = answer else { panic!("{answer:?}") };
        answer
    }

    async fn owner(&self, item: &Location) -> GroupId {
        self.other.partitions(&item.table, None).await.unwrap();
        self.other.owner(&item.table, None, partition::token_of(&item.key))
    }

    async fn schema(&self, table: &TableName) -> Schema {
        let found = self.other.read(GroupId(0), &v2::Read::Table(table.clone()).into()).await;
        let Ok(Some(v3::Found::Base(v2::Found::Table(table)))) = found else { panic!("{found:?}") };
        Schema::new(table.report.description, table.options)
    }

    /// Locks an order, which is the primary, and an entry of the ledger, as a coordinator does before it dies.
    async fn prepare(&self) -> Option<(TransactionId, Vec<Location>)> {
        let order = [("customer", "ann".into()), ("n", AttributeValue::N(Number::from(1_i64)))];
        let ledger = TableName::new("ledger").unwrap();
        let schemas = [self.schema(&orders()).await, self.schema(&ledger).await];
        let (transaction, mut all) = (TransactionId::new(unix_ms(), 1), Vec::new());
        for (table, item) in
            [(orders(), Item::from(order)), (ledger, Item::from([("id", "entry".into())]))]
        {
            let write = TransactWrite {
                parts: vec![TransactPart::Put(Put::new(table, PackedItem::pack(&item)))],
                token: None,
                capacity: ReturnCapacity::None,
                metrics: ReturnMetrics::None,
            };
            let items = two_phase::locate(&write, &schemas).unwrap();
            all.extend(items.clone());
            let primary = all[0].clone();
            let prepare =
                two_phase::Operation::Prepare { transaction, primary, write, items, token: None };
            let answer = self.step(all.last()?, prepare).await;
            matches!(answer, two_phase::Answer::Prepared(..)).then_some(())?;
        }
        Some((transaction, all))
    }

    /// The same, and commits. The entry stays locked.
    async fn commit(&self) -> bool {
        let Some((transaction, items)) = self.prepare().await else { return false };
        let (primary, proposal) = (items[0].clone(), Decision::Commit);
        let decide = two_phase::Operation::Decide { transaction, proposal, items, token: None };
        matches!(
            self.step(&primary, decide).await,
            two_phase::Answer::Decided(Decision::Commit, ..)
        )
    }
}

#[test]
fn the_stream_of_a_deleted_table_stays_readable_although_its_name_is_taken_again() {
    local(async {
        let shop = Shop::start().await;
        let stream = json!({"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"});
        let update = json!({"TableName": "orders", "StreamSpecification": stream});
        let arn =
            shop.ask("UpdateTable", &update).await["TableDescription"]["LatestStreamArn"].take();
        shop.split_in_four().await;
        shop.fill(item).await;
        shop.ask("DeleteTable", &json!({"TableName": "orders"})).await;
        assert_eq!(shop.count_records(&arn).await, 24);
        shop.create("customer").await;
        shop.split_in_four().await;
        assert_eq!((shop.count().await, shop.count_records(&arn).await), (json!(0), 24));
    });
}

#[test]
fn a_commit_is_finished_in_other_tables_before_the_table_of_its_primary_is_gone() {
    local(async {
        let shop = Shop::start().await;
        shop.split_in_four().await;
        shop.create_ledger().await;
        // On a slow machine, recovery may abort an attempt.
        until(async || shop.commit().await).await;
        let deleted = shop.ask("DeleteTable", &json!({"TableName": "orders"})).await;
        assert!(deleted["TableDescription"].is_object(), "{deleted}");
        until(async || shop.describe().await.to_string().contains("ResourceNotFound")).await;
        // An eventually consistent read does not wait for recovery.
        let get = json!({"TableName": "ledger", "Key": {"id": {"S": "entry"}}});
        assert_eq!(shop.ask("GetItem", &get).await["Item"], get["Key"]);
    });
}

#[test]
fn an_undecided_transaction_is_aborted_once_the_table_of_its_primary_is_gone() {
    local(async {
        let shop = Shop::start().await;
        shop.split_in_four().await;
        shop.create_ledger().await;
        assert!(shop.prepare().await.is_some());
        shop.ask("DeleteTable", &json!({"TableName": "orders"})).await;
        shop.create("customer").await;
        shop.split_in_four().await;
        let (home, is_locked) = (shop.other.node().reader(GroupId(0)), |it: &NodeState| {
            it.tables().has_unfinished_transactions()
        });
        let deleted = Instant::now();
        until(async || home.read_eventual(is_locked) == Some(false)).await;
        assert!(deleted.elapsed() < Duration::from_secs(20), "the abort waits for no timeout");
        let get = json!({"TableName": "ledger", "Key": {"id": {"S": "entry"}}});
        assert_eq!(shop.ask("GetItem", &get).await, json!({}));
    });
}
