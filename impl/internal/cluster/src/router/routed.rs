//! Implements the routing interface that transactions and index feeds use.

use super::encoding::not_understood;
use super::{Consistency, Key, Retries, Router, Target};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_group_state::routed::{self, Failure};
use ringleader_item::{Get, IndexName, TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_table::request::{Found, Operation, Read, TableAnswer};
use ringleader_table::two_phase;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For how long, and how often, the end of a transaction is sent again to an overloaded group.
const OVERLOAD_WAIT_MAX: Duration = Duration::from_secs(20);
const OVERLOAD_PAUSE: Duration = Duration::from_millis(10);

/// Returns whether an operation ends a transaction that has locked items.
fn releases_locks(operation: &Operation) -> bool {
    use two_phase::Operation::{CommitAt, Decide, Finish};
    matches!(operation, Operation::TwoPhase(Decide { .. } | CommitAt { .. } | Finish { .. }))
}

/// Repeats a write while its group is overloaded. It is too late to throttle a transaction that has
/// locked items: giving up would leave them locked, and leave its client without an outcome.
async fn outlasting_overload<T, F: Future<Output = Result<T, ApiError>>>(
    write: impl Fn() -> F,
) -> Result<T, ApiError> {
    let begun = Instant::now();
    loop {
        match write().await {
            Err(error) if error.is_overloaded() && begun.elapsed() < OVERLOAD_WAIT_MAX => {}
            ended => return ended,
        }
        sleep(OVERLOAD_PAUSE).await;
    }
}

impl routed::routing::Routing for Router {
    type Error = ApiError;
    type Retries = Retries;

    fn error(failure: Failure) -> ApiError {
        match failure {
            Failure::NotUnderstood => not_understood(),
            Failure::OutcomeUnknown => ApiError::outcome_unknown(),
            Failure::StaleMap(_) | _ => {
                ApiError::new(ErrorKind::ServiceUnavailable, failure.to_string())
            }
        }
    }

    fn is_table_missing(error: &ApiError) -> bool {
        error.kind() == ErrorKind::ResourceNotFound
    }

    fn home(&self, table: &TableName) -> GroupId {
        Router::home(self, table)
    }

    fn owner(&self, table: &TableName, index: Option<&IndexName>, token: Token) -> GroupId {
        self.group_of(&Target { table, index, key: Key::Token(token) })
    }

    fn cached_table(&self, table: &TableName) -> Option<TableId> {
        self.cached_schema(table).map(|schema| schema.description.id)
    }

    fn owner_of_get(&self, get: &Get) -> GroupId {
        self.group_of(&Target::new(&get.table, Key::Attributes(&get.key)))
    }

    fn index_ranges(&self, table: &TableName, index: &IndexName) -> Vec<KeyRange> {
        self.cached_ranges(table, Some(index))
    }

    async fn write(
        &self,
        group: GroupId,
        operation: Operation,
    ) -> Result<Option<TableAnswer>, ApiError> {
        if !releases_locks(&operation) {
            return self.write_in(group, operation).await;
        }
        Box::pin(outlasting_overload(|| self.write_in(group, operation.clone()))).await
    }

    async fn write_at(
        &self,
        (table, index, token): (&TableName, Option<&IndexName>, Token),
        operation: &Operation,
    ) -> Result<TableAnswer, ApiError> {
        let target = Target { table, index, key: Key::Token(token) };
        if !releases_locks(operation) {
            return Router::write_at(self, &target, operation).await;
        }
        Box::pin(outlasting_overload(|| Router::write_at(self, &target, operation))).await
    }

    async fn read(&self, group: GroupId, read: &Read) -> Result<Option<Found>, ApiError> {
        self.read_in(group, read, Consistency::Strong).await
    }

    async fn back_off(&self, retries: &mut Retries) -> Result<(), ApiError> {
        retries.redirected(self).await
    }

    async fn check_map(&self, table: &TableName) {
        self.revalidate(table).await;
    }
}
