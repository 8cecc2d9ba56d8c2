//! Executes one API request: turns its typed form into commands and reads, and their results into
//! an answer.
//!
//! A request that reaches this layer has already passed admission control.

mod backlog;
mod batch;
mod changes;
pub mod comparison;
pub mod maintenance;
pub mod notices;
mod pages;
pub mod retimestamping;
mod streams;
mod tables;
mod transactions;

pub use batch::add_up;

use crate::control::Registry;
use crate::router::encoding::not_understood;
use crate::router::{Consistency, Key, Router, Target};
use pages::freeing;
use ring::digest::{SHA256, digest};
use ringleader_api::answer::Written;
use ringleader_api::{ApiAnswer, ApiError, Place, Request, Wording};
use ringleader_config::ErrorWording;
use ringleader_group_state::NodeState;
use ringleader_item::{Consumed, Get, ItemCollection, TableName};
use ringleader_item::{ReadError, Refusal};
use ringleader_node::{Handle, Node};
use ringleader_replica::Status;
use ringleader_system::Random;
use ringleader_system::faults::Injected;
use ringleader_table::request::{self, Found, Operation, Read};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The layer that executes requests. It holds the router and everything else that a request may
/// need.
pub struct Service {
    pub node: Node<NodeState>,
    pub router: Router,
    /// The cache of the control plane's records of nodes and home groups.
    pub registry: Registry,
    /// The home groups, by number. There is at least one.
    pub homes: Vec<Handle>,
    pub notices: notices::Notices,
    pub place: Place,
    pub random: Random,
    /// The host and port that this node returns from `DescribeEndpoints`.
    pub endpoint: String,
    pub error_wording: ErrorWording,
    /// The injected faults, if any.
    pub faults: Option<Arc<Injected>>,
}

/// An item in its stored form, not yet decoded, or `None` if the key has no item.
pub struct Stored(pub Option<Vec<u8>>);

/// The capacity that several writes have consumed, and the item collections that they wrote to.
type AllWritten = (Vec<Consumed>, BTreeMap<TableName, Vec<ItemCollection>>);

impl Service {
    pub fn wording(&self) -> Wording {
        match self.error_wording {
            ErrorWording::Latest => Wording::Latest,
            ErrorWording::May2026 => Wording::May2026,
        }
    }

    /// Returns the status of this node's replica of each home group.
    pub fn home_statuses(&self) -> Vec<Status> {
        self.homes.iter().map(Handle::status).collect()
    }

    /// Executes a request whose answer is not a table description.
    pub async fn execute(&self, request: Request) -> Result<ApiAnswer, ApiError> {
        self.execute_through(&self.router, request).await
    }

