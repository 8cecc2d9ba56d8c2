//! The clients. They use the whole API through any node, check each answer, and record the history.

mod access;
mod audit;
mod backups;
mod caching;
mod describe;
mod kv;
mod lists;
mod outcasts;
mod reads;
mod registers;
mod remains;
mod schema;
mod service;
mod statements;
mod streams;
mod table;
mod validity;
mod writes;

pub(super) use access::ACCESS_EVENTS;
pub(super) use caching::DELETED_ITEM_EVENT;
pub(super) use describe::DESCRIPTIONS;
pub(super) use remains::Remains;
pub(super) use validity::Outcome;

use super::connection::{Connections, NO_ANSWER, Reply};
use super::history::{Access, Finding, History, Key, Level, Operation};
use super::machine::Machine;
use super::plan::{CLIENTS, Change, Kind, PlannedOperation, Theme};
use super::world::{World, sleep_ms};
use crate::random::Random;
use ringleader_api::{header, session, streams::TARGET_PREFIX as STREAMS_PREFIX};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use table::{Life, SORT_KEYS, Table};
use tokio::time::Instant;

/// The number of the client that reads everything once the cluster has settled.
const AUDITOR: usize = 99;

/// A write that was refused: its item, its value, and the moments of its request and its answer.
type RefusedWrite = (Key, Option<u64>, (u64, u64));

/// A write of an operation that has not ended, and the moment at which it was made up.
type OpenWrite = (Key, Access, u64);

/// The operations of the workload beside [`DESCRIPTIONS`], by the names under which they are counted.
pub(super) const REQUESTS: [&str; 36] = [
    "request: BatchExecuteStatement",
    "request: BatchGetItem",
    "request: BatchWriteItem",
    "request: CreateBackup",
    "request: CreateTable",
    "request: DeleteItem",
    "request: DeleteTable",
    "request: DescribeStream",
    "request: DescribeTable",
    "request: DescribeTimeToLive",
    "request: ExecuteStatement",
    "request: ExecuteTransaction",
    "request: ExportTableToPointInTime",
    "request: GetItem",
    "request: GetRecords",
    "request: GetShardIterator",
    "request: ImportTable",
    "request: ListStreams",
    "request: PutItem",
    "request: PutResourcePolicy",
    "request: Query",
    "request: RestoreTableFromBackup",
    "request: RestoreTableToPointInTime",
    "request: Scan",
    "request: TransactGetItems",
    "request: TransactWriteItems",
    "request: UpdateItem",
    "request: UpdateTable",
    "request: UpdateTimeToLive",
    "request: GET /kv",
    "request: GET /kv/{table}",
    "request: PUT /kv/{table}",
    "request: DELETE /kv/{table}",
    "request: GET /kv/{table}/{key}",
    "request: PUT /kv/{table}/{key}",
    "request: DELETE /kv/{table}/{key}",
];

/// What all clients know.
#[derive(Default)]
pub(super) struct Workload {
    history: RefCell<History>,
    /// The latest table of each name that was created.
    tables: RefCell<BTreeMap<usize, Rc<Table>>>,
    kv: kv::Tables,
    archive: backups::Archive,
    /// How many tables of either kind there have been.
    table_count: Cell<usize>,
    /// Each item that was sent, by its value.
    items: RefCell<Vec<Value>>,
    /// When each of those items was made up: the true second, and the virtual time.
    born: RefCell<BTreeMap<u64, (u64, u64)>>,
    /// The item of the last acknowledged write.
    last_written: RefCell<Option<(Rc<Table>, Key)>>,
    refused: RefCell<Vec<RefusedWrite>>,
    /// The last value seen of each item, for conditions that mostly hold.
    latest: RefCell<BTreeMap<Key, Option<u64>>>,
    /// The values of the transactions whose token may have been deleted with a table before they were repeated.
    repeatable: RefCell<BTreeSet<u64>>,
    /// The values of the transactions with an attempt whose outcome is unknown. That attempt may run after a later one
    /// has succeeded, and only its token then keeps it from taking effect.
    straggling: RefCell<BTreeSet<u64>>,
    /// The writes of each client's present operation.
    open: RefCell<BTreeMap<usize, Vec<OpenWrite>>>,
    /// The token of a transaction, and the moment of its last use.
    token: RefCell<Option<(String, u64)>>,
    keys: access::Keys,
    /// How many planned operations have ended.
    pub(super) finished: Cell<u64>,
}

