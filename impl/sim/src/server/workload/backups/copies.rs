//! Checks the tables that restores and imports create. A client starts reading each table before it
//! exists, to detect a table that is visible while half loaded. The table is then emptied, to
//! detect a load that arrives late.

use super::Values;
use crate::random::Random;
use crate::server::connection::Reply;
use crate::server::exemptions::Exemption;
use crate::server::workload::schema::POLL_MS;
use crate::server::workload::table::{GLOBAL_INDEX, LOCAL_INDEX};
use crate::server::workload::{Client, list};
use crate::server::world::sleep_ms;
use serde_json::{Value, json};
use std::rc::Rc;

/// The prefix of the names of restored and imported tables.
pub(super) const COPY: &str = "copy";

/// The number of the client that starts reading such a table before it exists.
const READER: usize = 97;

impl Client {
    pub(super) fn new_copy_name(&self) -> String {
        format!("{COPY}{}", self.world.next_moment())
    }

    /// Runs a restore, and returns the description and the items of the new table. Returns `None`
    /// if the restore is refused or canceled.
    pub(super) async fn restore(
        &mut self,
        operation: &str,
        mut body: Value,
        excuse: &dyn Fn(&Reply) -> Option<Exemption>,
    ) -> Option<(Value, Values)> {
        let name = self.new_copy_name();
        body["TargetTableName"] = name.as_str().into();
        if self.percent(15) {
            body["GlobalSecondaryIndexOverride"] = json!([]);
        }
        let cancels = self.percent(8);
        let restoring = async |client: &mut Self| {
            let reply = client.insist(operation, &body).await;
            // An earlier attempt may have made the table.
            if !matches!(reply.error(), "TableInUse" | "TableAlreadyExists") {
                let excuse = excuse(&reply);
                client.accepted(operation, reply, excuse)?;
            }
            Some(())
        };
        if cancels {
            let mut other = self.companion();
            tokio::select! {
                biased;
                _ = restoring(self) => {}
                () = other.cancel(&name) => {}
            }
            self.shared.archive.unknown_ms.set(Some(self.world.record.now_ms()));
            return None;
        }
        self.make_copy(&name, restoring).await
    }

    fn companion(&mut self) -> Self {
        let random = Random::new(self.random.draw());
        Self { random, ..Self::new(&self.world, Rc::clone(&self.shared), READER) }
    }

    /// Deletes a table as soon as it exists.
    async fn cancel(&mut self, name: &str) {
        while self.call("DeleteTable", &json!({ "TableName": name })).await.status != 200 {
            sleep_ms(self.random.below(POLL_MS)).await;
        }
        self.world.record.count("backup: table deleted during its restore");
    }

    /// Checks and empties the table that `begin` creates. Returns its description, and the items that it had.
    pub(super) async fn make_copy(
        &mut self,
        name: &str,
        begin: impl AsyncFnOnce(&mut Self) -> Option<()>,
    ) -> Option<(Value, Values)> {
        let (mut reader, body) = (self.companion(), json!({ "TableName": name }));
        let opening = async {
            begin(self).await.ok_or(())?;
            loop {
                let table = self.demand("DescribeTable", &body).await["Table"].take();
                if table["TableStatus"] == "ACTIVE" {
                    return Ok::<_, ()>(table);
                }
                sleep_ms(POLL_MS).await;
            }
        };
        let reading = async { Ok(reader.read_early(name).await) };
        let (table, first) = tokio::try_join!(opening, reading).ok()?;
        let items = self.scan_copy(json!({ "TableName": name, "ConsistentRead": true })).await;
        let values = self.values_of(&items);
        self.compare_values("check: the first read of a new table", &first, &values);
        self.check_indexes(&table, &items).await;
        self.empty(&table, &items).await;
        Some((table, values))
    }

    async fn read_early(&mut self, name: &str) -> Values {
        let mut pause_ms = 20;
        loop {
            let body = json!({ "TableName": name, "ConsistentRead": self.percent(50) });
            if let Ok(items) = self.try_scan(body).await {
                return self.values_of(&items);
            }
            sleep_ms(self.random.below(pause_ms)).await;
            pause_ms += 10;
        }
    }

    pub(super) async fn try_scan(&mut self, mut body: Value) -> Result<Vec<Value>, Reply> {
        let mut items = Vec::new();
        loop {
            let reply = self.insist("Scan", &body).await;
            items.extend_from_slice(list(&reply.body["Items"]));
            match reply.body.get("LastEvaluatedKey") {
                Some(last) => body["ExclusiveStartKey"] = last.clone(),
                None if reply.status == 200 => return Ok(items),
                None => return Err(reply),
            }
        }
    }

    pub(in crate::server::workload) async fn scan_copy(&mut self, body: Value) -> Vec<Value> {
        let scanned = self.try_scan(body).await;
        scanned.map_err(|reply| self.accepted("Scan", reply, None)).unwrap_or_default()
    }

    /// Checks that the indexes are complete as soon as the table becomes active.
    async fn check_indexes(&mut self, table: &Value, items: &[Value]) {
        for (member, index) in
            [("GlobalSecondaryIndexes", GLOBAL_INDEX), ("LocalSecondaryIndexes", LOCAL_INDEX)]
        {
            if list(&table[member]).iter().any(|it| it["IndexName"] == index) {
                let body = json!({ "TableName": table["TableName"], "IndexName": index });
                let entries = self.scan_copy(body).await;
                let is_indexed = |it: &&Value| index == LOCAL_INDEX || it["g"].get("S").is_some();
                let expected = self.values_of(items.iter().filter(is_indexed));
                self.compare_values(
                    "check: a restored index",
                    &self.values_of(&entries),
                    &expected,
                );
            }
        }
    }

    async fn empty(&mut self, table: &Value, items: &[Value]) {
        let deletion = |item: &Value| {
            let names =
                list(&table["KeySchema"]).iter().filter_map(|it| it["AttributeName"].as_str());
            json!({ "DeleteRequest": { "Key": names.map(|it| (it, item[it].clone())).collect::<Value>() } })
        };
        let name = table["TableName"].as_str().unwrap_or_default();
        for items in items.chunks(25) {
            let mut left = json!({ name: items.iter().map(deletion).collect::<Value>() });
            while !list(&left[name]).is_empty() {
                let body = json!({ "RequestItems": left });
                left = self.demand("BatchWriteItem", &body).await["UnprocessedItems"].take();
                sleep_ms(POLL_MS).await;
            }
        }
        self.shared.archive.emptied.borrow_mut().insert(table["TableId"].to_string());
    }
}
