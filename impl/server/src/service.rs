//! One API request: from its typed form to commands and reads, and from their results to bytes.

mod batch;
pub(crate) mod encoding;
mod eventual;
pub(crate) mod groups;
pub(crate) mod maintenance;
mod replica;
mod size;
mod tables;

use crate::config::ErrorWording;
use crate::faults::{Injected, wall_offset_ms};
use crate::random::Random;
use crate::workers;
use encoding::{Encoder, not_understood};
use groups::{Groups, Part};
use replica::Consistency;
use ring::digest::{SHA256, digest};
use ringleader_api::answer::{Written, encode_table};
use ringleader_api::{Answer, ApiError, Call, ErrorKind, Place, Request, Wording, partiql};
use ringleader_item::{
    Consumed, Get, ItemCollection, Page, ReturnCapacity, TableDetails, TableName, TransactPart,
    TransactWrite,
};
use ringleader_node::{Cluster, Node};
use ringleader_state::{Agenda, NodeState};
use ringleader_table::{Answer as TableAnswer, Command, Found, Read};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// What answers requests: the node's replicas, and what a request may need beside them.
pub(crate) struct Service {
    pub(crate) node: Node<NodeState>,
    /// When each local replica has background work.
    #[expect(dead_code, reason = "the maintenance task still polls")]
    pub(crate) agenda: Agenda,
    /// The home groups.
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

/// What several writes cost and which item collections they wrote to.
type AllWritten = (Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>);

impl Service {
    pub(crate) fn wording(&self) -> Wording {
        match self.error_wording {
            ErrorWording::Latest => Wording::Latest,
            ErrorWording::May2026 => Wording::May2026,
        }
    }

    pub(crate) fn encoder(&self) -> Encoder {
        Encoder::new(&self.cluster, self.index_lag)
    }

    /// The answer to a request that needs nobody else, if this is one: then [`Service::answer`], whose
    /// future is large, is not needed.
    pub(crate) fn answer_at_once(&self, call: &Call) -> Option<Vec<u8>> {
        let Call::Request(Request::GetItem(get)) = call else { return None };
        self.whole_item(get)
    }

    /// Answers a request. `invocation` is the id that an SDK sends with every attempt of one call.
    pub(crate) async fn answer(
        &self,
        call: Call,
        invocation: Option<&str>,
    ) -> Result<Vec<u8>, ApiError> {
        let Call::Request(request) = call else {
            // On the heap, so that the future of a request on items stays small.
            return Box::pin(self.answer_other(call, invocation)).await;
        };
        if let Request::DescribeTable(name) = &request {
            let table = self.table(name, Consistency::Strong).await.map_err(ApiError::of_table)?;
            return Ok(encode_table(&table, &self.place, unix_ms()));
        }
        if let Request::DeleteTable(name) = &request {
            return Box::pin(self.delete_table(name)).await;
        }
        let answer = self.execute(request).await?;
        // Only the descriptions of tables, which are encoded above, name the region.
        let place = Place { region: String::new(), account: String::new() };
        Ok(workers::run(size::of_answer(&answer), move || answer.encode(&place)).await)
    }

    /// Answers a call that is more than a [`Request`].
    async fn answer_other(
        &self,
        call: Call,
        invocation: Option<&str>,
    ) -> Result<Vec<u8>, ApiError> {
        match call {
            Call::CreateTable(table) => self.create_table(*table, invocation).await,
            Call::UpdateTable(change) => self.update_table(*change).await,
            Call::LegacyUpdate(update) => {
                let answer = self.answer(Request::UpdateItem(update).into(), invocation).await;
                answer.map_err(ApiError::of_legacy_update)
            }
            Call::Statements(statements) => statements.execute(self).await,
            Call::Feature(request) => {
                let table = match request.table() {
                    Some(name) => self.table(name, Consistency::Strong).await.map(Some),
                    None => Ok(None),
                };
                let table = table.map(|table| table.map(|table| table.report.description));
                request.answer(table.as_ref().map(Option::as_ref).map_err(Clone::clone))
            }
            Call::InAccount { account, call } if account == self.place.account => {
                self.answer(*call, invocation).await
            }
            Call::InAccount { account, .. } => {
                let ours = &self.place.account;
                let message = format!(
                    "Access is denied: the resource is in account {account}, not in {ours}"
                );
                Err(ApiError::new(ErrorKind::AccessDenied, message))
            }
            Call::Invalid { operation, table, error } => {
                let found = self.table(&table, Consistency::Strong).await;
                found
                    .map_err(|it| if operation == "Query" { it } else { it.of_table() })
                    .and(Err(error))
            }
            Call::Request(_) | _ => Err(ApiError::not_supported(call.operation())),
        }
    }

