//! The router of one task. It records each request and waits until the model supplies the reply.
//!
//! The router handles redirects, missing tables and locks as the server's router does. It adds no
//! sessions, because the model already evaluates each request at most once, which is what sessions
//! guarantee.

use crate::group::{Reply, Request};
use crate::schema::{self, HOME};
use ringleader_group_state::routed::Failure;
use ringleader_group_state::routed::routing::Routing;
use ringleader_item::{Get, IndexName, Refusal, Rejection, TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::Owners;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_table::partition::Placement;
use ringleader_table::request::{Found, Operation, Read, TableAnswer};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Error {
    Rejected(Rejection),
    Failed(Failure),
    /// The request has been redirected too often.
    Unavailable,
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::Rejected(refusal.into())
    }
}

type Sources = BTreeMap<Option<IndexName>, Owners>;

/// The cached owners of each table and its global indexes. Anything without an entry is routed to
/// the home group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Map(BTreeMap<TableName, (TableId, Sources)>);

impl Map {
    pub(crate) fn learn(&mut self, from: GroupId, table: &TableName, placement: &Placement) {
        let (id, index) = (placement.source.table, &placement.source.index);
        if let Some(root) = placement.children.first().filter(|_| from == HOME) {
            self.0.retain(|name, cached| name != table || cached.0 == id);
            let (_, sources) = self.0.entry(table.clone()).or_insert((id, Sources::new()));
            sources.entry(index.clone()).or_insert_with(|| Owners::new(root.group));
        }
        let cached = self.0.get_mut(table).filter(|cached| cached.0 == id);
        let Some(owners) = cached.and_then(|cached| cached.1.get_mut(index)) else { return };
        let children = placement.children.iter().map(|child| (child.descriptor, child.group));
        for (descriptor, group) in children.chain(placement.owned.map(|owned| (owned, from))) {
            owners.learn(descriptor, group);
        }
    }

    fn owners(&self, table: &TableName, index: Option<&IndexName>) -> Option<&Owners> {
        self.0.get(table)?.1.get(&index.cloned())
    }
}

pub(crate) struct Router {
    pub(crate) map: RefCell<Map>,
    /// Every request so far, in the order in which they were made.
    pub(crate) sent: RefCell<Vec<(GroupId, Request)>>,
    /// The replies that have come, by the positions of their requests.
    pub(crate) replies: RefCell<BTreeMap<usize, Arc<Reply>>>,
    retries_max: u8,
}

impl Router {
    pub(crate) fn new(map: Map, retries_max: u8) -> Self {
        let (sent, replies) = Default::default();
        Self { map: RefCell::new(map), sent, replies, retries_max }
    }

    pub(crate) async fn call(&self, group: GroupId, request: Request) -> Reply {
        let position = self.sent.borrow().len();
        self.sent.borrow_mut().push((group, request));
        let reply = || self.replies.borrow().get(&position).map(|reply| Reply::clone(reply));
        std::future::poll_fn(|_| reply().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Sends a command, with the same result as [`Routing::write`].
    pub(crate) async fn send(
        &self,
        group: GroupId,
        request: Request,
    ) -> Result<Option<TableAnswer>, Error> {
        match self.call(group, request).await {
            Reply::Answer(TableAnswer::Moved(redirect)) => {
                let table = &redirect.schema.description.definition.name;
                self.map.borrow_mut().learn(group, table, &redirect.placement);
                Ok(None)
            }
            Reply::Answer(TableAnswer::Rejected(rejection)) => self.rejected(group, rejection),
            Reply::Answer(answer) => Ok(Some(answer)),
            Reply::Found(_) | Reply::None => Err(Error::Failed(Failure::OutcomeUnknown)),
        }
    }

    /// A strong read at the owner of a token. It follows redirects.
    pub(crate) async fn read_at(
        &self,
        (table, token): (&TableName, Token),
        read: &Read,
    ) -> Result<Found, Error> {
        let mut retries = 0;
        loop {
            if let Some(found) = self.read(self.owner(table, None, token), read).await? {
                return Ok(found);
            }
            self.back_off(&mut retries).await?;
        }
    }

    /// Handles a rejection. If a partition does not have the table, the map is stale and is
    /// dropped. Any other rejection is an error.
    fn rejected<T>(&self, group: GroupId, rejection: Rejection) -> Result<Option<T>, Error> {
        if let Rejection::Refused(Refusal::TableNotFound(table)) = &rejection
            && group != HOME
        {
            self.map.borrow_mut().0.remove(table);
            return Ok(None);
        }
        Err(Error::Rejected(rejection))
    }
}

#[expect(clippy::unused_async_trait_impl, reason = "the work must wait for the first poll")]
impl Routing for Router {
    type Error = Error;
    type Retries = u8;

    fn error(failure: Failure) -> Error {
        Error::Failed(failure)
    }

    fn is_table_missing(error: &Error) -> bool {
        matches!(error, Error::Rejected(Rejection::Refused(Refusal::TableNotFound(_))))
    }

    fn home(&self, _: &TableName) -> GroupId {
        HOME
    }

    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId {
        self.map.borrow().owners(table, index).map_or(HOME, |owners| owners.at(token).1)
    }

    fn cached_table(&self, table: &TableName) -> Option<TableId> {
        self.map.borrow().0.get(table).map(|cached| cached.0)
    }

    fn owner_of_get(&self, get: &Get) -> GroupId {
        self.owner(&get.table, None, schema::token(&get.key))
    }

    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange> {
        let ranges = |owners: &Owners| owners.ranges().map(|(range, _)| range).collect();
        self.map.borrow().owners(table, Some(index)).map_or(vec![KeyRange::EVERYTHING], ranges)
    }

    async fn write(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Option<TableAnswer>, Error> {
        self.send(group, schema::command(operation)).await
    }

    async fn write_at(
        &self,
        (table, index, token): (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> Result<TableAnswer, Error> {
        let mut retries = 0;
        loop {
            let group = self.owner(table, index, token);
            if let Some(answer) = self.write(group, operation.clone()).await? {
                return Ok(answer);
            }
            self.back_off(&mut retries).await?;
        }
    }

    async fn read(&self, group: GroupId, read: &Read) -> Result<Option<Found>, Error> {
        let mut read = read.clone();
        let found = loop {
            let Reply::Found(found) = self.call(group, Request::Read(read.clone())).await else {
                return Err(Error::Failed(Failure::OutcomeUnknown));
            };
            match read.again(&found) {
                Some(again) => read = *again,
                None => break found,
            }
        };
        if let Found::Moved(redirect) = found {
            let table = &redirect.schema.description.definition.name;
            self.map.borrow_mut().learn(group, table, &redirect.placement);
            Ok(None)
        } else if let Found::Rejected(rejection) = found {
            self.rejected(group, rejection)
        } else {
            Ok(Some(found))
        }
    }

    async fn back_off(&self, retries: &mut u8) -> Result<(), Error> {
        *retries += 1;
        if *retries > self.retries_max { Err(Error::Unavailable) } else { Ok(()) }
    }

    async fn check_map(&self, table: &TableName) {
        self.map.borrow_mut().0.remove(table);
    }
}
