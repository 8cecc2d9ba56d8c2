//! Dynamo mode: its tables and keys, and the guarantee of each kind of table.

use super::audit::{ATTEMPTS_MAX, RETRY_MS, served};
use super::schema::POLL_MS;
use super::table::Life;
use super::validity::Outcome;
use super::{Client, Outgoing, list};
use crate::oracle::Violation;
use crate::server::connection::{NO_ANSWER, Reply};
use crate::server::history::{Access, History, Key, Level};
use crate::server::world::{World, sleep_ms};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

const KEYS: u64 = 6;
const REPLICAS: usize = 3;

const STRONG: &str = "strong";
const SIBLINGS: &str = "siblings";

/// One table, from its creation to that of the next one of its name.
struct Table {
    number: usize,
    path: String,
    conflicts: &'static str,
    life: Cell<Life>,
}

/// The tables, and what was done with those that keep siblings.
#[derive(Default)]
pub(super) struct Tables {
    latest: RefCell<BTreeMap<usize, Rc<Table>>>,
    writes: RefCell<Vec<Write>>,
    reads: RefCell<Vec<Read>>,
    /// The numbers of the strong tables.
    strong: RefCell<Vec<usize>>,
}

/// A put or a delete that was not refused.
struct Write {
    key: Key,
    value: Option<u64>,
    /// The values of the read whose context it had. `None` for a delete that replaces whatever it finds.
    seen: Option<BTreeSet<u64>>,
    invoked: u64,
    /// `None` unless it was acknowledged.
    returned: Option<u64>,
    is_strict: bool,
}

/// A read with a strict quorum.
struct Read {
    key: Key,
    values: BTreeSet<u64>,
    invoked: u64,
    returned: u64,
    /// The cluster had settled, so that it shows sloppy writes too, even after a loss.
    is_final: bool,
}

impl Tables {
    /// A read returns each write that was acknowledged before it, unless another has replaced that; and none that an
    /// acknowledged write has replaced. A node that has lost its data voids that until the replicas have converged.
    pub(super) fn check(&self, world: &World, history: &mut History) -> Result<(), Violation> {
        let loss = world.first_loss.get().unwrap_or(u64::MAX);
        self.strong
            .borrow()
            .iter()
            .filter(|_| loss < u64::MAX)
            .for_each(|&table| history.end(table, loss));
        let writes = self.writes.borrow();
        for read in self.reads.borrow().iter().filter(|it| it.is_final || it.returned < loss) {
            let of_key =
                || writes.iter().filter(|it| it.key == read.key && it.invoked < read.returned);
            let is_binding = |it: &&Write| {
                it.returned.is_some_and(|at| at < read.invoked)
                    && (it.is_strict || read.is_final && loss == u64::MAX)
            };
            for write in of_key().filter(is_binding) {
                let is_replaced = |value: &u64| {
                    of_key().any(|it| it.seen.as_ref().is_none_or(|seen| seen.contains(value)))
                };
                let missing =
                    write.value.filter(|it| !read.values.contains(it) && !is_replaced(it));
                let revived = write.seen.iter().flatten().find(|it| read.values.contains(it));
                if missing.is_some() || revived.is_some() {
                    let detail = format!(
                        "key {:?} has {:?}: {missing:?} is lost, or {revived:?} is back",
                        read.key, read.values
                    );
                    return Err(Violation::new("KV-1", detail));
                }
            }
        }
        Ok(())
    }
}

fn values_in(reply: &Reply) -> BTreeSet<u64> {
    let value = |text: &Value| {
        serde_json::from_slice::<Value>(&STANDARD.decode(text.as_str()?).ok()?).ok()?["v"].as_u64()
    };
    list(&reply.body["values"]).iter().map(|it| value(it).unwrap_or(u64::MAX)).collect()
}

fn outcome_of(reply: &Reply) -> Outcome {
    match (reply.status, reply.body["error"].as_str()) {
        (200, _) | (404, Some("no-such-key")) => Outcome::Done,
        (NO_ANSWER, _)
        | (
            503,
            Some("write-unconfirmed" | "control-plane-unavailable" | "no-answer" | "stopped"),
        ) => Outcome::Unknown,
        _ => Outcome::Refused,
    }
}