    /// Executes a request whose answer is no description of a table.
    async fn execute(&self, request: Request) -> Result<Answer, ApiError> {
        let of_resource = |error: ApiError| error.of_resource(&self.place);
        Ok(match request {
            Request::PutItem(put) => Answer::PutItem(
                self.write_item(self.groups.of(&put.table), Command::Put(put)).await?,
            ),
            Request::UpdateItem(update) => {
                let part = self.groups.of(&update.table);
                Answer::UpdateItem(self.write_item(part, Command::Update(update)).await?)
            }
            Request::DeleteItem(delete) => {
                let part = self.groups.of(&delete.table);
                Answer::DeleteItem(self.write_item(part, Command::Delete(delete)).await?)
            }
            Request::GetItem(get) => self.get(get).await?,
            Request::Query(query) => {
                let (part, of_index) = (self.groups.of(&query.table), query.index.is_some());
                let consistency = Consistency::of(query.consistent_read);
                let (page, consumed) =
                    self.page(part, Read::Query(query), consistency, of_index).await?;
                Answer::Query { page, consumed }
            }
            Request::Scan(scan) => {
                let (part, of_index) = (self.groups.of(&scan.table), scan.index.is_some());
                let consistency = Consistency::of(scan.consistent_read);
                let (page, consumed) =
                    self.page(part, Read::Scan(scan), consistency, of_index).await?;
                Answer::Scan { page, consumed }
            }
            Request::BatchGetItem(batch) => Box::pin(self.batch_get(batch)).await?,
            Request::BatchWriteItem(batch) => Box::pin(self.batch_write(batch)).await?,
            Request::TransactGetItems(gets) => {
                let part = self.groups.of_all(gets.gets.iter().map(|get| &get.table))?;
                let found = self.read(part, Read::Moment(gets), Consistency::Strong).await?;
                let Found::Moment { items, consumed } = found else { return Err(not_understood()) };
                Answer::TransactGetItems { items, consumed }
            }
            Request::TransactWriteItems(write) => {
                let part = self.groups.of_all(write.parts.iter().map(TransactPart::table))?;
                let command =
                    workers::run(size::of_transaction(&write), || transaction(write)).await?;
                let (consumed, collections) = self.write_all(part, command).await?;
                Answer::TransactWriteItems { collections, consumed }
            }
            Request::ListTables(list) => self.list_tables(list).await?,
            Request::TagResource(tag) => {
                self.write(self.groups.of(&tag.table), Command::Tag(tag))
                    .await
                    .map_err(of_resource)?;
                Answer::TagResource
            }
            Request::UntagResource(untag) => {
                let part = self.groups.of(&untag.table);
                self.write(part, Command::Untag(untag)).await.map_err(of_resource)?;
                Answer::UntagResource
            }
            Request::ListTagsOfResource(name) => {
                let table = self.table(&name, Consistency::Strong).await.map_err(of_resource)?;
                Answer::ListTagsOfResource(table.report.description.definition.tags)
            }
            Request::DescribeTimeToLive(name) => {
                let table =
                    self.table(&name, Consistency::Strong).await.map_err(ApiError::of_table)?;
                Answer::DescribeTimeToLive(table.report.description.expiry_attribute)
            }
            Request::UpdateTimeToLive(update) => {
                let (part, command) =
                    (self.groups.of(&update.table), Command::UpdateTimeToLive(update.clone()));
                self.write(part, command).await.map_err(ApiError::of_table)?;
                Answer::UpdateTimeToLive(update)
            }
            Request::DescribeLimits => Answer::DescribeLimits,
            Request::DescribeEndpoints => Answer::DescribeEndpoints(self.endpoint.clone()),
            // These come as calls of their own, or are answered by `answer`.
            Request::CreateTable(_)
            | Request::UpdateTable(_)
            | Request::DescribeTable(_)
            | Request::DeleteTable(_) => return Err(ApiError::not_supported(request.operation())),
        })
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
        let look = |state: &NodeState| state.tables().stored_item(get);
        let reader = &self.groups.of(&get.table).reader;
        let looked = match Consistency::of(get.consistent_read) {
            Consistency::Strong => reader.read(look),
            Consistency::Eventual => reader.read_eventual(look),
        };
        looked?.ok()?.ok().map(Stored)
    }

