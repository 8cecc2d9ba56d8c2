//! One tag of each table, used as a register. Its history shows whether the answers to changes of a schema are true.

use super::table::Life;
use super::validity::{IndexUse, Outcome, Premises};
use super::{Client, list};
use crate::server::history::{Access, Key, Level};
use serde_json::{Value, json};

impl Client {
    /// Mostly sets or removes the tag of a table, and then reads it.
    pub(super) async fn use_tag(&mut self) {
        let table = self.any_table();
        let key = Key { table: table.tag_number, partition: 0, sort: 0 };
        // A late change may reach the next table of this name, so each table's tag has a name of its own.
        let (tag, resource) = (format!("tag{}", key.table), json!({ "ResourceArn": table.arn() }));
        if self.percent(70) {
            let (value, mut body) = (self.percent(80).then(|| self.new_value()), resource.clone());
            let name = if let Some(value) = value {
                body["Tags"] = json!([{ "Key": tag, "Value": value.to_string() }]);
                "TagResource"
            } else {
                body["TagKeys"] = json!([tag]);
                "UntagResource"
            };
            let open = (key, Access::Write(value), self.world.next_moment());
            self.shared.open.borrow_mut().entry(self.number).or_default().push(open);
            let (premises, reply) =
                (Premises::of(&table, IndexUse::None), self.call(name, &body).await);
            let is_active = table.life.get() == Life::Active;
            let outcome =
                if is_active { self.judge(name, &premises, &reply) } else { Outcome::Unknown };
            if outcome != Outcome::Refused {
                let span = (reply.invoked, (outcome == Outcome::Done).then_some(reply.returned));
                self.record(name, Level::Strict, span, vec![(key, Access::Write(value))]);
            }
        }
        let reply = self.call("ListTagsOfResource", &resource).await;
        if reply.status == 200 {
            let found = list(&reply.body["Tags"]).iter().find(|it| it["Key"] == tag);
            let value = found.and_then(|it| it["Value"].as_str()?.parse().ok());
            let (span, read) = ((reply.invoked, Some(reply.returned)), (key, Access::Read(value)));
            self.record("ListTagsOfResource", Level::Strict, span, vec![read]);
            self.world.record.count("check: a tag");
        }
    }

    /// Returns a value that no item has.
    fn new_value(&self) -> u64 {
        let mut items = self.shared.items.borrow_mut();
        items.push(Value::Null);
        items.len() as u64 - 1
    }
}
