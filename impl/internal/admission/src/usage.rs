//! One router's statistics about a table or index: the consumed and throttled capacity, and the
//! keys that were accessed.
//!
//! The statistics are kept in memory, have a bounded size, and can be merged with those of other
//! routers.

use super::Access;
use ringleader_item::{AttributeValue, IndexName};
use ringleader_protocols::admission::Cause;
use serde::{Deserialize, Serialize};
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;

/// The number of keys in the summary of hot keys. The summary finds every key that receives more
/// than `1 / TRACKED_KEYS` of the load.
const TRACKED_KEYS: usize = 32;
/// The interval at which the weights of keys are halved, so that the summary reflects recent load.
const HALF_LIFE_MINUTES: u64 = 5;
const HISTORY_MINUTES: u64 = 24 * 60;
/// Distinct keys are counted up to this many.
pub const DISTINCT_KEYS_MAX: usize = 64;
/// The distance, in puts, between the keys that are compared to detect ascending keys. Comparing
/// distant puts lets the keys of concurrent writers still look ordered.
const ORDER_DISTANCE: usize = 16;
const LABEL_LENGTH_MAX: usize = 128;

/// A partition key.
#[derive(Clone, Copy)]
pub(super) struct Key<'v> {
    pub(super) token: u128,
    pub(super) value: &'v AttributeValue,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Usage {
    /// When the first request came, in milliseconds since 1970.
    pub(super) since_unix_ms: Option<u64>,
    pub(super) traffic: [Traffic; 2],
    /// The number of queries and scans of each local or global index. Only the usage of the table
    /// itself records them.
    pub(super) index_reads: BTreeMap<IndexName, u64>,
    pub(super) largest_item_bytes: usize,
    /// The number of puts whose key was compared with an earlier put's key. `ascending_puts` counts
    /// those whose key was the higher one.
    pub(super) compared_puts: u64,
    pub(super) ascending_puts: u64,
    #[serde(skip)]
    recent_keys: VecDeque<AttributeValue>,
}

/// The statistics of either reads or writes. Amounts are in tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Traffic {
    pub(super) operations: u64,
    pub(super) consumed: u64,
    /// The number of throttled operations and their estimated cost, by cause.
    pub(super) throttled: BTreeMap<Cause, (u64, u64)>,
    /// The tokens consumed in each minute that had traffic, keyed by minutes since 1970.
    pub(super) minutes: BTreeMap<u64, u64>,
    pub(super) distinct_keys: BTreeSet<u128>,
    /// The weight of all keys, tracked or not.
    pub(super) weight: u64,
    hot_keys: Vec<HotKey>,
}

/// An entry of the Space-Saving summary (Metwally et al. 2005).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HotKey {
    pub(super) token: u128,
    /// The key as text; empty until the key was seen twice.
    pub(super) label: String,
    /// The cost of the operations on the key, admitted or throttled, since the key has been
    /// tracked.
    pub(super) weight: u64,
    /// The total weight of the keys that this entry replaced.
    inherited: u64,
    pub(super) throttled: u64,
}

impl Usage {
    pub(super) fn count_consumed(
        &mut self,
        now_ms: u64,
        access: Access,
        key: Option<Key<'_>>,
        cost: u64,
    ) {
        let traffic = self.count(now_ms, access, key, (cost, false));
        traffic.consumed += cost;
        *traffic.minutes.entry(now_ms / 60_000).or_default() += cost;
    }

    pub(super) fn count_throttled(
        &mut self,
        now_ms: u64,
        access: Access,
        key: Option<Key<'_>>,
        cost: u64,
        cause: Cause,
    ) {
        let traffic = self.count(now_ms, access, key, (cost, true));
        let (operations, tokens) = traffic.throttled.entry(cause).or_default();
        (*operations, *tokens) = (*operations + 1, *tokens + cost);
    }

