//! Reads the pages of queries and scans. A query reads from one partition. A page of a scan
//! continues through the partitions in token order, until it reaches the same limits as a page of
//! an unsplit table.

use super::Service;
use crate::router::encoding::not_understood;
use crate::router::{Consistency, Key, Retries, Router, Target, size};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::{
    Condition, Consumed, KeyAttribute, KeyTest, Page, Query, ReadError, Refusal, Scan,
};
use ringleader_protocols::keyspace::range::Token;
use ringleader_system::workers;
use ringleader_table::partition::{self, PageProgress};
use ringleader_table::request::{Found, Read};

type Paged = (Page, Option<Consumed>);

fn consistency(consistent_read: bool, of_index: bool) -> Consistency {
    if of_index && !consistent_read { Consistency::Fresh } else { Consistency::of(consistent_read) }
}

fn paged(found: Found) -> Result<Paged, ApiError> {
    if let Found::Page { page, consumed } = found {
        Ok((page, consumed))
    } else {
        Err(not_understood())
    }
}

/// Reads a page, and then frees its filter. A filter may hold millions of values, and then a worker
/// does that.
pub(super) async fn freeing<T>(filter: Option<Condition>, reading: impl Future<Output = T>) -> T {
    let page = reading.await;
    workers::run(filter.as_ref().map_or(0, size::of_filter), move || drop(filter)).await;
    page
}

impl Service {
    pub(super) async fn query(&self, router: &Router, query: Query) -> Result<Paged, ApiError> {
        let consistency = consistency(query.consistent_read, query.index.is_some());
        let read = Read::Query(query);
        let Read::Query(query) = &read else { unreachable!() };
        let target =
            Target { table: &query.table, index: query.index.as_ref(), key: Key::Query(query) };
        match router.read_at(&target, &read, consistency).await {
            // A table returns `StartOutside` whether the start key has the wrong partition key or
            // the wrong sort key. The API has a separate message for the second case.
            Err(error)
                if error == Refusal::Read(ReadError::StartOutside).into()
                    && Box::pin(self.starts_in_its_partition(query)).await? =>
            {
                let message = "The provided starting key does not match the range key predicate";
                Err(ApiError::new(ErrorKind::Validation, message))
            }
            found => paged(found?),
        }
    }

    /// Returns whether the start key of a query has the partition key that the query's condition
    /// asks for.
    async fn starts_in_its_partition(&self, query: &Query) -> Result<bool, ApiError> {
        let table = self.table_from_any_group(&query.table, Consistency::Fresh).await?;
        let layout = table.description().definition.layout(&table.options, query.index.as_ref());
        let is_asked = |key: &KeyAttribute| {
            let start = query.start.as_ref().and_then(|it| it.get(&key.name));
            matches!(query.condition.tests.get(&key.name), Some(KeyTest::Equal(it)) if Some(it) == start)
        };
        Ok(layout.is_some_and(|it| it.partition().all(is_asked)))
    }
}

pub(super) async fn scan(router: &Router, scan: Scan) -> Result<Paged, ApiError> {
    let consistency = consistency(scan.consistent_read, scan.index.is_some());
    let (table, index) = (&scan.table, scan.index.as_ref());
    let (mut whole, mut retries) = (Page::default(), Retries::default());
    let (mut key, mut from, mut progress) = (Key::Scan(&scan), Token(0), PageProgress::default());
    loop {
        let target = Target { table, index, key };
        let read = partition::Read::Scan { scan: Box::new(scan.clone()), from, progress }.into();
        let group = router.group_of(&target);
        let Some(found) = router.read_in(group, &read, consistency).await? else {
            retries.redirected(router).await?;
            continue;
        };
        let Found::Partition(partition::Found::Page { page, consumed, next }) = found else {
            return Err(not_understood());
        };
        if let Some(items) = page.items {
            whole.items.get_or_insert_default().extend(items);
        }
        whole = Page { items: whole.items, count: whole.count + page.count, ..page };
        let Some(next) = next else { return Ok((whole, consumed)) };
        (from, progress) = next;
        (key, retries) = (Key::Token(from), Retries::default());
        tokio::task::yield_now().await;
    }
}
