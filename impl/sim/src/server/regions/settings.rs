//! Creates the table, and changes and reads the settings that its replicas share.

use super::client::Client;
use super::{Life, Replica, TABLE};
use crate::server::plan::Setting;
use crate::server::workload::{Outcome, list};
use serde_json::{Value, json};

/// A pseudo-key. Changes of the throughput are checked as if they were writes to an item with this
/// key.
pub(super) const THROUGHPUT_KEY: u64 = 98;

/// The lowest read limit that the workload sets. No run reaches it.
const READ_UNITS_MIN: u64 = 10_000;

fn index(name: &str, key: &str) -> Value {
    json!({
        "IndexName": name,
        "KeySchema": [{ "AttributeName": key, "KeyType": "HASH" }],
        "Projection": { "ProjectionType": "INCLUDE", "NonKeyAttributes": [if key == "v" { "g" } else { "v" }] },
    })
}

fn definition(name: &str) -> Value {
    json!({ "AttributeName": name, "AttributeType": "N" })
}

fn expiry() -> Value {
    json!({ "TableName": TABLE, "TimeToLiveSpecification": { "Enabled": true, "AttributeName": "t" } })
}

impl Client {
    pub(super) async fn create_table(&mut self) {
        let table = json!({
            "TableName": TABLE,
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [definition("id"), definition("g")],
            "KeySchema": [{ "AttributeName": "id", "KeyType": "HASH" }],
            "GlobalSecondaryIndexes": [index("first", "g")],
        });
        while self.describe(0).await["TableStatus"] != "ACTIVE" {
            let reply = self.call(0, "CreateTable", &table).await;
            self.wait("LIVENESS", format!("CreateTable gets {reply:?}")).await;
        }
        if self.random.below(4) > 0 {
            self.enable_expiry(0).await;
        }
        self.enable_recovery(0).await;
        self.write_old_items(&self.run.new_replica(0, Life::Active)).await;
    }

    async fn describe_expiry(&mut self, region: usize) -> Value {
        self.demand(region, "DescribeTimeToLive", &json!({ "TableName": TABLE })).await["TimeToLiveDescription"].take()
    }

    pub(super) async fn enable_expiry(&mut self, region: usize) {
        while self.describe_expiry(region).await["TimeToLiveStatus"] != "ENABLED" {
            let reply = self.call(region, "UpdateTimeToLive", &expiry()).await;
            self.wait("LIVENESS", format!("UpdateTimeToLive gets {reply:?}")).await;
        }
    }

    /// Tries once to change a setting. The region may refuse, because it already has that setting
    /// or is busy with another change.
    pub(super) async fn change(&mut self, replica: &Replica, setting: Setting) {
        let (units, is_on) = (READ_UNITS_MIN + self.run.next_value(), self.random.below(3) > 0);
        let mut body = match setting {
            Setting::Throughput => {
                json!({ "OnDemandThroughput": { "MaxReadRequestUnits": units } })
            }
            Setting::Class => {
                json!({ "TableClass": if is_on { "STANDARD_INFREQUENT_ACCESS" } else { "STANDARD" } })
            }
            // Two regions may create different indexes under the same name.
            Setting::Index if is_on => {
                let key = self.random.pick(&["g", "v"]);
                json!({ "AttributeDefinitions": [definition(key)], "GlobalSecondaryIndexUpdates": [{ "Create": index("second", key) }] })
            }
            Setting::Index => {
                json!({ "GlobalSecondaryIndexUpdates": [{ "Delete": { "IndexName": "second" } }] })
            }
            Setting::Stream if is_on => {
                json!({ "StreamSpecification": { "StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES" } })
            }
            Setting::Stream => json!({ "StreamSpecification": { "StreamEnabled": false } }),
            Setting::Expiry => expiry(),
        };
        body["TableName"] = TABLE.into();
        let name = if setting == Setting::Expiry { "UpdateTimeToLive" } else { "UpdateTable" };
        let write = self.run.begin(replica, THROUGHPUT_KEY, Some(units));
        let outcome = self
            .call(replica.region, name, &body)
            .await
            .map_or(Outcome::Refused, |it| it.outcome());
        if setting == Setting::Throughput {
            self.run.end(&[write], outcome);
        }
        let event = match setting {
            Setting::Throughput => "setting: throughput",
            Setting::Class => "setting: table class",
            Setting::Index => "setting: index",
            Setting::Stream => "setting: stream",
            Setting::Expiry => "setting: time to live",
        };
        self.run.record.add(event, (outcome == Outcome::Done).into());
    }

    /// Returns the settings that must be equal in all regions.
    pub(super) async fn shared_settings(&mut self, region: usize, table: &Value) -> Value {
        let shape = |it: &Value| {
            json!([it["IndexName"], it["KeySchema"], it["Projection"], it["IndexStatus"]])
        };
        let mut indexes: Vec<_> =
            list(&table["GlobalSecondaryIndexes"]).iter().map(shape).collect();
        indexes.sort_by_key(Value::to_string);
        json!({
            "indexes": indexes,
            "throughput": table["OnDemandThroughput"],
            "class": table["TableClassSummary"]["TableClass"].as_str().unwrap_or("STANDARD"),
            "stream": table["StreamSpecification"]["StreamViewType"],
            "expiry": self.describe_expiry(region).await,
        })
    }
}