    pub(super) fn count_index_read(&mut self, index: &IndexName) {
        *self.index_reads.entry(index.clone()).or_default() += 1;
    }

    pub(super) fn count_put(&mut self, key: Key<'_>, bytes: usize) {
        self.largest_item_bytes = self.largest_item_bytes.max(bytes);
        if self.recent_keys.back() == Some(key.value) {
            return;
        }
        if self.recent_keys.len() == ORDER_DISTANCE
            && let Some(earlier) = self.recent_keys.pop_front()
        {
            self.compared_puts += 1;
            self.ascending_puts += u64::from(compare(&earlier, key.value).is_lt());
        }
        self.recent_keys.push_back(key.value.clone());
    }

    fn count(
        &mut self,
        now_ms: u64,
        access: Access,
        key: Option<Key<'_>>,
        (cost, is_throttled): (u64, bool),
    ) -> &mut Traffic {
        self.since_unix_ms.get_or_insert(now_ms);
        let traffic = &mut self.traffic[access as usize];
        traffic.begin_minute(now_ms / 60_000);
        traffic.operations += 1;
        traffic.weight += cost;
        if let Some(key) = key {
            traffic.count_key(key, cost, is_throttled);
        }
        traffic
    }

    /// Adds another router's statistics to these.
    pub(super) fn merge(&mut self, other: Self) {
        self.since_unix_ms = self.since_unix_ms.into_iter().chain(other.since_unix_ms).min();
        self.largest_item_bytes = self.largest_item_bytes.max(other.largest_item_bytes);
        self.compared_puts += other.compared_puts;
        self.ascending_puts += other.ascending_puts;
        add_up(&mut self.index_reads, other.index_reads);
        for (traffic, other) in self.traffic.iter_mut().zip(other.traffic) {
            traffic.merge(other);
        }
    }
}

impl Traffic {
    /// Returns the tracked keys that were seen more than once, hottest first.
    pub(super) fn hottest(&self) -> Vec<&HotKey> {
        let mut keys: Vec<&HotKey> =
            self.hot_keys.iter().filter(|it| !it.label.is_empty()).collect();
        keys.sort_by_key(|it| Reverse(it.weight));
        keys
    }

    fn begin_minute(&mut self, minute: u64) {
        let last = self.minutes.last_key_value().map(|(last, _)| *last);
        if last.is_some_and(|last| last >= minute) {
            return;
        }
        self.minutes.insert(minute, 0);
        self.minutes.retain(|it, _| it + HISTORY_MINUTES > minute);
        let halvings =
            (minute / HALF_LIFE_MINUTES - last.unwrap_or(minute) / HALF_LIFE_MINUTES).min(63);
        self.weight >>= halvings;
        for key in &mut self.hot_keys {
            for part in [&mut key.weight, &mut key.inherited, &mut key.throttled] {
                *part >>= halvings;
            }
        }
    }

    fn count_key(&mut self, key: Key<'_>, cost: u64, is_throttled: bool) {
        if self.distinct_keys.len() < DISTINCT_KEYS_MAX {
            self.distinct_keys.insert(key.token);
        }
        let throttled = u64::from(is_throttled);
        if let Some(known) = self.hot_keys.iter_mut().find(|it| it.token == key.token) {
            (known.weight, known.throttled) = (known.weight + cost, known.throttled + throttled);
            if known.label.is_empty() {
                known.label = label(key.value);
            }
            return;
        }
        let new = HotKey { token: key.token, weight: cost, throttled, ..HotKey::default() };
        if self.hot_keys.len() < TRACKED_KEYS {
            self.hot_keys.push(new);
        } else if let Some(coldest) =
            self.hot_keys.iter_mut().min_by_key(|it| it.weight + it.inherited)
        {
            *coldest = HotKey { inherited: coldest.weight + coldest.inherited, ..new };
        }
    }