impl Client {
    pub(super) async fn create_kv_table(&mut self, slot: usize) {
        let conflicts = self.random.pick(&[
            SIBLINGS,
            SIBLINGS,
            STRONG,
            STRONG,
            "last-write-wins",
            "last-write-wins-per-attribute",
        ]);
        let (number, path) = (self.shared.next_table_number(), format!("/kv/table{slot}"));
        let definition =
            json!({ "n": REPLICAS, "conflicts": conflicts, "hints": self.percent(80) }).to_string();
        self.change_kv_table("request: PUT /kv/{table}", ("PUT", &path), &definition).await;
        self.shared.kv.strong.borrow_mut().extend((conflicts == STRONG).then_some(number));
        let table = Table { number, path, conflicts, life: Cell::new(Life::Active) };
        self.shared.kv.latest.borrow_mut().insert(slot, Rc::new(table));
    }

    pub(super) async fn recreate_kv_table(&mut self, slot: usize) {
        self.await_pending_change().await;
        let table = Rc::clone(&self.shared.kv.latest.borrow()[&slot]);
        table.life.set(Life::Deleting);
        self.shared.history.borrow_mut().end(table.number, self.world.next_moment());
        self.change_kv_table("request: DELETE /kv/{table}", ("DELETE", &table.path), "").await;
        self.await_pending_change().await;
        self.create_kv_table(slot).await;
    }

    async fn change_kv_table(&mut self, name: &'static str, route: (&str, &str), body: &str) {
        loop {
            let reply = self.send(name, Outgoing::Http(route, &[], body.as_bytes())).await;
            match (outcome_of(&reply), reply.body["error"].as_str()) {
                (Outcome::Done, _) => return,
                (Outcome::Unknown, _) => self.unknown_change_ms = Some(self.world.record.now_ms()),
                (_, Some("no-such-table")) if self.unknown_change_ms.is_some() => return,
                // The ring may not have all founders yet.
                (_, Some("too-few-nodes")) => {}
                _ if reply.status == 503 => {}
                _ => self
                    .world
                    .record
                    .fail("VALID-1", format!("{route:?} is refused: {}", reply.body)),
            }
            sleep_ms(POLL_MS).await;
        }
    }

    pub(super) async fn use_kv(&mut self) {
        let tables: Vec<_> = self.shared.kv.latest.borrow().values().cloned().collect();
        let Some(table) = tables.get(self.random.index(tables.len().max(1))) else { return };
        let key = Key { table: table.number, partition: self.random.below(KEYS), sort: 0 };
        let is_sloppy = table.conflicts != STRONG && self.percent(25);
        match self.random.below(20) {
            0 => {
                drop(self.send("request: GET /kv", Outgoing::Http(("GET", "/kv"), &[], b"")).await);
            }
            1 => drop(
                self.ask_kv(
                    table,
                    "request: GET /kv/{table}",
                    Outgoing::Http(("GET", &table.path), &[], b""),
                )
                .await,
            ),
            2..8 => drop(self.get_kv(table, key, is_sloppy).await),
            8..11 => self.write_kv(table, key, is_sloppy, None).await,
            _ => {
                if let Some(read) = self.get_kv(table, key, is_sloppy).await {
                    self.write_kv(table, key, is_sloppy, Some(&read)).await;
                }
            }
        }
    }

    async fn ask_kv(&mut self, table: &Table, name: &'static str, request: Outgoing<'_>) -> Reply {
        let reply = self.send(name, request).await;
        let is_refused = outcome_of(&reply) == Outcome::Refused && reply.status != 503;
        if is_refused
            && table.life.get() == Life::Active
            && reply.body["error"] != "too-many-siblings"
        {
            self.world.record.fail("VALID-1", format!("a valid {name} is refused: {}", reply.body));
        }
        self.world.record.add(
            "kv: answer from a fallback node",
            (reply.body["replicas"]["fallbacks"].as_u64() > Some(0)).into(),
        );
        reply
    }

