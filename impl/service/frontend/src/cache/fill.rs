//! Hits, and the fills that answer misses. All reads that miss one key at the same time share a fill.

use super::Cache;
use super::store::{Content, Key, Value};
use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use ringleader_api::{Answer, ApiError, ErrorKind, Request};
use ringleader_cluster::router::Tracker;
use ringleader_cluster::router::encoding::not_understood;
use ringleader_core::cache::{Claim, Scope};
use ringleader_item::{Consumed, TableName};
use ringleader_node::LocalBoxFuture;
use std::rc::Rc;

/// A value, and what reading it has cost this request.
pub(super) type Filled = (Rc<Value>, Option<Consumed>);

type Reading = LocalBoxFuture<Result<Filled, ApiError>>;

pub(super) struct Fill {
    number: u64,
    claim: Claim,
    /// The requests that wait for it drive it. It ends with the last of them.
    reading: WeakShared<Reading>,
}

/// What a read looks for.
pub(super) struct Wanted<'a> {
    pub(super) table: &'a TableName,
    pub(super) key: Key,
    /// The hash of the item collection, if any write to it changes the value.
    pub(super) collection: Option<u64>,
    pub(super) session: Option<&'a Tracker>,
}

/// A fill's place in the list, which it leaves however it ends.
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

    /// The cached value, or that of a fill. `request` must read the whole value, and ask for its cost.
    pub(super) async fn look_up(
        self: &Rc<Self>,
        wanted: Wanted<'_>,
        request: impl FnOnce() -> Request,
    ) -> Result<Filled, ApiError> {
        if let Some(value) = self.hit(&wanted) {
            return Ok((value, None));
        }
        self.counters(wanted.key.kind).misses.update(|it| it + 1);
        // A fill that begins from here on has all that the session has seen.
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
        self.fills.borrow_mut().insert(wanted.key.clone(), Fill { number, claim, reading: weak });
        reading
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "only these are cached")]
    async fn read_at_leader(&self, request: Request) -> Result<Filled, ApiError> {
        // A follower could bring back what a write has just replaced.
        let tracker = Tracker::at_leaders();
        let answer = self.at_tables(&self.service.router.tracking(&tracker), request).await?;
        // A copy has no spare capacity, which the entry's size would not count.
        let (content, consumed) = match &answer {
            Answer::GetItem { item, consumed } => (Content::Item(item.clone()), consumed),
            Answer::Query { page, consumed } => (Content::Page(page.clone()), consumed),
            _ => return Err(not_understood()),
        };
        let position = tracker.seen().parts().0.first().copied();
        Ok((Rc::new(Value { content, position }), consumed.clone()))
    }
}
