//! The rules of a router's write-through cache.
//!
//! A read that misses starts a *fill*: a read at the leader, whose result is stored in the cache. A
//! write goes to the table, and then replaces or removes its item's entry. Fills and writes
//! overlap, and their answers arrive in any order.
//!
//! To detect overlaps, the cache counts finished writes in a fixed number of counters, called
//! *stripes*. Each key is hashed to a stripe. When a fill or a write begins, it notes its stripe's
//! count in a [`Claim`]. It stores its value only if the count is still the same when it ends.
//!
//! A query's result depends on a whole item collection, so its entry keeps the claim and is valid
//! only while the collection's count is unchanged. Keys that share a stripe can cause needless
//! misses, but never a stale hit.
//!
//! * `CACHE-1` a read sees every write that this router acknowledged before the read began, or a
//!   later one.
//! * `CACHE-2` a write with an unknown outcome invalidates its entry. If that write has taken
//!   effect by the time it ends, later reads see it too.
//! * `CACHE-3` a read returns a value that was current less than the TTL before the read began.
//! * `CACHE-4` a read that misses joins the fill in progress, unless that would break one of these
//!   properties.
//!
//! For writes that go through another router, only `CACHE-3` holds.
//!
//! Source: Nishtala et al., "Scaling Memcache at Facebook" (NSDI 2013), section 3.2.1, on leases.

use alloc::vec;
use alloc::vec::Vec;
use ringleader_core::ids::Tick;

/// The storage for the cache's entries. An implementation may evict any entry at any time.
pub trait Entries {
    /// Names an item or a query.
    type Key;
    /// An item, its absence, or the result of a query.
    type Value;

    /// The entry of a key.
    fn get(&self, key: &Self::Key) -> Option<&Entry<Self::Value>>;
    /// Replaces the entry of a key. If there is no room for the new entry, the old one must still
    /// be removed.
    fn insert(&mut self, key: Self::Key, entry: Entry<Self::Value>);
    /// Removes the entry of a key.
    fn remove(&mut self, key: &Self::Key);
}

/// A cached value, with the data that decides how long it is valid.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Entry<V> {
    /// What a hit returns.
    pub value: V,
    claim: Claim,
    scope: Scope,
}

/// Which writes make an entry invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Scope {
    /// Only writes to the entry's own key.
    Key,
    /// Any write that is counted in the entry's stripe.
    Stripe,
}

/// The time and the stripe's write count at the start of a fill or a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claim {
    /// When the fill or write began. A value's age is counted from this time, because the table may
    /// have answered at any moment after it.
    began: Tick,
    stripe: usize,
    writes: u64,
}

/// The entries and the stripes of one router.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cache<E> {
    entries: E,
    writes: Vec<u64>,
    ttl: Tick,
}

impl<E: Entries> Cache<E> {
    /// Creates a cache that stores its values in `entries`, which must be empty.
    ///
    /// # Panics
    ///
    /// Panics if `stripes` is zero.
    #[must_use]
    pub fn new(entries: E, stripes: usize, ttl: Tick) -> Self {
        assert!(stripes > 0, "a cache has a stripe");
        Self { entries, writes: vec![0; stripes], ttl }
    }

    /// Returns the storage that holds the entries.
    #[must_use]
    pub fn entries(&self) -> &E {
        &self.entries
    }

    /// Removes an entry. That is always safe.
    pub fn evict(&mut self, key: &E::Key) {
        self.entries.remove(key);
    }

    /// Returns the cached value for a read that began at `now`, if there is a valid one.
    #[must_use]
    pub fn get(&self, now: Tick, key: &E::Key) -> Option<&E::Value> {
        let entry = self.entries.get(key)?;
        let is_unwritten = entry.scope == Scope::Key || self.is_undisturbed(entry.claim);
        (is_unwritten && self.is_young(now, entry.claim)).then_some(&entry.value)
    }

    /// Begins a fill or a write, before anything is sent. `hash` is that of the item, or of a query's collection.
    #[must_use]
    pub fn begin(&self, now: Tick, hash: u64) -> Claim {
        let stripe = self.stripe(hash);
        Claim { began: now, stripe, writes: self.writes[stripe] }
    }

    /// Whether a read that began at `now` may take the result of a fill in progress.
    #[must_use]
    pub fn may_join(&self, now: Tick, fill: Claim) -> bool {
        self.is_young(now, fill) && self.is_undisturbed(fill)
    }

    /// Ends a fill with the leader's answer, which is stored unless a write in the same stripe has
    /// ended in the meantime.
    pub fn end_fill(&mut self, key: E::Key, claim: Claim, scope: Scope, value: E::Value) {
        if self.is_undisturbed(claim) {
            self.entries.insert(key, Entry { value, claim, scope });
        }
    }

    /// Ends a write that may have taken effect. Call this before answering the client. `value` is
    /// the value that the write stored, if that is known. `collection` is the hash of the item's
    /// collection.
    pub fn end_write(
        &mut self,
        key: E::Key,
        claim: Claim,
        collection: u64,
        value: Option<E::Value>,
    ) {
        // If two writes overlap, the one that ends last may have been applied first, so its value
        // must not be cached.
        match value.filter(|_| self.is_undisturbed(claim)) {
            Some(value) => self.entries.insert(key, Entry { value, claim, scope: Scope::Key }),
            None => self.entries.remove(&key),
        }
        let collection = self.stripe(collection);
        self.writes[claim.stripe] += 1;
        self.writes[collection] += 1;
    }

    fn stripe(&self, hash: u64) -> usize {
        usize::try_from(hash % self.writes.len() as u64).expect("it is below a length")
    }

    fn is_undisturbed(&self, claim: Claim) -> bool {
        let writes = self.writes[claim.stripe];
        debug_assert!(claim.writes <= writes, "CACHE-1: a claim comes from another cache");
        claim.writes == writes
    }

    fn is_young(&self, now: Tick, claim: Claim) -> bool {
        now.0.saturating_sub(claim.began.0) < self.ttl.0
    }
}
