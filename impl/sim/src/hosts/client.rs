//! Clients: they write and read one table, route by what refusals tell them, and record a history.

use super::node::storage_failed;
use super::setup::{KEYS, PADDING_BYTES};
use super::world::{Event, Input, Mail, World};
use crate::oracle::Violation;
use crate::plan::MS;
use lincheck::{CellAction, CellCall, Operation};
use ringleader_core::host::GroupId;
use ringleader_core::ids::RequestId;
use ringleader_core::keyspace::range::Token;
use ringleader_item::{
    AttributeValue, BillingMode, Get, Item, KeyAttribute, KeyKind, KeySchema, PackedItem, Put,
    ReturnCapacity, TableDefinition, TableDescription, TableId, TableName,
};
use ringleader_replica::{Event as Request, Outcome};
use ringleader_state::{CommandAnswer, ReadAnswer, encode_v3, encode_v3_read};
use ringleader_table::partition::{Redirect, token_of};
use ringleader_table::{Command, Found, Read, v2, v3};
use ringleader_wire::codec;
use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use std::collections::BTreeMap;

pub(super) const TABLE: TableId = TableId(1);
pub(super) const HOME: GroupId = GroupId(0);
/// A client's request ids have this bit, and a node's own do not.
const CLIENT_BIT: u64 = 1 << 63;
const TIMEOUT: u64 = 500 * MS;

/// A client's request on its way to a node.
#[derive(Clone, Debug)]
pub(super) struct Ask {
    group: GroupId,
    id: RequestId,
    request: Request,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    CreateTable,
    Put { key: u64, value: i64 },
    Get { key: u64 },
}

#[derive(Debug)]
pub(super) struct Client {
    number: usize,
    /// The open call, and the moment of its invocation in the history.
    current: Option<(Call, u64)>,
    attempt: u64,
    /// The number of the open call in the client's session.
    sequence: u64,
    /// The group that last owned each key, as far as this client knows.
    owners: BTreeMap<u64, GroupId>,
    /// The position of the node that last led each group.
    leaders: BTreeMap<GroupId, usize>,
}

impl Client {
    pub(super) fn new(number: usize) -> Self {
        let (owners, leaders) = Default::default();
        Self { number, current: None, attempt: 0, sequence: 0, owners, leaders }
    }

    fn group(&self) -> GroupId {
        let key = self.current.and_then(|(call, _)| call.key());
        key.and_then(|key| self.owners.get(&key)).copied().unwrap_or(HOME)
    }
}

impl Call {
    fn key(self) -> Option<u64> {
        match self {
            Self::CreateTable => None,
            Self::Put { key, .. } | Self::Get { key } => Some(key),
        }
    }

    fn request(self, id: RequestId, session: v3::Session) -> Request {
        let command = match self {
            Self::CreateTable => Command::CreateTable(TableDescription {
                definition: TableDefinition::new(name(), schema(), BillingMode::PayPerRequest),
                id: TABLE,
                created_unix_ms: 0,
                expiry_attribute: None,
            }),
            Self::Put { key, value } => {
                let mut item = key_item(key);
                item.insert("value".to_owned(), AttributeValue::B(value.to_be_bytes().into()));
                item.insert("padding".to_owned(), AttributeValue::B(vec![0; PADDING_BYTES]));
                Command::Put(Put::new(name(), PackedItem::pack(&item)))
            }
            Self::Get { key } => {
                let read = Read::Item(Get {
                    table: name(),
                    key: key_item(key),
                    consistent_read: true,
                    projection: None,
                    capacity: ReturnCapacity::None,
                });
                let query = encode_v3_read(&read.into()).expect("a key is short");
                return Request::Read { id, query };
            }
        };
        let mut command = v3::Command::new(command, 0);
        command.session = Some(session);
        Request::Write { id, command: encode_v3(&command).expect("an item is short") }
    }
}

fn name() -> TableName {
    TableName::new("items").expect("a valid name")
}

fn schema() -> KeySchema {
    KeySchema { partition: KeyAttribute { name: "id".to_owned(), kind: KeyKind::S }, sort: None }
}

