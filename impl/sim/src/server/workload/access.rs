//! Users that are given one partition key of a table, and lose it again. They only read, on any machine.
//!
//! * `ACCESS-1` a user reads no other key, by any operation;
//! * `ACCESS-2` no request that begins more than the grace period after a revocation succeeds;
//! * `ACCESS-3` no request that begins so long after a grant is denied.

use super::table::{Life, Table};
use super::{Client, Outgoing, Workload};
use crate::server::connection::Reply;
use crate::server::history::Key;
use crate::server::keys::GRACE_MS;
use crate::server::world::{World, sleep_ms};
use serde_json::{Value, json};
use std::rc::Rc;

pub(in crate::server) const ACCESS_EVENTS: [&str; 5] = [
    "access: another key is denied",
    "access: allowed by a user's policy",
    "access: allowed by a table's policy",
    "access: denied after a revocation",
    "access: a table asks for encryption",
];

/// The user with this number gets its right from the table's policy, which other clients may delete.
const BY_RESOURCE: usize = 0;

fn key_of(table: &Table, partition: u64) -> Value {
    table.key(Key { table: table.number, partition, sort: 0 }).into()
}

fn is_denied(reply: &Reply) -> bool {
    matches!(reply.error(), "AccessDenied" | "UnrecognizedClient")
}

impl Workload {
    pub(in crate::server) async fn run_user(
        self: Rc<Self>,
        world: Rc<World>,
        number: usize,
        end_ms: u64,
    ) {
        let mut operator = Client::new(&world, Rc::clone(&self), 70 + number);
        // A change of unknown outcome may take effect at any time, so its user is given up.
        while world.record.now_ms() < end_ms / 2 {
            sleep_ms(operator.random.between(100, 600)).await;
            if !self.tables.borrow().is_empty() {
                operator.grant_and_revoke(number).await;
            }
        }
    }
}

impl Client {
    async fn manage(&mut self, command: Value) -> Option<Value> {
        let body = command.to_string();
        let request = Outgoing::Http(("POST", "/ringleader/access"), &[], body.as_bytes());
        Some(self.send("request: a route for operators", request).await)
            .filter(|it| it.status == 200)
            .map(|it| it.body)
    }

    /// Gives a user its key by a policy of either kind, or replaces that policy by one that does not.
    async fn set_right(
        &mut self,
        (number, user): (usize, &str),
        table: &Table,
        effect: &str,
    ) -> Option<()> {
        let own = &key_of(table, 0)[table.partition_attribute]["S"];
        let condition = json!({ "ForAllValues:StringEquals": { "dynamodb:LeadingKeys": own } });
        let mut policy = json!({ "Statement": { "Effect": effect, "Action": "dynamodb:*", "Resource": table.arn(), "Condition": condition } });
        if number != BY_RESOURCE {
            return self.manage(json!({ "command": "put-policy", "policy": user, "document": policy.to_string() })).await.map(drop);
        }
        policy["Statement"]["Principal"] =
            json!({ "AWS": format!("arn:aws:iam::000000000000:user/{user}") });
        let body = json!({ "ResourceArn": table.arn(), "Policy": policy.to_string() });
        (self.call("PutResourcePolicy", &body).await.status == 200).then_some(())
    }

