//! Checks what must remain after a fault that may lose data by design.
//!
//! * `REMAINS-1` no item is older than on any replica that has survived. After a restart from old disks, no item is
//!   older than it was on the machine that was copied first, when it was copied;
//! * `INDEX-2` a global index equals its table once the cluster has rebuilt it.

use super::audit::values;
use super::schema::{PENDING_MS, POLL_MS};
use super::table::{GLOBAL_INDEX, Life, Table, key_in, number_in};
use super::{Client, Workload, list};
use crate::server::history::{Access, History, Key, Level, Operation};
use crate::server::machine::Machine;
use crate::server::settle::Pending;
use crate::server::world::{World, sleep_ms};
use ringleader_api::{Answer, Place, Request, native};
use ringleader_table::request::{Found, Read};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::rc::Rc;

/// What is known to have survived a disaster.
pub(in crate::server) struct Remains {
    /// The values that surviving replicas had of items.
    pub(in crate::server) held: Vec<(Key, u64)>,
}

/// The values that the replicas on a machine have of an item. A replica that is no member does not count.
fn values_on(machine: &Machine, table: &Table, key: Key) -> Option<Vec<u64>> {
    let (node, body) = (machine.node()?, json!({ "TableName": table.name, "Key": table.key(key) }));
    let Ok(Request::GetItem(get)) = native::parse_json("GetItem", body.to_string().as_bytes())
    else {
        unreachable!("the workload's keys are valid")
    };
    let (store, read) = (node.store()?, Read::Item(get));
    let value_in = |group| {
        let found =
            store.blocking(|| node.reader(group).read_eventual(|it| it.tables().lookup(&read)));
        let Ok(Found::Item { item, .. }) = found? else { return None };
        let answer = Answer::GetItem { item, consumed: None }.encode(&Place::default());
        number_in(&serde_json::from_slice::<Value>(&answer).ok()?["Item"], "v")
    };
    Some(node.groups().into_iter().filter_map(value_in).collect())
}

impl Workload {
    /// What these machines have applied of the tables that exist.
    pub(in crate::server) fn held_by(&self, machines: &[Rc<Machine>]) -> Vec<(Key, u64)> {
        let mut held = Vec::new();
        for table in self.tables.borrow().values() {
            for key in table.keys() {
                let values = machines.iter().filter_map(|it| values_on(it, table, key)).flatten();
                held.extend(values.map(|value| (key, value)));
            }
        }
        held
    }

    /// Records that all clients have been stopped. Their open writes may take effect, and reads of the present tables
    /// promise nothing from now on.
    pub(in crate::server) fn interrupt(&self, world: &World) {
        let (mut history, now) = (self.history.borrow_mut(), world.next_moment());
        let unknown = |key, access, invoked| Operation {
            name: "an interrupted write",
            level: Level::Transaction,
            invoked,
            returned: None,
            accesses: vec![(key, access)],
        };
        for (key, access, invoked) in self.open.take().into_values().flatten() {
            history.record(unknown(key, access, invoked));
            self.note_expiry(&mut history, key, access, world);
        }
        for (key, value) in self.kv.interrupt() {
            history.record(unknown(key, Access::Write(value), 0));
        }
        (0..self.table_count.get()).for_each(|table| history.end(table, now));
        self.archive.deleted.take();
        self.archive.withdrawn.take();
        self.token.take();
        self.keys.doubt_all();
    }

    /// Checks the tables of a cluster that has settled after a disaster, and deletes them.
    pub(in crate::server) async fn check_remains(
        self: &Rc<Self>,
        world: &Rc<World>,
        remains: &Remains,
        report: &dyn Fn(Pending),
    ) {
        let mut client = Client::new(world, Rc::clone(self), 95);
        report(("LIVENESS", "the tables from before it cannot be read".to_owned()));
        for table in self.tables.take().into_values().filter(|it| it.life.get() == Life::Active) {
            client.check_table_remains(&table, remains).await;
        }
        client.audit_keys().await;
        report(("LIVENESS", "the tables from before it cannot be deleted".to_owned()));
        // A change that a stopped client has sent may still be on its way.
        world.sleep_until_ms(world.delayed_until_ms.get() + PENDING_MS).await;
        while let listed = client.demand("ListTables", &json!({})).await
            && !list(&listed["TableNames"]).is_empty()
        {
            for name in list(&listed["TableNames"]) {
                client.insist("DeleteTable", &json!({ "TableName": name })).await;
            }
            sleep_ms(5 * POLL_MS).await;
        }
        client.delete_kv_tables().await;
    }
}

impl Client {
    async fn check_table_remains(&mut self, table: &Table, remains: &Remains) {
        let name = json!(table.name);
        let described =
            self.insist("DescribeTable", &json!({ "TableName": name })).await.body["Table"].take();
        let exists = described["TableId"] == *table.id.borrow();
        let scan = json!({ "TableName": name, "ConsistentRead": true });
        let items = if exists { self.scan_copy(scan).await } else { Vec::new() };
        let items: BTreeMap<_, _> =
            items.into_iter().filter_map(|it| Some((key_in(&it)?, it))).collect();
        let writes = self.shared.history.borrow().writes();
        for &(key, kept) in remains.held.iter().filter(|it| it.0.table == table.number) {
            let found = items.get(&key).and_then(|it| self.value_of(it));
            self.world.record.count("check: an item after a disaster");
            if History::is_older(writes.get(&key).map_or(&[], Vec::as_slice), found, Some(kept)) {
                let detail = format!("item {key:?} is {found:?}, although a replica had {kept}");
                self.world.record.fail("REMAINS-1", detail);
            }
        }
        let is_active =
            |it: &Value| it["IndexName"] == GLOBAL_INDEX && it["IndexStatus"] == "ACTIVE";
        if exists && list(&described["GlobalSecondaryIndexes"]).iter().any(is_active) {
            let entries =
                self.scan_copy(json!({ "TableName": name, "IndexName": GLOBAL_INDEX })).await;
            let indexed = values(items.iter().filter(|it| it.1["g"].get("S").is_some()));
            self.compare(("INDEX-2", GLOBAL_INDEX), &entries, &indexed);
        }
    }
}