fn key_item(key: u64) -> Item {
    Item::from([("id", AttributeValue::S(format!("item-{key}")))])
}

fn token(key: u64) -> Token {
    token_of(schema().key_of_attributes(&key_item(key)).expect("a valid key").as_bytes())
}

fn value_of(item: &PackedItem) -> Option<i64> {
    let AttributeValue::B(bytes) = item.get("value")? else { return None };
    Some(i64::from_be_bytes(bytes.try_into().ok()?))
}

/// What an answer means to a client.
enum Heard {
    Done(Option<i64>),
    Moved(Box<Redirect>),
}

fn understand(call: Call, answer: &[u8]) -> Result<Heard, String> {
    if let Call::Get { .. } = call {
        let answer = codec::decode(answer, ANSWER_LENGTH_MAX).map_err(|it| it.to_string())?;
        let ReadAnswer::FoundV3(found) = answer else { return Err(format!("{answer:?}")) };
        let v3::Found::Base(found) = *found else { return Err(format!("{found:?}")) };
        if let v2::Found::Base(Found::Item { item, .. }) = &found {
            return Ok(Heard::Done(item.as_ref().and_then(value_of)));
        }
        let v2::Found::Moved(redirect) = found else { return Err(format!("{found:?}")) };
        return Ok(Heard::Moved(redirect));
    }
    let answer = codec::decode(answer, ANSWER_LENGTH_MAX).map_err(|it| it.to_string())?;
    let CommandAnswer::AppliedV3(v3::Answer::Base(answer)) = answer else {
        return Err(format!("{answer:?}"));
    };
    if matches!(answer, v2::Answer::Base(_) | v2::Answer::Table(_)) {
        return Ok(Heard::Done(None));
    }
    let v2::Answer::Moved(redirect) = answer else { return Err(format!("{answer:?}")) };
    Ok(Heard::Moved(redirect))
}

/// All clients and their history.
pub(super) struct Clients {
    all: Vec<Client>,
    has_table: bool,
    operations_left: u32,
    /// The keys that are still to be read once the cluster has settled.
    final_reads: Vec<u64>,
    /// Counts invocations and returns.
    moment: u64,
    pub(super) history: Vec<Operation<CellAction>>,
}

impl Clients {
    pub(super) fn new(all: Vec<Client>, operations_left: u32) -> Self {
        let (final_reads, history) = Default::default();
        Self { all, has_table: false, operations_left, final_reads, moment: 0, history }
    }

    /// Whether every operation has been invoked.
    pub(super) fn have_finished(&self) -> bool {
        self.operations_left == 0
    }

    /// Whether every operation has returned.
    pub(super) fn are_idle(&self) -> bool {
        let are_done = self.all.iter().all(|client| client.current.is_none());
        self.have_finished() && self.final_reads.is_empty() && are_done
    }
}

impl World {
    /// Has the first client read every key.
    pub(super) fn read_every_key(&mut self) {
        self.clients.final_reads = (0..KEYS).collect();
        self.after((0, 0), Event::Client(0, self.clients.all[0].attempt));
    }

    fn next_call(&mut self, number: usize) -> Option<Call> {
        let clients = &mut self.clients;
        if !clients.has_table {
            return (number == 0).then_some(Call::CreateTable);
        }
        if clients.operations_left == 0 {
            return clients.final_reads.pop().map(|key| Call::Get { key });
        }
        clients.operations_left -= 1;
        // A few hot keys make operations overlap.
        let keys = if self.random.chance(300_000) { 3 } else { KEYS };
        let (key, value) = (self.random.below(keys), i64::from(clients.operations_left));
        Some(if self.random.chance(650_000) { Call::Put { key, value } } else { Call::Get { key } })
    }

