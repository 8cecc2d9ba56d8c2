//! Uses a table's tag and its policy as registers. Their histories show whether the responses to
//! schema changes are truthful.

use super::table::{Life, Table};
use super::validity::{IndexUse, Outcome, Premises};
use super::{Client, list};
use crate::server::history::{Access, Key, Level};
use serde_json::{Value, json};
use std::rc::Rc;

#[derive(Clone, Copy)]
enum Register {
    Tag,
    Policy,
}

impl Register {
    fn key(self, table: &Table) -> Key {
        Key { table: table.register_number, partition: self as u64, sort: 0 }
    }

    /// Returns the operation and the request body that set or remove the register's value.
    fn change(self, table: &Table, value: Option<u64>) -> (&'static str, Value) {
        let mut body = json!({ "ResourceArn": table.arn() });
        let operation = match (self, value) {
            (Self::Tag, Some(value)) => {
                body["Tags"] = json!([{ "Key": tag_of(table), "Value": value.to_string() }]);
                "TagResource"
            }
            (Self::Tag, None) => {
                body["TagKeys"] = json!([tag_of(table)]);
                "UntagResource"
            }
            (Self::Policy, Some(value)) => {
                let statement = json!({
                    "Sid": value.to_string(),
                    "Effect": "Allow",
                    "Principal": { "AWS": "arn:aws:iam::000000000000:user/reader" },
                    "Action": "dynamodb:GetItem",
                    "Resource": table.arn(),
                });
                body["Policy"] = json!({ "Statement": statement }).to_string().into();
                "PutResourcePolicy"
            }
            (Self::Policy, None) => "DeleteResourcePolicy",
        };
        (operation, body)
    }

    fn read_operation(self) -> &'static str {
        match self {
            Self::Tag => "ListTagsOfResource",
            Self::Policy => "GetResourcePolicy",
        }
    }

    fn value_in(self, table: &Table, answer: &Value) -> Option<u64> {
        let text = match self {
            Self::Tag => {
                list(&answer["Tags"]).iter().find(|it| it["Key"] == tag_of(table))?["Value"].clone()
            }
            Self::Policy => {
                serde_json::from_str::<Value>(answer["Policy"].as_str()?).ok()?["Statement"]["Sid"]
                    .take()
            }
        };
        text.as_str()?.parse().ok()
    }
}

/// Returns the name of a table's tag. Each table uses a different name, because a late change may
/// reach the next table with the same name.
fn tag_of(table: &Table) -> String {
    format!("tag{}", table.register_number)
}

impl Client {
    /// Reads a register of a table, usually after changing that register.
    pub(super) async fn use_register(&mut self) {
        let table = self.any_table();
        // Use the policy only if it is safe. Users get their rights from the policy, and a late
        // change that was meant for an earlier table would replace it.
        let has_policy = self.world.setup.users == 0 && table.is_first_of_name;
        let register =
            if has_policy && self.percent(50) { Register::Policy } else { Register::Tag };
        if self.percent(70) {
            self.change_register(register, &table).await;
        }
        let (name, body) = (register.read_operation(), json!({ "ResourceArn": table.arn() }));
        self.only_machine = Some(self.stale_machine());
        let reply = self.call(name, &body).await;
        self.only_machine = None;
        if (reply.status == 200 || reply.error() == "PolicyNotFound")
            && table.life.get() == Life::Active
        {
            let read = (register.key(&table), Access::Read(register.value_in(&table, &reply.body)));
            self.record(name, Level::Strict, (reply.invoked, Some(reply.returned)), vec![read]);
            self.world.record.count("check: a tag or a policy");
        }
    }

    async fn change_register(&mut self, register: Register, table: &Rc<Table>) {
        let value = self.percent(80).then(|| self.new_value());
        let ((name, body), key) = (register.change(table, value), register.key(table));
        let open = (key, Access::Write(value), self.world.next_moment());
        self.shared.open.borrow_mut().entry(self.number).or_default().push(open);
        let (premises, reply) = (Premises::of(table, IndexUse::None), self.call(name, &body).await);
        let is_active = table.life.get() == Life::Active;
        let outcome =
            if is_active { self.judge(name, &premises, &reply) } else { Outcome::Unknown };
        if outcome != Outcome::Refused {
            let span = (reply.invoked, (outcome == Outcome::Done).then_some(reply.returned));
            self.record(name, Level::Strict, span, vec![(key, Access::Write(value))]);
        }
    }

    /// Returns a value that no item has.
    fn new_value(&self) -> u64 {
        let mut items = self.shared.items.borrow_mut();
        items.push(Value::Null);
        items.len() as u64 - 1
    }
}
