//! The rules of a router's write-through cache.
//!
//! A read that misses begins a *fill*: a read at the leader, whose result is stored. A write goes to the table, and
//! then replaces or removes its item's entry. Fills and writes overlap, and their answers arrive in any order.
//!
//! The cache therefore counts the writes that have ended, in a fixed number of *stripes* that keys share by their
//! hashes. A fill or a write notes its stripe's count when it begins, in a [`Claim`]. It stores its value only if the
//! count is unchanged at its end. A query's result depends on a whole item collection, so its entry keeps the claim
//! and is valid only while the collection's count is unchanged. Keys that share a stripe cause needless misses, and
//! never a stale hit.
//!
//! * `CACHE-1` a read sees every write that this router acknowledged before the read began, or a later one.
//! * `CACHE-2` a write of unknown outcome invalidates: if it has taken effect by its end, the same holds for it.
//! * `CACHE-3` a read returns a value that was current less than the TTL before the read began.
//! * `CACHE-4` a read that misses joins the fill in progress, unless that would break one of these.
//!
//! Writes that pass another router are bound only by `CACHE-3`.
//!
//! Source: Nishtala et al., "Scaling Memcache at Facebook" (NSDI 2013), section 3.2.1, on leases.

use crate::ids::Tick;
use alloc::vec;
use alloc::vec::Vec;

/// Holds the entries. It may evict any of them at any time.
pub trait Entries {
    /// Names an item or a query.
    type Key;
    /// An item, its absence, or the result of a query.
    type Value;

    /// The entry of a key.
    fn get(&self, key: &Self::Key) -> Option<&Entry<Self::Value>>;
    /// Replaces the entry of a key. If it has no room for the new one, it must still remove the old one.
    fn insert(&mut self, key: Self::Key, entry: Entry<Self::Value>);
    /// Removes the entry of a key.
    fn remove(&mut self, key: &Self::Key);
}

/// A value, and what decides how long it is valid.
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
    /// Only those that name its key.
    Key,
    /// All that count in its stripe.
    Stripe,
}

/// The beginning of a fill or a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Claim {
    /// The age of a value counts from here, because the table may have answered at any later moment.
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
    /// A cache on empty `entries`.
    ///
    /// # Panics
    /// Without a stripe.
    #[must_use]
    pub fn new(entries: E, stripes: usize, ttl: Tick) -> Self {
        assert!(stripes > 0, "a cache has a stripe");
        Self { entries, writes: vec![0; stripes], ttl }
    }

    /// What holds the entries.
    #[must_use]
    pub fn entries(&self) -> &E {
        &self.entries
    }

    /// Removes an entry. That is always safe.
    pub fn evict(&mut self, key: &E::Key) {
        self.entries.remove(key);
    }

    /// The value that a read which began at `now` may return.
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

    /// Ends a fill with what the leader has answered.
    pub fn end_fill(&mut self, key: E::Key, claim: Claim, scope: Scope, value: E::Value) {
        if self.is_undisturbed(claim) {
            self.entries.insert(key, Entry { value, claim, scope });
        }
    }

    /// Ends a write that may have had an effect, before its client is answered. `value` is what it has stored, if
    /// that is known. `collection` is the hash of the item's collection.
    pub fn end_write(
        &mut self,
        key: E::Key,
        claim: Claim,
        collection: u64,
        value: Option<E::Value>,
    ) {
        // Of two writes that overlap, the one that ends last may have been applied first.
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
