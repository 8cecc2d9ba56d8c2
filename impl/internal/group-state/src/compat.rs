//! Superseded interfaces, which programs written against earlier releases use. The server uses none of them.

use crate::codec::{VERSION_3_TAG, encode};
use crate::routed::{Failure, routing::Routing};
use crate::{TableState, WorkSchedule};
use ringleader_item::{Get, IndexName, Refusal, TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_storage::engine::Engine;
use ringleader_table::request::{Answer, Found, Operation, Read};
use ringleader_table::wire::v3;
use ringleader_wire::Command;
use ringleader_wire::codec::EncodeError;

/// The log entry of a version 3 command.
#[doc(hidden)]
pub fn encode_v3(command: &v3::Command) -> Result<Command, EncodeError> {
    encode(&(VERSION_3_TAG, command))
}

/// The query of a version 3 read.
#[doc(hidden)]
pub fn encode_v3_read(read: &v3::Read) -> Result<Command, EncodeError> {
    encode(&(VERSION_3_TAG, read))
}

impl<E: Engine> TableState<E> {
    /// The former name of [`TableState::with_schedule`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_agenda(self, group: GroupId, schedule: WorkSchedule) -> Self {
        self.with_schedule(group, schedule)
    }
}

/// [`Routing`] with the types of version 3.
#[doc(hidden)]
pub trait Router {
    type Error: From<Refusal>;
    type Retries: Default;
    fn error(failure: Failure) -> Self::Error;
    fn is_table_missing(error: &Self::Error) -> bool;
    fn home(&self, table: &TableName) -> GroupId;
    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId;
    fn cached_table(&self, _table: &TableName) -> Option<TableId> {
        None
    }
    fn owner_of_get(&self, get: &Get) -> GroupId;
    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange>;
    fn write(
        &self,
        group: GroupId,
        operation: v3::Operation,
    ) -> impl Future<Output = Result<Option<v3::Answer>, Self::Error>>;
    fn write_at(
        &self,
        target: (&TableName, Option<&IndexName>, Token),
        operation: &v3::Operation,
    ) -> impl Future<Output = Result<v3::Answer, Self::Error>>;
    fn read(
        &self,
        group: GroupId,
        read: &v3::Read,
    ) -> impl Future<Output = Result<Option<v3::Found>, Self::Error>>;
    fn back_off(
        &self,
        retries: &mut Self::Retries,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    fn check_map(&self, table: &TableName) -> impl Future<Output = ()>;
}

#[doc(hidden)]
impl<R: Router> Routing for R {
    type Error = <R as Router>::Error;
    type Retries = <R as Router>::Retries;

    fn error(failure: Failure) -> Self::Error {
        <R as Router>::error(failure)
    }

    fn is_table_missing(error: &Self::Error) -> bool {
        <R as Router>::is_table_missing(error)
    }

    fn home(&self, table: &TableName) -> GroupId {
        Router::home(self, table)
    }

    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId {
        Router::owner(self, table, index, token)
    }

    fn cached_table(&self, table: &TableName) -> Option<TableId> {
        Router::cached_table(self, table)
    }

    fn owner_of_get(&self, get: &Get) -> GroupId {
        Router::owner_of_get(self, get)
    }

    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange> {
        Router::index_ranges(self, table, index)
    }

    async fn write(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Option<Answer>, Self::Error> {
        Ok(Router::write(self, group, operation.into()).await?.map(Into::into))
    }

    async fn write_at(
        &self,
        target: (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> Result<Answer, Self::Error> {
        Ok(Router::write_at(self, target, &operation.clone().into()).await?.into())
    }

    async fn read(&self, group: GroupId, read: &Read) -> Result<Option<Found>, Self::Error> {
        Ok(Router::read(self, group, &read.clone().into()).await?.map(Into::into))
    }

    fn back_off(
        &self,
        retries: &mut Self::Retries,
    ) -> impl Future<Output = Result<(), Self::Error>> {
        Router::back_off(self, retries)
    }

    fn check_map(&self, table: &TableName) -> impl Future<Output = ()> {
        Router::check_map(self, table)
    }
}
