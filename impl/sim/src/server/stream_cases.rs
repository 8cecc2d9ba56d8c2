//! Scripts about the age of stream records: their retention, and the wrong clocks that must not cut it short.

use super::cases::{call_streams, create_orders, isolate};
use super::machine::{Ending, FIRST_SECOND, HOUR_MS, Role, Sequel};
use super::plan::FOUNDERS;
use super::recovery_cases::{Case, put_request, run_with};
use super::settle::each_replica;
use super::world::sleep_ms;
use ringleader_state::NodeState;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;

impl Case {
    async fn ask_streams(&mut self, operation: &str, request: &Value) -> Value {
        let reply = call_streams(&mut self.client, self.at, operation, request).await;
        assert_eq!(reply.status, 200, "{operation}: {}", reply.body);
        reply.body
    }

    /// Returns the first record from a start in the only shard of the table `small`, or null.
    async fn first_record(&mut self, mut start: Value) -> Value {
        let streams = self.ask_streams("ListStreams", &json!({ "TableName": "small" })).await;
        let arn = &streams["Streams"][0]["StreamArn"];
        let stream = self.ask_streams("DescribeStream", &json!({ "StreamArn": arn })).await;
        start["StreamArn"] = arn.clone();
        start["ShardId"] = stream["StreamDescription"]["Shards"][0]["ShardId"].clone();
        let mut request = self.ask_streams("GetShardIterator", &start).await;
        request["Limit"] = 1.into();
        let page = self.ask_streams("GetRecords", &request).await;
        assert!(page["NextShardIterator"].is_string(), "{page}");
        page["Records"][0]["dynamodb"].clone()
    }

    /// Asserts with which item a reader without a checkpoint begins, on a node and on the router.
    async fn assert_readers_begin_with(&mut self, id: Option<&str>) {
        let at_time =
            json!({ "ShardIteratorType": "AT_TIMESTAMP", "Timestamp": FIRST_SECOND - 60 });
        for machine in [0, FOUNDERS] {
            self.at = machine;
            for start in [json!({ "ShardIteratorType": "TRIM_HORIZON" }), at_time.clone()] {
                let record = self.first_record(start.clone()).await;
                assert_eq!(record["Keys"]["id"]["N"].as_str(), id, "{start} on {machine}");
            }
        }
    }

    fn set_clocks(&self, machines: Range<usize>, step_ms: i64) {
        self.machines[machines].iter().for_each(|it| it.clock.borrow_mut().step_ms = step_ms);
    }

    /// Lets all founders doubt a time two days ahead, and corrects two of them while the last is cut off. That founder
    /// stays cut off until its doubt has run out, and the second founder is down by then.
    async fn leave_the_last_founder_ahead(&self) {
        self.machines
            .iter()
            .for_each(|it| assert!(it.end(Ending::PowerLoss, 100, Sequel::Restart)));
        self.set_clocks(0..FOUNDERS, 48 * HOUR_MS);
        sleep_ms(3_000).await;
        isolate(&self.world, 2, true);
        sleep_ms(100).await;
        self.set_clocks(0..2, 0);
        sleep_ms(8_000).await;
        assert!(self.machines[1].end(Ending::Kill, 25_000, Sequel::Restart));
        self.pass(Duration::from_hours(1)).await;
    }

    async fn pass(&self, time: Duration) {
        self.world.skip(time);
        sleep_ms(3_000).await;
    }
}

