//! What the work of [`super`] needs from a router.
//!
//! The parent does not export the trait: a glob import would make the methods of the released `Router` ambiguous.

use super::Failure;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{Get, IndexName, Refusal, TableId, TableName};
use ringleader_table::request::{Answer, Found, Operation, Read};

/// A router: a cached map of partitions, and the way to their groups.
pub trait Routing {
    /// Why a request has failed.
    type Error: From<Refusal>;
    /// The redirects that one request has followed.
    type Retries: Default;

    /// The error for a failure.
    fn error(failure: Failure) -> Self::Error;

    /// Whether an error stands for [`Refusal::TableNotFound`].
    fn is_table_missing(error: &Self::Error) -> bool;

    /// The group that keeps a table's definition.
    fn home(&self, table: &TableName) -> GroupId;

    /// The cached owner of a token of a table or of its global index.
    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId;

    /// The table whose partitions the cached owners of a name are. It may be an earlier or a later one than the
    /// caller means. A router whose tables are never deleted need not say.
    fn cached_table(&self, _table: &TableName) -> Option<TableId> {
        None
    }

    /// The cached owner of the item that a read names.
    fn owner_of_get(&self, get: &Get) -> GroupId;

    /// The cached ranges of a global index.
    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange>;

    /// Has a group evaluate an operation at most once. `None` if it had no effect because the map was stale.
    /// A rejection is an error.
    fn write(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> impl Future<Output = Result<Option<Answer>, Self::Error>>;

    /// The same in the group that owns a token of a table or of its global index. It follows redirects.
    fn write_at(
        &self,
        target: (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> impl Future<Output = Result<Answer, Self::Error>>;

    /// A strong read, which waits for locks. Returns as [`Routing::write`].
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

    /// Forgets the map of a table if its partitions are not the cached ones any more.
    fn check_map(&self, table: &TableName) -> impl Future<Output = ()>;
}
