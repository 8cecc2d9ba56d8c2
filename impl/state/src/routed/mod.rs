//! Work that takes requests to several groups: transactions, their recovery, and feeding global indexes.
//!
//! These are futures without a runtime, a clock or randomness. They reach groups through [`Routing`], so the
//! server runs them on tokio and the simulator in virtual time. Any of them may be dropped at any point.
//!
//! | module | holds |
//! |---|---|
//! | `commit` | sending the steps of a coordinator |
//! | `write` | one attempt of a write transaction |
//! | `recovery` | finishing the transactions of dead coordinators |
//! | `read` | reading and validating the items of a read transaction |
//! | `feed` | delivering change records to global indexes |
//! | `join` | waiting for several futures |

mod commit;
mod feed;
mod join;
mod read;
mod recovery;
mod write;

pub use commit::Transaction;
pub use feed::{Leader, feed_indexes};
pub use read::read_in_two_rounds;
pub use recovery::{Watch, recover};
pub use write::Ended;

#[doc(hidden)]
pub use crate::compat::Router;

use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::{Get, IndexName, Refusal, TableId, TableName};
use ringleader_table::request::{Answer, Found, Operation, Read};

/// Why work has failed, if no group has refused it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// A group's answer does not fit the request.
    #[error("an answer does not fit its request")]
    NotUnderstood,
    /// The transaction may or may not take effect.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// The cached map of a table or an index was that of an earlier one with its name.
    #[error("no partition of {0} took the request")]
    StaleMap(String),
}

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