    async fn grant_and_revoke(&mut self, number: usize) -> Option<()> {
        let (world, table) = (Rc::clone(&self.world), self.any_table());
        let user = &format!("user{number}-{}", world.record.now_ms());
        self.manage(json!({ "command": "create-user", "user": user })).await?;
        let key = self.manage(json!({ "command": "create-key", "user": user })).await?;
        self.set_right((number, user), &table, "Allow").await?;
        if number == BY_RESOURCE {
            self.manage(json!({ "command": "audit", "table": table.name })).await;
            self.ask_for_encryption(&table).await;
        } else {
            self.manage(json!({ "command": "attach", "user": user, "policy": user })).await?;
        }
        let mut tenant = Client::new(&world, Rc::clone(&self.shared), 80 + number);
        let id = key["access_key_id"].as_str()?;
        tenant.connections.key =
            Some((id.to_owned(), key["secret_access_key"].as_str()?.to_owned()));
        for (is_late, reply) in tenant.probe(&table, self.random.between(500, 2 * GRACE_MS)).await {
            world.record.add(
                ACCESS_EVENTS[1 + usize::from(number == BY_RESOURCE)],
                (reply.status == 200).into(),
            );
            if is_late
                && is_denied(&reply)
                && number != BY_RESOURCE
                && table.life.get() == Life::Active
            {
                world
                    .record
                    .fail("ACCESS-3", format!("{user} is denied its own key: {}", reply.body));
            }
        }
        match number {
            2 => drop(self.manage(json!({ "command": "delete-key", "key": id })).await?),
            3 => drop(
                self.manage(json!({ "command": "detach", "user": user, "policy": user })).await?,
            ),
            _ => self.set_right((number, user), &table, "Deny").await?,
        }
        if number == BY_RESOURCE {
            // The partitions have the new policy only once the table is active again.
            let described = self.call("DescribeTable", &json!({ "TableName": table.name })).await;
            (described.body["Table"]["TableStatus"] == "ACTIVE").then_some(())?;
        }
        for (_, reply) in tenant.probe(&table, 2 * GRACE_MS).await.into_iter().filter(|it| it.0) {
            world.record.add(ACCESS_EVENTS[3], is_denied(&reply).into());
            if reply.status == 200 {
                world
                    .record
                    .fail("ACCESS-2", format!("{user} reads long after its right was revoked"));
            }
        }
        Some(())
    }

    async fn ask_for_encryption(&mut self, table: &Table) {
        // During a conversion, either answer is right.
        if let Some(is_encrypted) = self.world.setup.keys.throughout() {
            let body = json!({ "TableName": table.name, "SSESpecification": { "Enabled": true } });
            match (self.call("UpdateTable", &body).await.status, is_encrypted) {
                (200, false) => self
                    .world
                    .record
                    .fail("VALID-1", "nodes without a key promise encryption".to_owned()),
                (200, _) => self.world.record.count(ACCESS_EVENTS[4]),
                _ => {}
            }
        }
    }

    /// Reads for a while. Returns the answers for its own key, each with whether the grace period had passed.
    async fn probe(&mut self, table: &Table, duration_ms: u64) -> Vec<(bool, Reply)> {
        let (world, mut replies) = (Rc::clone(&self.world), Vec::new());
        let (begun_ms, name) = (world.record.now_ms(), &table.name);
        while world.record.now_ms() < begun_ms + duration_ms {
            let (is_own, is_late) = (self.percent(75), world.record.now_ms() > begun_ms + GRACE_MS);
            let (key, machines) = (key_of(table, (!is_own).into()), world.machines());
            let statement =
                format!("SELECT * FROM \"{name}\" WHERE {} = ?", table.partition_attribute);
            let (operation, body) = match self.random.below(6) {
                0 if !is_own => ("Scan", json!({ "TableName": name })),
                1 => ("BatchGetItem", json!({ "RequestItems": { name: { "Keys": [key] } } })),
                2 => (
                    "TransactGetItems",
                    json!({ "TransactItems": [{ "Get": { "TableName": name, "Key": key } }] }),
                ),
                3 => (
                    "ExecuteStatement",
                    json!({ "Statement": statement, "Parameters": [key[table.partition_attribute]] }),
                ),
                _ => ("GetItem", json!({ "TableName": name, "Key": key })),
            };
            self.only_machine = Some(machines[self.random.index(machines.len())].number);
            let reply = self.call(operation, &body).await;
            if is_own {
                replies.push((is_late, reply));
            } else if reply.status == 200 {
                world.record.fail("ACCESS-1", format!("a user may send {operation} {body}"));
            } else {
                world.record.add(ACCESS_EVENTS[0], is_denied(&reply).into());
            }
            sleep_ms(self.random.between(50, 250)).await;
        }
        replies
    }
}
