//! One API request: from its typed form to what the node is asked, and from that to bytes.

mod batch;
mod eventual;
pub(crate) mod groups;
pub(crate) mod maintenance;

use crate::config::ErrorWording;
use crate::faults::{Injected, wall_offset_ms};
use crate::random::Random;
use crate::service::groups::{Groups, Part};
use ring::digest::{SHA256, digest};
use ringleader_api::answer::Written;
use ringleader_api::{Answer, ApiError, ErrorKind, Place, Request};
use ringleader_item::{
    BillingMode, Consumed, Get, ItemCollection, ListTables, Query, Refusal, ReturnCapacity, Scan,
    TableChangeError, TableDefinition, TableDescription, TableId, TableName, TableReport,
    TransactGet, TransactPart, TransactWrite,
};
use ringleader_node::{Cluster, Outcome, RefusedBecause};
use ringleader_state::{CommandAnswer, ReadAnswer, TableState};
use ringleader_table::{Answer as TableAnswer, Command, Found, Read};
use ringleader_wire::codec;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// What answers requests: the node's replicas, and what a request may need beside them.
pub(crate) struct Service {
    pub(crate) groups: Groups,
    /// The cluster id and the feature level.
    pub(crate) cluster: Cluster,
    pub(crate) place: Place,
    pub(crate) random: Random,
    /// Where this node says that requests should go: host and port.
    pub(crate) endpoint: String,
    pub(crate) error_wording: ErrorWording,
    /// How long global indexes lag on purpose.
    pub(crate) index_lag: Duration,
    /// What it was told to do wrong, if anything.
    pub(crate) faults: Option<Arc<Injected>>,
}

/// What the tree holds for a key, if anything. Nobody has looked at the bytes.
pub(crate) struct Stored(pub(crate) Option<Vec<u8>>);

/// What a read must have seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Consistency {
    /// Every write that was acknowledged before it.
    Strong,
    /// Some prefix of the writes.
    Eventual,
}

impl Consistency {
    fn of(consistent_read: bool) -> Self {
        if consistent_read { Self::Strong } else { Self::Eventual }
    }
}

impl Service {
    /// The answer to a request that needs nobody else, if this is one: then [`Service::answer`], whose
    /// future is large, is not needed.
    pub(crate) fn answer_at_once(&self, request: &Request) -> Option<Vec<u8>> {
        let Request::GetItem(get) = request else { return None };
        self.whole_item(get)
    }

    /// Answers a request.
    pub(crate) async fn answer(&self, request: Request) -> Result<Vec<u8>, ApiError> {
        let of_resource = |error: ApiError| error.of_resource(&self.place);
        let answer = match request {
            Request::PutItem(put) => {
                let part = self.groups.of(&put.table);
                Answer::PutItem(write_item(part, &Command::Put(put)).await?)
            }
            Request::UpdateItem(update) => {
                let part = self.groups.of(&update.table);
                Answer::UpdateItem(write_item(part, &Command::Update(update)).await?)
            }
            Request::DeleteItem(delete) => {
                let part = self.groups.of(&delete.table);
                Answer::DeleteItem(write_item(part, &Command::Delete(delete)).await?)
            }
            Request::GetItem(get) => self.get(get).await?,
            Request::Query(query) => self.query(query).await?,
            Request::Scan(scan) => self.scan(scan).await?,
            Request::BatchGetItem(batch) => self.batch_get(batch).await?,
            Request::BatchWriteItem(batch) => self.batch_write(batch).await?,
            Request::TransactGetItems(gets) => self.transact_get(gets).await?,
            Request::TransactWriteItems(write) => {
                let part = self.groups.of_all(write.parts.iter().map(TransactPart::table))?;
                let (consumed, collections) = write_all(part, &transaction(write)?).await?;
                Answer::TransactWriteItems { collections, consumed }
            }
            Request::CreateTable(definition) => self.create_table(definition).await?,
            Request::DescribeTable(name) => {
                Answer::DescribeTable(self.table(name).await.map_err(ApiError::of_table)?)
            }
            Request::ListTables(list) => self.list_tables(list).await?,
            Request::UpdateTable(update) => {
                if update.keeps_mode {
                    let table =
                        self.table(update.table.clone()).await.map_err(ApiError::of_table)?;
                    if table.description.definition.billing == BillingMode::PayPerRequest {
                        return Err(Refusal::Change(TableChangeError::ThroughputOnDemand).into());
                    }
                }
                let part = self.groups.of(&update.table);
                Answer::UpdateTable(change(part, &Command::UpdateTable(update)).await?)
            }
            Request::DeleteTable(name) => {
                let part = self.groups.of(&name);
                Answer::DeleteTable(change(part, &Command::DeleteTable(name)).await?)
            }
            Request::TagResource(tag) => {
                let part = self.groups.of(&tag.table);
                write(part, &Command::Tag(tag)).await.map_err(of_resource)?;
                Answer::TagResource
            }
            Request::UntagResource(untag) => {
                let part = self.groups.of(&untag.table);
                write(part, &Command::Untag(untag)).await.map_err(of_resource)?;
                Answer::UntagResource
            }
            Request::ListTagsOfResource(name) => {
                let table = self.table(name).await.map_err(of_resource)?;
                Answer::ListTagsOfResource(table.description.definition.tags)
            }
            Request::DescribeTimeToLive(name) => {
                let table = self.table(name).await.map_err(ApiError::of_table)?;
                Answer::DescribeTimeToLive(table.description.expiry_attribute)
            }
            Request::UpdateTimeToLive(update) => {
                let part = self.groups.of(&update.table);
                let written = write(part, &Command::UpdateTimeToLive(update.clone())).await;
                written.map_err(ApiError::of_table)?;
                Answer::UpdateTimeToLive(update)
            }
            Request::DescribeLimits => Answer::DescribeLimits,
            Request::DescribeEndpoints => Answer::DescribeEndpoints(self.endpoint.clone()),
        };
        Ok(answer.encode(&self.place))
    }

