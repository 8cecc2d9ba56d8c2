//! The client side of the checks of sessions and of the router's cache.

use super::Client;
use super::table::{LOCAL_INDEX, Table, number_in};
use super::writes::Form;
use crate::server::connection::Reply;
use crate::server::history::{Key, Origin, Stretch};
use crate::server::machine::Machine;
use crate::server::world::{RECOVERY_MS, sleep_ms};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::rc::Rc;
use tokio::time::Instant;

pub(in crate::server) const DELETED_ITEM_EVENT: &str = "check: a cached item of a deleted table";

/// A router that can reach its cluster learns within this time that a table was deleted elsewhere.
const LEARNING_MS: u64 = 2_500;

/// The state of the processes at the time when a request was sent.
pub(super) struct Before {
    stretches: Vec<Stretch>,
    lapses: BTreeMap<usize, u64>,
    sent_ms: u64,
}

/// An item of a table that is about to be deleted, which the cache or the session has seen.
pub(super) struct Planted {
    read: Value,
    value: Option<u64>,
}

impl Client {
    fn cache_machine(&self) -> Option<usize> {
        self.world.setup.cache.map(|_| self.world.setup.router())
    }

    /// Returns whether this client's eventually consistent reads guarantee more than that their
    /// values were written at some time.
    fn has_guarantees(&self) -> bool {
        self.connections.token.is_some() || self.cache_machine().is_some()
    }

    /// Chooses whether a read is strongly consistent. Strong reads are rarer if the eventual reads
    /// have guarantees to check.
    pub(super) fn reads_strongly(&mut self, percent: u64) -> bool {
        self.percent(if self.has_guarantees() { percent / 3 } else { percent })
    }

    /// Returns the current process of each machine on which this client's reads with `operation`
    /// must be monotonic.
    fn stretches(&self, operation: &str) -> Vec<Stretch> {
        if self.connections.token.is_some() || !["GetItem", "BatchGetItem"].contains(&operation) {
            return Vec::new();
        }
        let machines = self.world.machines();
        let stretch = |it: &Rc<Machine>| Stretch { machine: it.number, exits: it.exits.get() };
        machines.iter().filter(|it| Some(it.number) != self.cache_machine()).map(stretch).collect()
    }

    pub(super) fn before_request(&self, operation: &str) -> Before {
        let (record, stretches) = (&self.world.record, self.stretches(operation));
        Before { stretches, lapses: record.lapses.borrow().clone(), sent_ms: record.now_ms() }
    }

    /// Notes how a request was sent.
    pub(super) fn note_origin(
        &self,
        (operation, body): (&str, &Value),
        before: &Before,
        reply: &Reply,
    ) {
        let spans_request =
            |it: &Stretch| it.machine == self.last_machine && before.stretches.contains(it);
        let (world, lapses_in) = (&self.world, |all: &BTreeMap<usize, u64>| {
            all.get(&self.last_machine).copied().unwrap_or(0)
        });
        let origin = Origin {
            session: self.connections.token.as_ref().map(|_| self.number),
            is_cached: Some(self.last_machine) == self.cache_machine(),
            is_of_global_index: body["IndexName"].as_str().is_some_and(|it| it != LOCAL_INDEX),
            stretch: self.stretches(operation).into_iter().find(spans_request),
            lapses: (lapses_in(&before.lapses), lapses_in(&world.record.lapses.borrow())),
            sent_ms: before.sent_ms,
            calm_ms: world.calm_ms().max(world.table_changed_ms.get().unwrap_or(0)) + RECOVERY_MS,
        };
        self.shared.history.borrow_mut().note_origin(reply.returned, origin);
    }

    /// Sometimes reads an item through the cache, and then directs the next write to a node, so
    /// that the cached entry becomes stale.
    pub(super) async fn leave_stale_entry(&mut self, (table, key): &(Rc<Table>, Key)) {
        if self.only_machine.is_none() && self.cache_machine().is_some() && self.percent(25) {
            self.get_key(table, *key, false).await;
            let nodes = self.world.nodes();
            self.favorite = nodes[self.random.index(nodes.len())].number;
        }
    }