    async fn get_kv(&mut self, table: &Table, key: Key, is_sloppy: bool) -> Option<Reply> {
        let (name, path) = (
            "request: GET /kv/{table}/{key}",
            format!("{}/{key:?}?sloppy={is_sloppy}", table.path),
        );
        let reply = self.ask_kv(table, name, Outgoing::Http(("GET", &path), &[], b"")).await;
        if outcome_of(&reply) != Outcome::Done {
            return None;
        }
        let (values, Reply { invoked, returned, .. }) = (values_in(&reply), &reply);
        let level = if table.conflicts == STRONG { Level::Strict } else { Level::Eventual };
        for value in values.iter().copied().map(Some).chain(values.is_empty().then_some(None)) {
            self.record(
                "GET /kv",
                level,
                (*invoked, Some(*returned)),
                vec![(key, Access::Read(value))],
            );
        }
        self.world.record.add("kv: siblings", (values.len() > 1).into());
        if table.conflicts == SIBLINGS && !is_sloppy && table.life.get() == Life::Active {
            self.shared.kv.reads.borrow_mut().push(Read {
                key,
                values,
                invoked: *invoked,
                returned: *returned,
                is_final: false,
            });
        }
        Some(reply)
    }

    /// Puts or deletes, with the context of a read if there is one.
    async fn write_kv(&mut self, table: &Table, key: Key, is_sloppy: bool, read: Option<&Reply>) {
        let value = self.percent(80).then(|| self.world.next_moment());
        let (name, method) = if value.is_some() {
            ("request: PUT /kv/{table}/{key}", "PUT")
        } else {
            ("request: DELETE /kv/{table}/{key}", "DELETE")
        };
        let (path, body) = (
            format!("{}/{key:?}?sloppy={is_sloppy}", table.path),
            value.map(|it| json!({ "v": it }).to_string()),
        );
        let context =
            read.and_then(|it| Some(("x-ringleader-context", it.body["context"].as_str()?)));
        let request = Outgoing::Http(
            (method, &path),
            context.as_slice(),
            body.as_deref().unwrap_or_default().as_bytes(),
        );
        let reply = self.ask_kv(table, name, request).await;
        let outcome = outcome_of(&reply);
        // A write that the next table of this name refuses may have reached the deleted one before.
        if outcome == Outcome::Refused && table.life.get() == Life::Active {
            return;
        }
        let (invoked, returned) =
            (reply.invoked, (outcome == Outcome::Done).then_some(reply.returned));
        // Only the writes of a strong table are ordered.
        let ordered = returned.filter(|_| table.conflicts == STRONG);
        if table.conflicts == STRONG || value.is_some() {
            self.record(
                "a write of /kv",
                Level::Strict,
                (invoked, ordered),
                vec![(key, Access::Write(value))],
            );
        }
        let seen = read.map(values_in).or(value.map(|_| BTreeSet::new()));
        self.shared.kv.writes.borrow_mut().push(Write {
            key,
            value,
            seen,
            invoked,
            returned,
            is_strict: !is_sloppy,
        });
    }

    /// The replicas of each key converge without any read, and a last read returns what they hold.
    pub(super) async fn audit_kv(&mut self) {
        let tables: Vec<_> = self.shared.kv.latest.borrow().values().cloned().collect();
        for table in &tables {
            for key in (0..KEYS).map(|partition| Key { table: table.number, partition, sort: 0 }) {
                let mut copies = self.copies(table, key).await;
                for _ in 0..6 * ATTEMPTS_MAX {
                    if have_converged(&copies) {
                        break;
                    }
                    sleep_ms(RETRY_MS).await;
                    copies = self.copies(table, key).await;
                }
                let values = values_in(&served!(self, self.get_kv(table, key, false).await));
                if !have_converged(&copies) || copies.first().cloned().unwrap_or_default() != values
                {
                    self.world.record.fail(
                        "KV-2",
                        format!(
                            "key {key:?} has the copies {copies:?}, and a read finds {values:?}"
                        ),
                    );
                }
                if table.conflicts == SIBLINGS {
                    self.shared
                        .kv
                        .reads
                        .borrow_mut()
                        .last_mut()
                        .expect("the read was recorded")
                        .is_final = true;
                }
            }
        }
    }

    /// What each node holds of a key, if anything.
    async fn copies(&mut self, table: &Table, key: Key) -> Vec<BTreeSet<u64>> {
        let (path, mut copies) = (format!("{}/{key:?}?local=true", table.path), Vec::new());
        for machine in self.world.nodes() {
            let reply = self.connections.http(machine.number, ("GET", &path), &[], b"").await;
            copies.extend(reply.map(|it| values_in(&it)).filter(|it| !it.is_empty()));
        }
        copies
    }
}

fn have_converged(copies: &[BTreeSet<u64>]) -> bool {
    copies.is_empty() || copies.len() == REPLICAS && copies.iter().all(|it| *it == copies[0])
}