    /// The answer to a read that wants a whole item and nothing else, printed from the bytes in which
    /// this node's replica stores it. None if that is not enough: then [`Service::get`] finds out why.
    fn whole_item(&self, get: &Get) -> Option<Vec<u8>> {
        ringleader_api::answer::encode_stored(self.stored(get)?.0.as_deref())
    }

    /// The stored form of the item that a read wants whole, if there is one. None if this node's replica
    /// cannot say so alone, or there is more to say.
    pub(crate) fn stored(&self, get: &Get) -> Option<Stored> {
        if get.projection.is_some() || get.capacity != ReturnCapacity::None {
            return None;
        }
        let look = |state: &TableState| state.tables().stored_item(get);
        let reader = &self.groups.of(&get.table).reader;
        let looked = match Consistency::of(get.consistent_read) {
            Consistency::Strong => reader.read(look),
            Consistency::Eventual => reader.read_eventual(look),
        };
        looked?.ok()?.ok().map(Stored)
    }

    pub(crate) async fn get(&self, get: Get) -> Result<Answer, ApiError> {
        let consistency = Consistency::of(get.consistent_read);
        let part = self.groups.of(&get.table);
        let found = read(part, &Read::Item(get), consistency).await?;
        let Found::Item { item, consumed } = found else { return Err(not_understood()) };
        Ok(Answer::GetItem { item, consumed })
    }

    async fn query(&self, query: Query) -> Result<Answer, ApiError> {
        let consistency = Consistency::of(query.consistent_read);
        let part = self.groups.of(&query.table);
        let found = read(part, &Read::Query(query), consistency).await?;
        let Found::Page { page, consumed } = found else { return Err(not_understood()) };
        Ok(Answer::Query { page, consumed })
    }

    async fn scan(&self, scan: Scan) -> Result<Answer, ApiError> {
        let consistency = Consistency::of(scan.consistent_read);
        let part = self.groups.of(&scan.table);
        let found = read(part, &Read::Scan(scan), consistency).await?;
        let Found::Page { page, consumed } = found else { return Err(not_understood()) };
        Ok(Answer::Scan { page, consumed })
    }

    async fn transact_get(&self, gets: TransactGet) -> Result<Answer, ApiError> {
        let part = self.groups.of_all(gets.gets.iter().map(|get| &get.table))?;
        let found = read(part, &Read::Moment(gets), Consistency::Strong).await?;
        let Found::Moment { items, consumed } = found else { return Err(not_understood()) };
        Ok(Answer::TransactGetItems { items, consumed })
    }

    async fn create_table(&self, definition: TableDefinition) -> Result<Answer, ApiError> {
        let id = TableId(u128::from_le_bytes(self.random.bytes()));
        let created_unix_ms = unix_ms();
        let table = TableDescription { definition, id, created_unix_ms, expiry_attribute: None };
        let part = self.groups.of(&table.definition.name);
        let answer = write(part, &Command::CreateTable(table)).await?;
        let TableAnswer::Created(table) = answer else { return Err(ApiError::outcome_unknown()) };
        Ok(Answer::CreateTable(TableReport::creating(table)))
    }

    async fn list_tables(&self, list: ListTables) -> Result<Answer, ApiError> {
        let limit = usize::from(list.limit);
        let (mut names, mut more) = (Vec::new(), false);
        for part in self.groups.all() {
            let found = read(part, &Read::Tables(list.clone()), Consistency::Strong).await?;
            let Found::Tables { names: some, last } = found else { return Err(not_understood()) };
            names.extend(some);
            more |= last.is_some();
        }
        names.sort_unstable();
        more |= names.len() > limit;
        names.truncate(limit);
        let resume = names.last().filter(|_| more).cloned();
        Ok(Answer::ListTables { names, last: resume })
    }

    async fn table(&self, name: TableName) -> Result<TableReport, ApiError> {
        let part = self.groups.of(&name);
        let found = read(part, &Read::Table(name), Consistency::Strong).await?;
        let Found::Table(report) = found else { return Err(not_understood()) };
        Ok(*report)
    }
}