struct Client {
    world: Rc<World>,
    shared: Rc<Workload>,
    random: Random,
    connections: Connections,
    has_failed: bool,
    /// The name of its last request that did not succeed.
    last_unserved: &'static str,
    /// The machine that gets most of its requests.
    favorite: usize,
    /// The only table that it uses for now, if there is one.
    only_table: Option<Rc<Table>>,
    /// The machine that gets all its requests, if it has one.
    only_machine: Option<usize>,
    /// When its last change of a table ended with an unknown outcome, if it did.
    unknown_change_ms: Option<u64>,
    number: usize,
    /// The machine that got its last request.
    last_machine: usize,
    /// The last item that it has written or read.
    last_key: Cell<Option<Key>>,
    /// The items of its last writes that have not succeeded.
    doubted: RefCell<Vec<(Rc<Table>, Key)>>,
    /// Whether the router's cache has acknowledged one of its changes of a table.
    has_changed_through_cache: bool,
}

impl Workload {
    /// Runs one client's operations. After the first [`CLIENTS`] comes one that changes each table. The last
    /// operation of any client is planned for `end_ms`.
    pub(super) async fn run_client(
        self: Rc<Self>,
        world: Rc<World>,
        number: usize,
        (plan, end_ms): (Vec<PlannedOperation>, u64),
    ) {
        let mut client = Client::new(&world, Rc::clone(&self), number);
        let is_followed = number < CLIENTS || world.setup.theme == Theme::Errors;
        let _at_work = is_followed.then(|| Rc::clone(&world.at_work));
        if world.setup.has_sessions && number < CLIENTS + world.setup.tables {
            client.connections.token = Some(session::NEW.to_owned());
        }
        match number
            .checked_sub(CLIENTS)
            .map(|table| (table, table.checked_sub(world.setup.tables)))
        {
            Some((table, None)) => client.create_table(table).await,
            Some((_, Some(table))) if table < world.setup.kv_tables => {
                client.create_kv_table(table).await;
            }
            Some(_) | None => {}
        }
        for PlannedOperation { at_ms, kind, seed, .. } in plan {
            world.sleep_until_ms(at_ms).await;
            client.random = Random::new(seed);
            // A deletion that has fallen so far behind would only keep the audit from seeing what the faults did.
            let deletes = matches!(kind, Kind::Schema(Change::Recreate, _) | Kind::RecreateKv(_));
            if !deletes || world.record.now_ms() < end_ms {
                client.perform(kind).await;
                client.read_back().await;
                client.read_doubted().await;
                self.open.borrow_mut().remove(&number);
            }
            self.finished.update(|it| it + 1);
        }
    }

    /// Reads everything from a cluster that has settled, and compares it. Then writes through each machine.
    pub(super) async fn audit(self: &Rc<Self>, world: &Rc<World>) {
        let mut client = Client::new(world, Rc::clone(self), AUDITOR);
        client.audit_tables().await;
        client.audit_kv().await;
        client.audit_keys().await;
        for machine in world.machines() {
            client.only_machine = Some(machine.number);
            client.audit_writes().await;
            client.audit_kv_writes().await;
        }
    }

    pub(super) fn check(&self, world: &World) -> Result<(), Finding> {
        let excuse = &|it| world.record.excuse(it);
        self.pass_time(world);
        self.kv.history.borrow().check(&world.losses.borrow(), excuse)?;
        self.history.borrow().check(excuse)?;
        let has_expired = |from, to| {
            let span = world.ms_of(from).zip(world.ms_of(to));
            span.is_some_and(|(from, to)| to - from >= world.setup.cache_age_max_ms())
        };
        self.history.borrow().check_freshness(has_expired, |it| world.record.count(it), excuse)?;
        self.archive.check(world, &self.history.borrow())
    }

    /// Tells the history which items may have expired by now.
    fn pass_time(&self, world: &World) {
        self.history.borrow_mut().pass_time(world.latest_ms() / 1_000, world.next_moment());
    }

    /// The tables that exist, and how many global indexes each has.
    pub(super) fn index_counts(&self) -> BTreeMap<String, usize> {
        let count = |it: &Rc<Table>| {
            (it.name.clone(), it.extra_indexes + usize::from(it.index.get().0 == Some(true)))
        };
        self.tables.borrow().values().map(count).collect()
    }

    pub(super) fn replaces_a_table(&self) -> bool {
        self.tables.borrow().values().any(|it| it.life.get() != Life::Active)
    }

    fn next_table_number(&self) -> usize {
        self.table_count.replace(self.table_count.get() + 1)
    }
}

