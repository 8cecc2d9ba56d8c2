//! One API request: from its typed form to commands and reads, and from their results to bytes.

mod batch;
mod capacity;
mod changes;
pub(crate) mod cluster_settings;
pub(crate) mod encoding;
pub(crate) mod groups;
pub(crate) mod maintenance;
mod pages;
pub(crate) mod router;
mod size;
mod streams;
mod tables;
mod transactions;

pub(crate) use crate::clock::unix_ms;

use crate::admission::Admission;
use crate::config::ErrorWording;
use crate::control::Registry;
use crate::faults::Injected;
use crate::random::Random;
use crate::workers;
use encoding::not_understood;
use groups::Groups;
use ring::digest::{SHA256, digest};
use ringleader_api::answer::Written;
use ringleader_api::{Answer, ApiError, Call, ErrorKind, Place, Request, Wording, partiql};
use ringleader_item::{Consumed, Get, ItemCollection, ReturnCapacity, TableDetails, TableName};
use ringleader_node::{Cluster, Node};
use ringleader_state::{Agenda, NodeState};
use ringleader_table::{Answer as TableAnswer, Command, Found, Read, v2, v3};
use router::{Consistency, Key, Router, Target};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// What answers requests: the node's replicas, and what a request may need beside them.
pub(crate) struct Service {
    pub(crate) node: Node<NodeState>,
    /// When each local replica has background work.
    pub(crate) agenda: Agenda,
    pub(crate) router: Router,
    /// What the control plane has said about nodes and home groups.
    pub(crate) registry: Registry,
    /// `None` unless requests are throttled.
    pub(crate) admission: Option<Rc<Admission>>,
    /// The home groups.
    pub(crate) groups: Groups,
    /// The cluster id and the feature level.
    pub(crate) cluster: Cluster,
    /// Dynamo mode.
    pub(crate) kv: crate::kv::Kv,
    pub(crate) place: Place,
    pub(crate) random: Random,
    /// Where this node says that requests should go: host and port.
    pub(crate) endpoint: String,
    pub(crate) error_wording: ErrorWording,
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
            return Box::pin(self.describe_table(name)).await;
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
            Call::Streams(request) => self.answer_streams(*request).await,
            Call::Feature(request) => {
                if let Some((admission, request)) = self.admission.as_ref().zip(request.insights())
                {
                    return admission.insights(self, &request).await;
                }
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
    pub(crate) async fn execute(&self, request: Request) -> Result<Answer, ApiError> {
        match &self.admission {
            Some(admission) => Box::pin(admission.execute(self, request)).await,
            None => self.execute_admitted(request).await,
        }
    }

    /// [`Service::execute`] without admission control.
    pub(crate) async fn execute_admitted(&self, request: Request) -> Result<Answer, ApiError> {
        let of_resource = |error: ApiError| error.of_resource(&self.place);
        Ok(match request {
            Request::PutItem(put) => Answer::PutItem(self.write_item(Command::Put(put)).await?),
            Request::UpdateItem(update) => {
                Answer::UpdateItem(self.write_item(Command::Update(update)).await?)
            }
            Request::DeleteItem(delete) => {
                Answer::DeleteItem(self.write_item(Command::Delete(delete)).await?)
            }
            Request::GetItem(get) => self.get(get).await?,
            Request::Query(query) => {
                let (page, consumed) = Box::pin(self.query(query)).await?;
                Answer::Query { page, consumed }
            }
            Request::Scan(scan) => {
                let (page, consumed) = Box::pin(self.scan(scan)).await?;
                Answer::Scan { page, consumed }
            }
            Request::BatchGetItem(batch) => Box::pin(self.batch_get(batch)).await?,
            Request::BatchWriteItem(batch) => Box::pin(self.batch_write(batch)).await?,
            Request::TransactGetItems(gets) => Box::pin(self.transact_get(gets)).await?,
            Request::TransactWriteItems(write) => Box::pin(self.transact_write(write)).await?,
            Request::ListTables(list) => Box::pin(self.list_tables(list)).await?,
            Request::TagResource(tag) => {
                let (table, command) = (tag.table.clone(), Command::Tag(tag));
                Box::pin(self.change_schema(&table, command.into())).await.map_err(of_resource)?;
                Answer::TagResource
            }
            Request::UntagResource(untag) => {
                let (table, command) = (untag.table.clone(), Command::Untag(untag));
                Box::pin(self.change_schema(&table, command.into())).await.map_err(of_resource)?;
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
                let command = Command::UpdateTimeToLive(update.clone());
                let changing = Box::pin(self.change_schema(&update.table, command.into()));
                changing.await.map_err(ApiError::of_table)?;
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
        match &self.admission {
            Some(admission) => admission.read_at_once(get, || self.stored_here(get)),
            None => self.stored_here(get),
        }
    }

    fn stored_here(&self, get: &Get) -> Option<Stored> {
        let look = |state: &NodeState| state.tables().stored_item(get);
        let target = Target::new(&get.table, Key::Attributes(&get.key));
        let looked = self.router.read_here(&target, Consistency::of(get.consistent_read), look);
        let stored = looked?.ok()?.ok()?;
        self.router.count_hit();
        Some(Stored(stored))
    }

    async fn get(&self, get: Get) -> Result<Answer, ApiError> {
        let read = Read::Item(get).into();
        let v3::Read::Base(v2::Read::Base(Read::Item(get))) = &read else { unreachable!() };
        let target = Target::new(&get.table, Key::Attributes(&get.key));
        let found =
            self.router.read_at(&target, &read, Consistency::of(get.consistent_read)).await?;
        let v3::Found::Base(v2::Found::Base(Found::Item { item, consumed })) = found else {
            return Err(not_understood());
        };
        Ok(Answer::GetItem { item, consumed })
    }

    async fn write_item(&self, command: Command) -> Result<Written, ApiError> {
        written(self.router.write_item(command).await?)
    }
}

/// The answer to a write of one item.
pub(crate) fn written(answer: v3::Answer) -> Result<Written, ApiError> {
    let v3::Answer::Base(v2::Answer::Base(TableAnswer::Written(written))) = answer else {
        return Err(ApiError::outcome_unknown());
    };
    let ringleader_table::Written { attributes, consumed, collection } = written;
    Ok(Written { attributes, consumed, collection })
}

/// The answer to a batch or a transaction.
fn all_written(answer: v3::Answer) -> Result<AllWritten, ApiError> {
    let v3::Answer::Base(v2::Answer::Base(TableAnswer::AllWritten { consumed, collections })) =
        answer
    else {
        return Err(ApiError::outcome_unknown());
    };
    Ok((consumed, collections))
}

impl partiql::Backend for Service {
    async fn table(&self, name: &TableName, consistent: bool) -> Result<TableDetails, ApiError> {
        // A follower may not know yet of an index that the client has been told about.
        let consistency = if consistent { Consistency::Strong } else { Consistency::Fresh };
        self.table_from_any_group(name, consistency).await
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

fn fingerprint(bytes: &[u8]) -> u128 {
    let digest = digest(&SHA256, bytes);
    u128::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
}