async fn change(part: &Part, command: &Command) -> Result<TableReport, ApiError> {
    let answer = write(part, command).await.map_err(ApiError::of_table)?;
    let TableAnswer::Changed(report) = answer else { return Err(ApiError::outcome_unknown()) };
    Ok(*report)
}

async fn write_item(part: &Part, command: &Command) -> Result<Written, ApiError> {
    let answer = write(part, command).await?;
    let TableAnswer::Written(written) = answer else { return Err(ApiError::outcome_unknown()) };
    let ringleader_table::Written { attributes, consumed, collection } = written;
    Ok(Written { attributes, consumed, collection })
}

async fn write_all(part: &Part, command: &Command) -> Result<AllWritten, ApiError> {
    let answer = write(part, command).await?;
    let TableAnswer::AllWritten { consumed, collections } = answer else {
        return Err(ApiError::outcome_unknown());
    };
    Ok((consumed, collections))
}

/// Has a command applied, unless the table refuses it.
async fn write(part: &Part, command: &Command) -> Result<TableAnswer, ApiError> {
    applied(part.node.write(encoded(command)?).await)
}

/// Reads, unless the table refuses it.
async fn read(part: &Part, read: &Read, consistency: Consistency) -> Result<Found, ApiError> {
    let at_leader = async {
        match part.reader.read(|state| state.tables().read(read)) {
            Some(Ok(found)) => Ok(found),
            // What the replica cannot say, its task is asked: that knows who leads, and ends the
            // node if it is the tree that fails.
            None | Some(Err(_)) => found(part.node.read(encoded(read)?).await),
        }
    };
    if consistency == Consistency::Eventual {
        return eventual::read(async || read_here(part, read).await, at_leader).await;
    }
    let found = at_leader.await?;
    if let Found::Refused(refusal) = found { Err(refusal.into()) } else { Ok(found) }
}

async fn read_here(part: &Part, read: &Read) -> Result<Found, ApiError> {
    match part.reader.read_eventual(|state| state.tables().read(read)) {
        Some(Ok(found)) => Ok(found),
        None | Some(Err(_)) => found(part.node.read_eventual(encoded(read)?).await),
    }
}

/// What several writes cost and which item collections they wrote to.
type AllWritten = (Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>);

/// A transaction with its time and the fingerprint of what it asks. What it wants to be told is not
/// part of that.
fn transaction(write: TransactWrite) -> Result<Command, ApiError> {
    let mut asked = write.clone();
    asked.capacity = ReturnCapacity::None;
    let digest = digest(&SHA256, encoded(&asked)?.as_bytes());
    let (fingerprint, _) = digest.as_ref().split_first_chunk().expect("a digest has 32 bytes");
    let fingerprint = u128::from_be_bytes(*fingerprint);
    Ok(Command::Transact { write, fingerprint, now_unix_ms: unix_ms() })
}

/// The time, in milliseconds since 1970; a clock before that is taken for 1970.
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    ms.saturating_add_signed(wall_offset_ms())
}

/// What applying a command returned, unless the table refused it.
pub(crate) fn applied(outcome: Outcome) -> Result<TableAnswer, ApiError> {
    let answer = done(outcome)?;
    // The command was applied; that its answer cannot be read does not undo it.
    let answer = codec::decode(answer.as_bytes(), ANSWER_LENGTH_MAX)
        .map_err(|_| ApiError::outcome_unknown())?;
    match answer {
        CommandAnswer::Applied(TableAnswer::Refused(refusal)) => Err(refusal.into()),
        CommandAnswer::Applied(answer) => Ok(answer),
        CommandAnswer::NotUnderstood => Err(not_understood()),
        // The command was applied, and its answer is lost.
        CommandAnswer::TooLong | _ => Err(ApiError::outcome_unknown()),
    }
}

pub(crate) fn encoded<T: Serialize>(value: &T) -> Result<ringleader_wire::Command, ApiError> {
    codec::encode(value, COMMAND_LENGTH_MAX)
        .map(ringleader_wire::Command::from)
        .map_err(|error| ApiError::new(ErrorKind::Validation, error.to_string()))
}

fn found(outcome: Outcome) -> Result<Found, ApiError> {
    match codec::decode(done(outcome)?.as_bytes(), ANSWER_LENGTH_MAX) {
        Ok(ReadAnswer::Found(found)) => Ok(*found),
        Ok(ReadAnswer::TooLong) => {
            Err(ApiError::new(ErrorKind::Validation, "The answer would exceed the maximum size"))
        }
        Ok(_) | Err(_) => Err(not_understood()),
    }
}

fn done(outcome: Outcome) -> Result<ringleader_wire::Command, ApiError> {
    match outcome {
        Outcome::Done(answer) => Ok(answer),
        Outcome::Unknown => Err(ApiError::outcome_unknown()),
        Outcome::Refused(because) => Err(refused(because)),
    }
}

fn refused(because: RefusedBecause) -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, because.to_string())
}

pub(crate) fn not_understood() -> ApiError {
    let message = "the leader runs another version of this program";
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}