    pub(crate) async fn get(&self, get: Get) -> Result<Answer, ApiError> {
        let (part, consistency) =
            (self.groups.of(&get.table), Consistency::of(get.consistent_read));
        let found = self.read(part, Read::Item(get), consistency).await?;
        let Found::Item { item, consumed } = found else { return Err(not_understood()) };
        Ok(Answer::GetItem { item, consumed })
    }

    async fn page(
        &self,
        part: &Part,
        read: Read,
        consistency: Consistency,
        of_index: bool,
    ) -> Result<(Page, Option<Consumed>), ApiError> {
        if of_index && consistency == Consistency::Eventual {
            self.catch_up(part).await;
        }
        let found = self.read(part, read, consistency).await?;
        let Found::Page { page, consumed } = found else { return Err(not_understood()) };
        Ok((page, consumed))
    }

    async fn write_item(&self, part: &Part, command: Command) -> Result<Written, ApiError> {
        let answer = self.write(part, command).await?;
        let TableAnswer::Written(written) = answer else { return Err(ApiError::outcome_unknown()) };
        let ringleader_table::Written { attributes, consumed, collection } = written;
        Ok(Written { attributes, consumed, collection })
    }

    async fn write_all(&self, part: &Part, command: Command) -> Result<AllWritten, ApiError> {
        let answer = self.write(part, command).await?;
        let TableAnswer::AllWritten { consumed, collections } = answer else {
            return Err(ApiError::outcome_unknown());
        };
        Ok((consumed, collections))
    }
}

impl partiql::Backend for Service {
    async fn table(&self, name: &TableName, consistent: bool) -> Result<TableDetails, ApiError> {
        if consistent {
            return Service::table(self, name, Consistency::Strong).await;
        }
        // A follower may not know yet of an index that the client has been told about.
        self.catch_up(self.groups.of(name)).await;
        Service::table(self, name, Consistency::Eventual).await
    }

    async fn execute(&self, request: Request) -> Result<Answer, ApiError> {
        // One request may run dozens of reads, which must not keep the thread together.
        tokio::task::yield_now().await;
        Service::execute(self, request).await
    }

    async fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        workers::run(bytes, work).await
    }
}

/// A transaction with its time and the fingerprint of what it asks. What it wants returned is not part of
/// that. Stored tokens hold fingerprints, so their computation never changes.
fn transaction(mut write: TransactWrite) -> Result<Command, ApiError> {
    let capacity = std::mem::replace(&mut write.capacity, ReturnCapacity::None);
    let fingerprint = fingerprint(&encoding::bytes(&write)?);
    write.capacity = capacity;
    Ok(Command::Transact { write, fingerprint, now_unix_ms: unix_ms() })
}

fn fingerprint(bytes: &[u8]) -> u128 {
    let digest = digest(&SHA256, bytes);
    u128::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
}

/// The time, in milliseconds since 1970; a clock before that is taken for 1970.
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    ms.saturating_add_signed(wall_offset_ms())
}