    /// A client begins its next call, or repeats the open one at another node.
    pub(super) fn client_sends(&mut self, number: usize, attempt: u64) {
        if self.clients.all[number].attempt != attempt {
            return;
        }
        if self.clients.all[number].current.is_none() {
            let Some(call) = self.next_call(number) else {
                if !self.clients.has_table {
                    self.after((TIMEOUT, TIMEOUT), Event::Client(number, attempt));
                }
                return;
            };
            self.clients.moment += 1;
            let client = &mut self.clients.all[number];
            (client.current, client.sequence) =
                (Some((call, self.clients.moment)), client.sequence + 1);
        }
        let client = &mut self.clients.all[number];
        let Some((call, _)) = client.current else { return };
        client.attempt += 1;
        let (group, attempt) = (client.group(), client.attempt);
        let id = RequestId(CLIENT_BIT | attempt << 8 | client.number as u64);
        let request = call.request(id, v3::Session::new(number as u128, client.sequence));
        let at = client.leaders.remove(&group);
        let at = at.unwrap_or_else(|| self.random.index(self.nodes.len()));
        self.input((100, 300), at, Input::Mail(Mail::Client(Ask { group, id, request })));
        self.after((TIMEOUT, TIMEOUT), Event::Client(number, attempt));
    }

    pub(super) fn on_ask(&mut self, at: usize, ask: Ask) -> Result<(), Violation> {
        let Ask { group, id, request } = ask;
        let now = self.nodes[at].clocks(self.now);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        if process.host.replica(group).is_some_and(|replica| replica.group().is_leader()) {
            self.clients.all[usize::from(id.0.to_le_bytes()[0])].leaders.insert(group, at);
        }
        if process.host.request(now, group, request).map_err(storage_failed)? {
            return Ok(());
        }
        self.on_reply(id, Outcome::NotLeader { leader: None })
    }

    pub(super) fn on_reply(&mut self, id: RequestId, outcome: Outcome) -> Result<(), Violation> {
        let (number, attempt) = (usize::from(id.0.to_le_bytes()[0]), (id.0 & !CLIENT_BIT) >> 8);
        let client = self.clients.all.get_mut(number).filter(|_| id.0 & CLIENT_BIT != 0);
        let Some(client) = client.filter(|client| client.attempt == attempt) else { return Ok(()) };
        let Some((call, invoked)) = client.current else { return Ok(()) };
        client.attempt += 1;
        let next = Event::Client(number, client.attempt);
        let Outcome::Done(answer) = outcome else {
            // A write goes to the same group again, which knows whether it has applied it.
            self.count(if outcome == Outcome::Unknown { "unknown outcomes" } else { "retries" });
            self.after((MS, 30 * MS), next);
            return Ok(());
        };
        let wrong = |detail| Violation::new("ANSWER", format!("{call:?} is answered by {detail}"));
        match understand(call, answer.as_bytes()).map_err(wrong)? {
            Heard::Moved(redirect) => {
                let key = call.key().unwrap_or_default();
                let mut children = redirect.placement.children.iter();
                let owner = children.find(|child| child.descriptor.owns(token(key)));
                let detail = || format!("{call:?} has no owner: {:?}", redirect.placement);
                let owner = owner.ok_or_else(|| Violation::new("OWNER-2", detail()))?;
                client.owners.insert(key, owner.group);
                self.count("redirects");
                self.after((0, MS), next);
            }
            Heard::Done(seen) => {
                client.current = None;
                self.record(number, call, invoked, seen);
                self.after((0, 120 * MS), next);
            }
        }
        Ok(())
    }

    fn record(&mut self, number: usize, call: Call, invoked: u64, seen: Option<i64>) {
        let clients = &mut self.clients;
        let (key, call) = match call {
            Call::CreateTable => return clients.has_table = true,
            Call::Put { key, value } => (key, CellCall::Put { value: value.into() }),
            Call::Get { key } => (key, CellCall::Get { seen: seen.map(Into::into) }),
        };
        clients.moment += 1;
        clients.history.push(Operation {
            process: number as u64,
            action: CellAction { key: key.cast_signed().into(), call },
            invoked,
            returned: Some(clients.moment),
            index: clients.history.len(),
        });
        self.count("operations");
    }
}