#[test]
fn only_a_reader_with_a_checkpoint_gets_records_whose_removal_is_overdue() {
    let script = |mut case: Case| async move {
        let oldest = case.first_record(json!({ "ShardIteratorType": "TRIM_HORIZON" })).await;
        case.pass(Duration::from_hours(12)).await;
        case.put("small", 2..4).await;
        case.world.mishaps.refuse_writes(60_000);
        case.pass(Duration::from_hours(12)).await;
        case.assert_readers_begin_with(Some("0")).await;
        case.pass(Duration::from_mins(2)).await;
        case.assert_readers_begin_with(Some("2")).await;
        case.pass(Duration::from_hours(12)).await;
        case.assert_readers_begin_with(None).await;

        let (kind, number) = ("AFTER_SEQUENCE_NUMBER", &oldest["SequenceNumber"]);
        let checkpoint = json!({ "ShardIteratorType": kind, "SequenceNumber": number });
        assert_eq!(case.first_record(checkpoint).await["Keys"]["id"]["N"], "1");
    };
    run_with(&[Role::Router], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn no_reader_skips_records_by_a_doubted_time() {
    let script = |mut case: Case| async move {
        case.restart_a_year_ahead().await;
        for machine in [0, FOUNDERS] {
            case.at = machine;
            case.put("small", 2..3).await;
        }
        case.assert_readers_begin_with(Some("0")).await;
    };
    run_with(&[Role::Router], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn no_reader_skips_records_by_a_time_from_which_the_clocks_have_stepped_back() {
    let script = |mut case: Case| async move {
        case.world.mishaps.refuse_writes(60_000);
        case.pass(Duration::from_hours(25)).await;
        case.assert_readers_begin_with(None).await;
        case.set_clocks(0..FOUNDERS, -25 * HOUR_MS);
        sleep_ms(10_000).await;
        case.assert_readers_begin_with(Some("0")).await;
    };
    run_with(&[Role::Router], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn a_stream_that_ends_while_all_clocks_are_behind_outlasts_their_correction() {
    let script = |mut case: Case| async move {
        case.set_clocks(0..FOUNDERS, -48 * HOUR_MS);
        sleep_ms(3_000).await;
        case.pass(Duration::from_mins(20)).await;
        let update =
            json!({ "TableName": "small", "StreamSpecification": { "StreamEnabled": false } });
        case.call("UpdateTable", &update).await;
        case.set_clocks(0..FOUNDERS, 0);
        sleep_ms(10_000).await;
        case.assert_readers_begin_with(Some("0")).await;
    };
    run_with(&[Role::Router], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn a_node_that_starts_with_a_time_which_its_peer_has_given_up_waits_for_a_third() {
    let script = |mut case: Case| async move {
        case.leave_the_last_founder_ahead().await;
        assert!(case.machines[2].end(Ending::Kill, 100, Sequel::Restart));
        sleep_ms(50).await;
        isolate(&case.world, 2, false);
        sleep_ms(5_000).await;
        let put = put_request("small", 2).to_string();
        let reply = case.client.native(2, "PutItem", put.as_bytes()).await.unwrap();
        assert!(reply.body.to_string().contains("running nodes disagree"), "{reply:?}");

        sleep_ms(20_000).await;
        case.at = 2;
        let oldest = case.first_record(json!({ "ShardIteratorType": "TRIM_HORIZON" })).await;
        assert_eq!(oldest["Keys"]["id"]["N"], "0");
    };
    run_with(&[], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn a_node_that_was_cut_off_keeps_its_doubt_while_its_only_peer_disagrees() {
    let script = |mut case: Case| async move {
        case.leave_the_last_founder_ahead().await;
        isolate(&case.world, 2, false);
        sleep_ms(15_000).await;
        case.at = 2;
        let oldest = case.first_record(json!({ "ShardIteratorType": "TRIM_HORIZON" })).await;
        assert_eq!(oldest["Keys"]["id"]["N"], "0");
    };
    run_with(&[], script, |setup| setup.split_bytes = 1 << 20);
}

#[test]
fn a_leader_undoes_the_future_time_of_a_record_that_another_node_has_dated() {
    let script = |mut case: Case| async move {
        create_orders(&mut case.client).await;
        case.leave_the_last_founder_ahead().await;
        isolate(&case.world, 2, false);
        sleep_ms(17_000).await;
        // The table has no index, and only its first record makes background work due.
        for machine in [0, 2] {
            case.at = machine;
            let item = json!({ "id": { "S": "a" }, "line": { "N": machine.to_string() } });
            case.call("PutItem", &json!({ "TableName": "orders", "Item": item })).await;
            sleep_ms(500).await;
        }
        let (machine, soon_ms) = (&case.machines[0], case.world.unix_seconds() * 1_000 + 60_000);
        let is_ahead = || {
            let is_ahead = |it: &NodeState| it.tables().next_redating(soon_ms, 0).is_some();
            each_replica(machine, |_, it| it.readable_eventually().is_some_and(is_ahead))
                .contains(&true)
        };
        assert!(is_ahead());
        sleep_ms(12_000).await;
        assert!(!is_ahead());
    };
    run_with(&[], script, |setup| (setup.split_bytes, setup.home_groups) = (1 << 20, 1));
}