    /// Executes a request like `execute`, but reads items through `router`, which may carry a
    /// session tracker.
    pub async fn execute_through(
        &self,
        router: &Router,
        request: Request,
    ) -> Result<ApiAnswer, ApiError> {
        if ringleader_system::loses(ringleader_system::Hint::Map) {
            self.router.forget_all();
        }
        let of_resource = |error: ApiError| error.of_resource(&self.place);
        Ok(match request {
            Request::PutItem(put) => {
                ApiAnswer::PutItem(self.write_item(Operation::Put(put)).await?)
            }
            Request::UpdateItem(update) => {
                ApiAnswer::UpdateItem(self.write_item(Operation::Update(update)).await?)
            }
            Request::DeleteItem(delete) => {
                ApiAnswer::DeleteItem(self.write_item(Operation::Delete(delete)).await?)
            }
            Request::GetItem(get) => get_item(router, get).await?,
            Request::Query(query) => {
                let is_past_end = query.start.as_ref().is_some_and(|it| query.ends_at(it));
                let filter = query.filter.clone();
                let (page, consumed) = Box::pin(freeing(filter, self.query(router, query))).await?;
                if is_past_end {
                    return Err(Refusal::Read(ReadError::StartOutside).into());
                }
                ApiAnswer::Query { page, consumed }
            }
            Request::Scan(scan) => {
                let filter = scan.filter.clone();
                let (page, consumed) = Box::pin(freeing(filter, pages::scan(router, scan))).await?;
                ApiAnswer::Scan { page, consumed }
            }
            Request::BatchGetItem(batch) => Box::pin(self.batch_get(router, batch)).await?,
            Request::BatchWriteItem(batch) => Box::pin(self.write_batch(batch)).await?,
            Request::TransactGetItems(gets) => Box::pin(self.transact_get(gets)).await?,
            Request::TransactWriteItems(write) => Box::pin(self.transact_write(write)).await?,
            Request::ListTables(list) => Box::pin(self.list_tables(list)).await?,
            Request::TagResource(tag) => {
                let (table, command) = (tag.table.clone(), Operation::Tag(tag));
                Box::pin(self.change_schema(&table, command)).await.map_err(of_resource)?;
                ApiAnswer::TagResource
            }
            Request::UntagResource(untag) => {
                let (table, command) = (untag.table.clone(), Operation::Untag(untag));
                Box::pin(self.change_schema(&table, command)).await.map_err(of_resource)?;
                ApiAnswer::UntagResource
            }
            Request::ListTagsOfResource(name) => {
                let table = self.table(&name, Consistency::Strong).await.map_err(of_resource)?;
                ApiAnswer::ListTagsOfResource(table.report.description.definition.tags)
            }
            Request::DescribeTimeToLive(name) => {
                let table =
                    self.table(&name, Consistency::Strong).await.map_err(ApiError::of_table)?;
                ApiAnswer::DescribeTimeToLive(table.report.description.expiry_attribute)
            }
            Request::UpdateTimeToLive(update) => {
                let command = Operation::UpdateTimeToLive(update.clone());
                let changing = Box::pin(self.change_schema(&update.table, command));
                changing.await.map_err(ApiError::of_table)?;
                ApiAnswer::UpdateTimeToLive(update)
            }
            Request::DescribeLimits => ApiAnswer::DescribeLimits,
            Request::DescribeEndpoints => ApiAnswer::DescribeEndpoints(self.endpoint.clone()),
            // These operations never get here. The front end answers them.
            Request::DescribeTable(_) | Request::DeleteTable(_) => {
                return Err(ApiError::not_supported(request.operation()));
            }
        })
    }

    /// Returns an item in its stored form, or `None` if this node's replica cannot answer on its
    /// own.
    pub fn stored(&self, get: &Get) -> Option<Stored> {
        let look = |state: &NodeState| state.tables().stored_item(get);
        let target = Target::new(&get.table, Key::Attributes(&get.key));
        let looked = self.router.read_here(&target, Consistency::of(get.consistent_read), look);
        let stored = looked?.ok()?.ok()?;
        self.router.count_hit();
        Some(Stored(stored))
    }

    async fn write_item(&self, operation: Operation) -> Result<Written, ApiError> {
        written(self.router.write_item(operation).await?)
    }
}

async fn get_item(router: &Router, get: Get) -> Result<ApiAnswer, ApiError> {
    let read = Read::Item(get);
    let Read::Item(get) = &read else { unreachable!() };
    let target = Target::new(&get.table, Key::Attributes(&get.key));
    let found = router.read_at(&target, &read, Consistency::of(get.consistent_read)).await?;
    let Found::Item { item, consumed } = found else {
        return Err(not_understood());
    };
    Ok(ApiAnswer::GetItem { item, consumed })
}

/// Converts a group's answer to a single-item write to the API's form.
pub fn written(answer: request::TableAnswer) -> Result<Written, ApiError> {
    let request::TableAnswer::Written(written) = answer else {
        return Err(ApiError::outcome_unknown());
    };
    let request::Written { attributes, consumed, collection } = written;
    Ok(Written { attributes, consumed, collection })
}

/// Extracts the result from a group's answer to a batch or a transaction.
fn all_written(answer: request::TableAnswer) -> Result<AllWritten, ApiError> {
    let request::TableAnswer::AllWritten { consumed, collections } = answer else {
        return Err(ApiError::outcome_unknown());
    };
    Ok((consumed, collections))
}

fn fingerprint(bytes: &[u8]) -> u128 {
    let digest = digest(&SHA256, bytes);
    u128::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
}