    fn merge(&mut self, other: Self) {
        self.operations += other.operations;
        self.consumed += other.consumed;
        self.weight += other.weight;
        add_up(&mut self.minutes, other.minutes);
        for (cause, (operations, tokens)) in other.throttled {
            let sums = self.throttled.entry(cause).or_default();
            *sums = (sums.0 + operations, sums.1 + tokens);
        }
        self.distinct_keys.extend(other.distinct_keys);
        for key in other.hot_keys {
            let Some(known) = self.hot_keys.iter_mut().find(|it| it.token == key.token) else {
                self.hot_keys.push(key);
                continue;
            };
            (known.weight, known.throttled) =
                (known.weight + key.weight, known.throttled + key.throttled);
            if known.label.is_empty() {
                known.label = key.label;
            }
        }
    }
}

fn add_up<K: Ord>(sums: &mut BTreeMap<K, u64>, other: BTreeMap<K, u64>) {
    for (key, count) in other {
        *sums.entry(key).or_default() += count;
    }
}

/// Compares two keys in the order in which generated keys usually grow, so that `user-9` comes
/// before `user-10`.
fn compare(left: &AttributeValue, right: &AttributeValue) -> Ordering {
    match (left, right) {
        (AttributeValue::N(left), AttributeValue::N(right)) => left.cmp(right),
        (AttributeValue::S(left), AttributeValue::S(right)) => {
            (left.len(), left).cmp(&(right.len(), right))
        }
        (AttributeValue::B(left), AttributeValue::B(right)) => {
            (left.len(), left).cmp(&(right.len(), right))
        }
        _ => Ordering::Equal,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "keys have no other types")]
fn label(key: &AttributeValue) -> String {
    let mut text = match key {
        AttributeValue::S(text) => text.clone(),
        AttributeValue::N(number) => number.to_string(),
        AttributeValue::B(bytes) => bytes.iter().fold("0x".to_owned(), |mut text, byte| {
            let _ = write!(text, "{byte:02x}");
            text
        }),
        _ => String::new(),
    };
    if text.len() > LABEL_LENGTH_MAX {
        text = format!("{}...", &text[..text.floor_char_boundary(LABEL_LENGTH_MAX)]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(usage: &mut Usage, minute: u64, id: u64) {
        let value = format!("user-{id}").as_str().into();
        let key = Key { token: id.into(), value: &value };
        usage.count_consumed(minute * 60_000, Access::Write, Some(key), 1_000);
        usage.count_put(key, 10);
    }

    fn hottest(usage: &Usage) -> (&str, u64) {
        let key = usage.traffic[1].hottest()[0];
        (&key.label, 100 * key.weight / usage.traffic[1].weight)
    }

    #[test]
    fn a_hot_key_is_found_among_many_and_across_routers_and_cools_down() {
        let mut routers = [Usage::default(), Usage::default()];
        for nth in 0..4_000 {
            put(
                &mut routers[usize::from(nth % 3 == 0)],
                0,
                if nth % 5 == 0 { 7 } else { 100 + nth },
            );
        }
        let [mut usage, other] = routers;
        assert_eq!(usage.traffic[1].hot_keys.len(), TRACKED_KEYS);
        usage.merge(other);
        assert_eq!(hottest(&usage), ("user-7", 20));
        (0..100).for_each(|_| put(&mut usage, 60, 8));
        assert_eq!(hottest(&usage), ("user-8", 99));
    }

    #[test]
    fn keys_from_a_counter_ascend_even_when_writers_overtake_each_other() {
        let ascending = |id: fn(u64) -> u64| {
            let mut usage = Usage::default();
            (0..1_000).for_each(|nth| put(&mut usage, 0, id(nth)));
            100 * usage.ascending_puts / usage.compared_puts
        };
        assert_eq!(ascending(|nth| nth ^ 7), 100);
        assert!((40..60).contains(&ascending(|nth| nth * nth * 7_919 % 10_007)));
    }
}
