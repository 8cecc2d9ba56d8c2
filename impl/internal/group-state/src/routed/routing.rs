//! The interface that the work in [`super`] needs from a router.
//!
//! The parent module does not re-export the trait, because a glob import would then make the
//! methods of the released `Router` trait ambiguous.

use super::Failure;
use ringleader_item::{Get, IndexName, Refusal, TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_table::request::{Found, Operation, Read, TableAnswer};

/// A router, which caches the map of partitions and sends requests to their groups.
pub trait Routing {
    /// Why a request has failed.
    type Error: From<Refusal>;
    /// The redirects that one request has followed.
    type Retries: Default;

    /// Converts a failure to the router's error type.
    fn error(failure: Failure) -> Self::Error;

    /// Whether an error stands for [`Refusal::TableNotFound`].
    fn is_table_missing(error: &Self::Error) -> bool;

    /// The group that keeps a table's definition.
    fn home(&self, table: &TableName) -> GroupId;

    /// The cached owner of a token of a table or of its global index.
    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId;

    /// Returns the id of the table whose partitions are cached under this name. That may be an
    /// earlier or a later table than the one that the caller means. A router whose tables are never
    /// deleted may return `None`.
    fn cached_table(&self, _table: &TableName) -> Option<TableId> {
        None
    }

    /// The cached owner of the item that a read names.
    fn owner_of_get(&self, get: &Get) -> GroupId;

    /// The cached ranges of a global index.
    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange>;

    /// Sends an operation to a group, which evaluates it at most once. Returns `None` if it had no
    /// effect because the map was stale. A rejection is returned as an error.
    fn write(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> impl Future<Output = Result<Option<TableAnswer>, Self::Error>>;

    /// Sends an operation to the group that owns a token of a table or of its global index, and
    /// follows redirects. The operation is evaluated at most once.
    fn write_at(
        &self,
        target: (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> impl Future<Output = Result<TableAnswer, Self::Error>>;

    /// Performs a strong read, which waits for locks. A stale map and a rejection are reported as
    /// by [`Routing::write`].
    fn read(
        &self,
        group: GroupId,
        read: &Read,
    ) -> impl Future<Output = Result<Option<Found>, Self::Error>>;

    /// Waits before the attempt that follows a redirect. An error ends the request.
    fn back_off(
        &self,
        retries: &mut Self::Retries,
    ) -> impl Future<Output = Result<(), Self::Error>>;

    /// Drops the cached map of a table if it no longer matches the table's partitions.
    fn check_map(&self, table: &TableName) -> impl Future<Output = ()>;
}