impl Client {
    fn new(world: &Rc<World>, shared: Rc<Workload>, number: usize) -> Self {
        Self {
            world: Rc::clone(world),
            shared,
            random: Random::fork(world.setup.seed, 1_000 + number as u64),
            connections: Connections::new(world, format!("client {number}")),
            has_failed: false,
            last_unserved: "request",
            favorite: world.setup.favorite,
            only_table: None,
            only_machine: None,
            doubted: RefCell::default(),
            unknown_change_ms: None,
            number,
            last_machine: 0,
            last_key: Cell::new(None),
            has_changed_through_cache: false,
        }
    }

    async fn perform(&mut self, kind: Kind) {
        match kind {
            Kind::Kv => self.use_kv().await,
            Kind::RecreateKv(table) => self.recreate_kv_table(table).await,
            Kind::Schema(change, table) => self.change_table(change, table).await,
            _ if self.shared.tables.borrow().is_empty() => {}
            _ if self.world.setup.avoids_replaced_tables && self.shared.replaces_a_table() => {}
            Kind::Write => _ = self.write().await,
            Kind::Get => self.get().await,
            Kind::Query => self.query().await,
            Kind::Scan => self.scan().await,
            Kind::BatchWrite => self.batch_write().await,
            Kind::BatchGet => self.batch_get().await,
            Kind::TransactWrite => _ = self.transact_write().await,
            Kind::TransactGet => _ = self.transact_get().await,
            Kind::Statement => self.statement().await,
            Kind::BatchStatements => self.batch_statements().await,
            Kind::TransactStatements => self.transact_statements().await,
            Kind::ReadStream => self.read_stream().await,
            Kind::Describe => self.describe().await,
            Kind::NewUser => self.add_user().await,
            Kind::Scratch => Box::pin(self.use_scratch_tables()).await,
            Kind::Job(job) => Box::pin(self.run_job(job)).await,
            Kind::Regional(_) => unreachable!("regions have clients of their own"),
        }
    }

    fn percent(&mut self, chance: u64) -> bool {
        self.random.below(100) < chance
    }

    /// The latest table of some name. It may be gone.
    fn any_table(&mut self) -> Rc<Table> {
        if let Some(table) = &self.only_table {
            return Rc::clone(table);
        }
        let tables: Vec<_> = self.shared.tables.borrow().values().cloned().collect();
        Rc::clone(&tables[self.random.index(tables.len())])
    }

    /// Up to so many different items, of any tables.
    fn some_keys(&mut self, most: u64) -> Vec<(Rc<Table>, Key)> {
        let mut keys = Vec::<(_, Key)>::new();
        for _ in 0..self.random.between(most.div_ceil(2), most) {
            let table = self.any_table();
            let (partition, sort) =
                (self.random.below(table.partition_keys), self.random.below(SORT_KEYS));
            let key = Key { table: table.number, partition, sort };
            if keys.iter().all(|it| it.1 != key) {
                keys.push((table, key));
            }
        }
        keys
    }

    /// The items of a batch or a transaction: up to `usual`, or in some runs as many as the request may have. `limits`
    /// are that number for small items, and for the largest ones.
    fn many_keys(&mut self, usual: u64, limits: [usize; 2]) -> Vec<(Rc<Table>, Key)> {
        let theme = self.world.setup.theme;
        if !matches!(theme, Theme::Wide | Theme::Large) || self.percent(60) {
            return self.some_keys(usual);
        }
        let table = self.any_table();
        let mut keys: Vec<_> = table.keys().map(|key| (Rc::clone(&table), key)).collect();
        while keys.len() > limits[usize::from(theme == Theme::Large)] {
            keys.swap_remove(self.random.index(keys.len()));
        }
        self.world.record.count("request: at its limit");
        keys
    }

    /// The machine for the next request. A client whose last request got no answer tries any.
    fn choose_machine(&mut self) -> usize {
        let (machines, setup) = (self.world.machines(), &self.world.setup);
        let roams =
            std::mem::take(&mut self.has_failed) || self.random.below(100) < setup.roaming_percent;
        let roams = roams && !setup.spares_nodes;
        let favorite = machines.iter().find(|it| !roams && it.number == self.favorite);
        favorite.unwrap_or(&machines[self.random.index(machines.len())]).number
    }

    /// Chooses a machine for a read that follows a change. It is mostly one that lags, if any does.
    fn stale_machine(&mut self) -> usize {
        let mut machines = self.world.machines();
        let lags = |it: &Rc<Machine>| Instant::now() < it.lags_until.get();
        if machines.iter().any(lags) && self.percent(70) {
            machines.retain(lags);
        }
        machines[self.random.index(machines.len())].number
    }

