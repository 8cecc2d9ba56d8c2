//! The clients' part in the checks of sessions and of the router's cache.

use super::Client;
use super::table::{GLOBAL_INDEX, Table, number_in};
use super::writes::Form;
use crate::server::connection::Reply;
use crate::server::history::{Key, Origin};
use serde_json::{Value, json};
use std::rc::Rc;

pub(in crate::server) const DELETED_ITEM_EVENT: &str = "check: a cached item of a deleted table";

/// An item of a table that is about to be deleted, which the cache or the session has seen.
pub(super) struct Planted {
    read: Value,
    value: Option<u64>,
}

impl Client {
    fn cache_machine(&self) -> Option<usize> {
        self.world.setup.cache.map(|_| self.world.setup.router())
    }

    /// Whether its eventually consistent reads promise more than that their values were written.
    fn has_guarantees(&self) -> bool {
        self.connections.token.is_some() || self.cache_machine().is_some()
    }

    /// Chooses whether a read is strong. It seldom is if eventual reads have guarantees to check.
    pub(super) fn reads_strongly(&mut self, percent: u64) -> bool {
        self.percent(if self.has_guarantees() { percent / 3 } else { percent })
    }

    pub(super) fn note_origin(&self, body: &Value, reply: &Reply) {
        if self.has_guarantees() {
            let origin = Origin {
                session: self.connections.token.as_ref().map(|_| self.number),
                is_cached: Some(self.last_machine) == self.cache_machine(),
                is_of_global_index: body["IndexName"] == GLOBAL_INDEX,
            };
            self.shared.history.borrow_mut().note_origin(reply.returned, origin);
        }
    }

    /// Reads an item that the last operation has written or read, at once: through the cache, or on any machine.
    pub(super) async fn read_back(&mut self) {
        let Some(key) = self.last_key.take().filter(|_| self.has_guarantees()) else { return };
        let table = self.shared.tables.borrow().values().find(|it| it.number == key.table).cloned();
        let Some(table) = table else { return };
        for _ in 0..self.random.below(3) {
            let machines = self.world.machines();
            let any = machines[self.random.index(machines.len())].number;
            let cache = self.cache_machine().filter(|_| self.percent(70));
            self.only_machine = Some(cache.unwrap_or(any));
            if self.percent(70) {
                self.get_key(&table, key, false).await;
            } else {
                self.query_key(&table, key, false).await;
            }
        }
        self.only_machine = None;
        self.last_key.take();
    }

    /// Writes an item and reads it back, through the cache if there is one.
    pub(super) async fn plant(&mut self, table: &Rc<Table>) -> Option<Planted> {
        if !self.has_guarantees() {
            return None;
        }
        let key = Key { table: table.number, partition: 0, sort: 0 };
        let write = self.new_write((Rc::clone(table), key), Form::Put, false);
        let value = number_in(&write.item, "v");
        let read = json!({ "TableName": table.name, "Key": table.key(key) });
        self.only_machine = self.cache_machine();
        self.send_batch(&[write]).await;
        let found = self.call("GetItem", &read).await;
        self.only_machine = None;
        // A write that has taken effect here cannot reach the next table.
        (number_in(&found.body["Item"], "v") == value).then_some(Planted { read, value })
    }

    /// Looks for a planted item once the next table of the name exists. It is gone for the session that has replaced
    /// the table, for a cache that has acknowledged the deletion, and for any cache a TTL after `gone_ms`.
    pub(super) async fn check_deleted(
        &mut self,
        planted: Planted,
        gone_ms: u64,
        has_passed_cache: bool,
    ) {
        let (world, has_session) = (Rc::clone(&self.world), self.connections.token.is_some());
        for machine in world.machines() {
            let is_cached = Some(machine.number) == self.cache_machine();
            let has_expired = world.record.now_ms() - gone_ms >= world.setup.cache_age_max_ms();
            if !(has_session || is_cached && (has_passed_cache || has_expired)) {
                continue;
            }
            self.only_machine = Some(machine.number);
            let found = self.call("GetItem", &planted.read).await;
            world.record.add(DELETED_ITEM_EVENT, is_cached.into());
            if number_in(&found.body["Item"], "v") == planted.value {
                let check = if has_session { "TOKEN-1" } else { "CACHE-1" };
                world.record.fail(check, format!("a read finds {} of a deleted table", found.body));
            }
        }
        self.only_machine = None;
    }

    /// Notes whether the cache has acknowledged a change of a table.
    pub(super) fn note_change(&mut self) {
        self.has_changed_through_cache |= Some(self.last_machine) == self.cache_machine();
    }
}
