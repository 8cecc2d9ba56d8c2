//! Hits, and the fills that answer misses. All reads that miss one key at the same time share a fill.

use super::Cache;
use super::store::{Content, Key, Value};
use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use ringleader_api::{ApiAnswer, ApiError, ErrorKind, Request};
use ringleader_cluster::router::Tracker;
use ringleader_cluster::router::encoding::not_understood;
use ringleader_item::{Consumed, TableName};
use ringleader_node::LocalBoxFuture;
use ringleader_protocols::cache::{Claim, Scope};
use std::rc::Rc;

/// A value, and the capacity that this request consumed to read it, if any.
pub(super) type Filled = (Rc<Value>, Option<Consumed>);

type Reading = LocalBoxFuture<Result<Filled, ApiError>>;

pub(super) struct Fill {
    number: u64,
    claim: Claim,
    /// The read, which is polled by the requests that wait for it. It is canceled when the last of
    /// them is dropped.
    reading: WeakShared<Reading>,
}

/// A lookup in the cache.
pub(super) struct Wanted<'a> {
    pub(super) table: &'a TableName,
    pub(super) key: Key,
    /// The hash of the item collection, if any write to that collection invalidates the value.
    pub(super) collection: Option<u64>,
    pub(super) session: Option<&'a Tracker>,
}

/// A guard that removes a fill from `Cache::fills` when the fill ends or is canceled.
struct Listed {
    cache: Rc<Cache>,
    key: Key,
    number: u64,
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut fills = self.cache.fills.borrow_mut();
        if fills.get(&self.key).is_some_and(|it| it.number == self.number) {
            fills.remove(&self.key);
        }
    }
}

impl Wanted<'_> {
    fn allows(&self, value: &Value) -> bool {
        self.session.is_none_or(|it| it.allows(value.position))
    }

    fn see(&self, value: &Value) {
        if let Some(session) = self.session {
            session.see(self.table, value.position);
        }
    }
}

impl Cache {
    pub(super) fn entry(&self, wanted: &Wanted<'_>) -> Option<Rc<Value>> {
        self.rules.borrow().get(self.now(), &wanted.key).filter(|it| wanted.allows(it)).cloned()
    }

    pub(super) fn hit(&self, wanted: &Wanted<'_>) -> Option<Rc<Value>> {
        let value = self.entry(wanted)?;
        self.counters(wanted.key.kind).hits.update(|it| it + 1);
        wanted.see(&value);
        Some(value)
    }

    /// Returns the cached value, or else waits for a fill. The request that `request` builds must
    /// read the whole value and ask for its consumed capacity.
    pub(super) async fn look_up(
        self: &Rc<Self>,
        wanted: Wanted<'_>,
        request: impl FnOnce() -> Request,
    ) -> Result<Filled, ApiError> {
        if let Some(value) = self.hit(&wanted) {
            return Ok((value, None));
        }
        self.counters(wanted.key.kind).misses.update(|it| it + 1);
        // A fill that begins after this point reflects everything that the session has seen. An
        // earlier fill must be checked against the session.
        let (before, mut passed) = (self.last_number.get(), 0);
        while let Some((number, reading)) = self.joinable(&wanted.key).filter(|it| it.0 > passed) {
            let (value, _) = reading.await?;
            if number > before || wanted.allows(&value) {
                wanted.see(&value);
                return Ok((value, None));
            }
            passed = before;
        }
        self.begin_fill(&wanted, request()).await.inspect(|(value, _)| wanted.see(value))
    }

    fn joinable(&self, key: &Key) -> Option<(u64, Shared<Reading>)> {
        let fills = self.fills.borrow();
        let fill =
            fills.get(key).filter(|it| self.rules.borrow().may_join(self.now(), it.claim))?;
        Some((fill.number, fill.reading.upgrade()?))
    }

    fn begin_fill(self: &Rc<Self>, wanted: &Wanted<'_>, request: Request) -> Shared<Reading> {
        self.counters(wanted.key.kind).fills.update(|it| it + 1);
        let claim =
            self.rules.borrow().begin(self.now(), wanted.collection.unwrap_or(wanted.key.hash));
        let scope = wanted.collection.map_or(Scope::Key, |_| Scope::Stripe);
        let (number, table) = (self.next_number(), wanted.table.clone());
        let listed = Listed { cache: Rc::clone(self), key: wanted.key.clone(), number };
        let reading = async move {
            let Listed { cache, key, .. } = &listed;
            let filled = cache.read_at_leader(request).await;
            match &filled {
                Ok((value, _)) => {
                    cache.rules.borrow_mut().end_fill(key.clone(), claim, scope, Rc::clone(value));
                }
                Err(error) if error.kind() == ErrorKind::ResourceNotFound => cache.forget(&table),
                Err(_) => {}
            }
            filled
        };
        let reading = reading.boxed_local().shared();
        let weak = reading.downgrade().expect("it has not been polled");
        debug_assert!(
            self.fills.borrow().get(&wanted.key).is_none_or(|it| it.number < number),
            "a fill replaces a later one"
        );
        self.fills.borrow_mut().insert(wanted.key.clone(), Fill { number, claim, reading: weak });
        reading
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "only these are cached")]
    async fn read_at_leader(&self, request: Request) -> Result<Filled, ApiError> {
        // Read at the leader, because a follower could return a value that a write has just
        // replaced.
        let tracker = Tracker::at_leaders();
        let answer = self.at_tables(&self.service.router.tracking(&tracker), request).await?;
        // Store a clone. Unlike the original, it has no spare allocated memory that the entry's
        // size would fail to count.
        let (content, consumed) = match &answer {
            ApiAnswer::GetItem { item, consumed } => (Content::Item(item.clone()), consumed),
            ApiAnswer::Query { page, consumed } => (Content::Page(page.clone()), consumed),
            _ => return Err(not_understood()),
        };
        let position = tracker.seen().parts().0.first().copied();
        Ok((Rc::new(Value { content, position }), consumed.clone()))
    }
}