    /// Sends a request to the first machine that takes a connection. It is counted if it succeeds.
    async fn send(&mut self, name: &'static str, request: Outgoing<'_>) -> Reply {
        for _ in 0..6 {
            let machine = self.only_machine.unwrap_or_else(|| self.choose_machine());
            self.world.record.trigger(machine, name);
            self.last_machine = machine;
            let reply = match request {
                Outgoing::Http(route, headers, body) => {
                    self.connections.http(machine, route, headers, body).await
                }
                Outgoing::Native(operation, body) => {
                    self.connections.native(machine, operation, body).await
                }
            };
            self.has_failed = reply.as_ref().is_none_or(|it| it.status == NO_ANSWER);
            if reply.as_ref().is_none_or(|it| it.status != 200) {
                self.last_unserved = name;
            }
            if let Some(reply) = reply {
                self.world.record.add(name, (reply.status == 200).into());
                return reply;
            }
        }
        sleep_ms(50).await;
        let body = json!({ "error": "overloaded" });
        Reply {
            status: 503,
            body,
            invoked: self.world.next_moment(),
            returned: self.world.next_moment(),
        }
    }

    /// Calls an operation of the `DynamoDB` API.
    async fn call(&mut self, operation: &str, body: &Value) -> Reply {
        let before = self.before_request(operation);
        let reply = self.call_by_any_protocol(operation, body).await;
        self.note_origin((operation, body), &before, &reply);
        reply
    }

    /// Chooses between HTTP and the native protocol.
    async fn call_by_any_protocol(&mut self, operation: &str, body: &Value) -> Reply {
        let mut names = REQUESTS.into_iter().chain(DESCRIPTIONS.map(|it| it.0));
        let name = names.find(|it| it.strip_prefix("request: ") == Some(operation));
        let (name, body) = (name.expect("every operation is listed"), body.to_string());
        let is_stream = ["ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"]
            .contains(&operation);
        if !is_stream && self.percent(self.world.setup.native_percent) {
            self.world.record.count("request: native protocol");
            let reply = self.send(name, Outgoing::Native(operation, body.as_bytes())).await;
            // The native protocol has a smaller budget of memory for one request.
            if !reply.body["message"].as_str().is_some_and(|it| it.ends_with("HTTP allows more")) {
                return reply;
            }
        }
        let target = format!(
            "{}{operation}",
            if is_stream { STREAMS_PREFIX } else { header::TARGET_PREFIX }
        );
        let headers = [("x-amz-target", target.as_str()), ("content-type", header::CONTENT_TYPE)];
        self.send(name, Outgoing::Http(("POST", "/"), &headers, body.as_bytes())).await
    }

    /// The value of an item in an answer. The item must be as it was written.
    fn value_of(&self, item: &Value) -> Option<u64> {
        item.as_object()?;
        let value = table::number_in(item, "v");
        let items = self.shared.items.borrow();
        let written = value.and_then(|it| items.get(usize::try_from(it).ok()?));
        if written != Some(item) {
            self.world
                .record
                .fail("ITEM", format!("an answer has {item}, and the write had {written:?}"));
        }
        value
    }

    fn record(
        &self,
        name: &'static str,
        level: Level,
        (invoked, returned): (u64, Option<u64>),
        accesses: Vec<(Key, Access)>,
    ) {
        for &(key, Access::Read(value) | Access::Write(value)) in
            accesses.iter().filter(|_| level != Level::Eventual)
        {
            self.shared.latest.borrow_mut().insert(key, value);
        }
        self.shared.pass_time(&self.world);
        self.last_key.set(accesses.last().map(|it| it.0));
        self.shared.history.borrow_mut().record(Operation {
            name,
            level,
            invoked,
            returned,
            accesses,
        });
    }

    /// Records what an answer has for an item.
    fn record_read(
        &self,
        name: &'static str,
        level: Level,
        reply: &Reply,
        (key, item): (Key, &Value),
    ) {
        let read = vec![(key, Access::Read(self.value_of(item)))];
        self.record(name, level, (reply.invoked, Some(reply.returned)), read);
    }
}

#[derive(Clone, Copy)]
enum Outgoing<'a> {
    /// The method and the path, the headers, and the body.
    Http((&'a str, &'a str), &'a [(&'a str, &'a str)], &'a [u8]),
    Native(&'a str, &'a [u8]),
}

/// The members of a JSON array, or none.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