    /// Immediately rereads an item that the last operation wrote or read, either through the cache
    /// or on any machine.
    pub(super) async fn read_back(&mut self) {
        let Some(key) = self.last_key.take() else { return };
        let table = self.shared.tables.borrow().values().find(|it| it.number == key.table).cloned();
        let Some(table) = table else { return };
        self.read_repeatedly(&table, key).await;
        let reads = if self.has_guarantees() { self.random.below(3) } else { 0 };
        for _ in 0..reads {
            let any = self.stale_machine();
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

    /// Sometimes reads an item three times while a node lags. The reads go to the newest machine,
    /// which is the least likely to have its own replica.
    async fn read_repeatedly(&mut self, table: &Rc<Table>, key: Key) {
        let lags = self.world.nodes().iter().any(|it| Instant::now() < it.lags_until.get());
        let latest = self.stretches("GetItem").iter().map(|it| it.machine).max();
        if lags && latest.is_some() && self.percent(50) {
            self.only_machine = latest;
            for _ in 0..3 {
                self.get_key(table, key, false).await;
            }
        }
    }

    /// Reads an item through the cache, if there is one. The read has no session token, because a
    /// session would bypass most cache entries.
    pub(super) async fn read_cached(&mut self, table: &Rc<Table>, key: Key) {
        if let Some(machine) = self.cache_machine() {
            let usual = (self.only_machine.replace(machine), self.connections.token.take());
            self.get_key(table, key, false).await;
            (self.only_machine, self.connections.token) = usual;
        }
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
        // Use the item only if the write has taken effect in this table. The write then cannot
        // reach the next table with this name.
        (number_in(&found.body["Item"], "v") == value).then_some(Planted { read, value })
    }

    /// Checks that a planted item is gone once the next table with that name exists. It must be
    /// gone for the session that replaced the table, for a cache that acknowledged the deletion,
    /// and for any cache one TTL after `gone_ms`.
    pub(super) async fn check_deleted(
        &mut self,
        planted: Planted,
        gone_ms: u64,
        has_passed_cache: bool,
    ) {
        let (world, has_session) = (Rc::clone(&self.world), self.connections.token.is_some());
        // Sometimes check the cache first. A read in a session replaces a stale entry, which would
        // hide that the cache had kept the entry.
        let waits_first = self.cache_machine().is_some() && has_session && self.percent(50);
        if waits_first {
            self.await_eviction(&planted, gone_ms).await;
        }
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
        if self.cache_machine().is_some() && !waits_first {
            self.await_eviction(&planted, gone_ms).await;
        }
    }

    /// Checks that the cache drops the items of a deleted table within `LEARNING_MS`. Faults extend
    /// that limit, because they may keep the router from learning of the deletion.
    async fn await_eviction(&mut self, planted: &Planted, gone_ms: u64) {
        let (world, token) = (Rc::clone(&self.world), self.connections.token.take());
        self.only_machine = self.cache_machine();
        world.sleep_until_ms(gone_ms + LEARNING_MS).await;
        while let reply = self.call("GetItem", &planted.read).await
            && let is_kept = number_in(&reply.body["Item"], "v") == planted.value
            && (is_kept || reply.is_unavailable())
        {
            let calm_ms =
                world.faults_until_ms.get().max(world.delayed_until_ms.get()) + RECOVERY_MS;
            if world.record.now_ms() > calm_ms.max(gone_ms) + LEARNING_MS {
                if is_kept {
                    let detail = "the cache keeps an item of a deleted table".to_owned();
                    world.record.fail("CACHE-1", detail);
                }
                break;
            }
            sleep_ms(500).await;
        }
        (self.only_machine, self.connections.token) = (None, token);
    }

    /// Records whether the last change of a table was acknowledged by the caching router.
    pub(super) fn note_change(&mut self) {
        self.has_changed_through_cache |= Some(self.last_machine) == self.cache_machine();
    }
}
