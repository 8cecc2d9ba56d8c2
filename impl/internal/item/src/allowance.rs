//! A limit on the memory that reading a request builds for maps, lists, sets and paths.
//!
//! A map with one entry takes four bytes when packed, but a whole B-tree node in memory. A limit on
//! the request's size alone would therefore let a client make the server allocate gigabytes.
//! Strings and binary values take as much memory as they take on the wire, so they are not counted.
//! Serde cannot pass context to nested deserializers, so the remaining budget is kept in a
//! thread-local.

use crate::AttributeValue;
use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};
use std::cell::Cell;

thread_local! {
    /// The budget of the current [`within`] call, or `None` outside of such a call.
    static ACCOUNT: Cell<Option<Account>> = const { Cell::new(None) };
}

/// A memory budget and the amount of it that has been spent, in bytes.
#[derive(Clone, Copy)]
struct Account {
    limit: usize,
    spent: usize,
}

/// A request needs more than its memory budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its maps, lists, sets and expressions need more than {limit} bytes of memory")]
pub struct Exceeded {
    /// The memory budget, in bytes.
    pub limit: usize,
}

/// The bytes charged for a map entry or a set member. The factor allows for B-tree nodes that are
/// less than half full.
pub(crate) const ENTRY_SIZE: usize = 3 * size_of::<(String, AttributeValue)>();
/// The first node of a B-tree, which has room for eleven entries.
pub const NODE_SIZE: usize = 4 * ENTRY_SIZE;
/// The bytes charged for a vector element. While a vector doubles, its old and new allocations both
/// exist, which is three times the size of its elements.
pub const ELEMENT_SIZE: usize = 3 * size_of::<AttributeValue>();

/// Runs `read` with a memory budget, so that it fails rather than allocate more than `limit` bytes
/// for maps, lists, sets and paths. Use this for client requests only, never for log commands,
/// which must always be applied.
///
/// # Errors
/// When `read` exceeded the budget, even if it handled that failure itself.
pub fn within<T>(limit: usize, read: impl FnOnce() -> T) -> Result<T, Exceeded> {
    /// Lifts the limit, also when `read` panics.
    struct Restore(Option<Account>);
    impl Drop for Restore {
        fn drop(&mut self) {
            ACCOUNT.set(self.0);
        }
    }
    let _restore = Restore(ACCOUNT.replace(Some(Account { limit, spent: 0 })));
    let found = read();
    take(0).map(|()| found)
}

/// Charges `bytes` that are about to be allocated to the memory budget, if there is one.
///
/// # Errors
/// When the budget is exceeded. All later calls under the same budget fail too.
#[inline]
pub fn take(bytes: usize) -> Result<(), Exceeded> {
    let Some(Account { limit, spent }) = ACCOUNT.get() else { return Ok(()) };
    let spent = spent.saturating_add(bytes);
    ACCOUNT.set(Some(Account { limit, spent }));
    if spent <= limit { Ok(()) } else { Err(Exceeded { limit }) }
}

/// Calls [`take`] from a deserializer. The size is computed only if a memory budget is set.
pub(crate) fn spend<E: Error>(size: impl FnOnce() -> usize) -> Result<(), E> {
    if ACCOUNT.get().is_none() { Ok(()) } else { take(size()).map_err(E::custom) }
}

/// Returns an upper bound on the memory of a map or set with this many entries, excluding the
/// contents of its strings.
#[must_use]
pub const fn of_map(entries: usize) -> usize {
    match entries {
        0 => 0,
        1..=11 => NODE_SIZE,
        _ => NODE_SIZE + entries * ENTRY_SIZE,
    }
}

/// Returns an upper bound on the memory that a copy of `value` takes, including its strings.
#[must_use]
pub fn of_copy(value: &AttributeValue) -> usize {
    use AttributeValue::{B, Bool, Bs, L, M, N, Ns, Null, S, Ss};
    match value {
        M(map) => {
            let entries = map.iter().map(|(name, value)| name.len() + of_copy(value));
            of_map(map.len()) + entries.sum::<usize>()
        }
        L(list) => size_of_val(&list[..]) + list.iter().map(of_copy).sum::<usize>(),
        Ss(set) => of_map(set.len()) + value.size(),
        Ns(set) => of_map(set.len()),
        Bs(set) => of_map(set.len()) + value.size(),
        S(_) | N(_) | B(_) | Bool(_) | Null => value.size(),
    }
}

/// The most memory that the maps, lists and sets in one operation's expressions may take, counting
/// a copy of a value for each use. The limit exists because replicas decode a command on the thread
/// that sends heartbeats. It leaves room for one copy of the largest value that an item can hold, a
/// list of 80,000 maps.
pub const EXPRESSION_STRUCTURE_MAX: usize = 90_000 * (NODE_SIZE + ELEMENT_SIZE);

/// Returns the bytes that deserializing `value` charges to the memory budget.
#[must_use]
pub fn of_structure(value: &AttributeValue) -> usize {
    use AttributeValue::{B, Bool, Bs, L, M, N, Ns, Null, S, Ss};
    let of_entries =
        |count: usize| count.checked_sub(1).map_or(0, |more| NODE_SIZE + more * ENTRY_SIZE);
    match value {
        M(map) => of_entries(map.len()) + map.values().map(of_structure).sum::<usize>(),
        L(list) if list.is_empty() => 0,
        L(list) => (list.len() + 1) * ELEMENT_SIZE + list.iter().map(of_structure).sum::<usize>(),
        Ss(set) => of_entries(set.len()),
        Ns(set) => of_entries(set.len()),
        Bs(set) => of_entries(set.len()),
        S(_) | N(_) | B(_) | Bool(_) | Null => 0,
    }
}

/// Deserializes a sequence whose elements are far larger in memory than on the wire.
pub(crate) fn sequence<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    struct Counted<T>(Vec<T>);
    impl<'de, T: Deserialize<'de>> Visitor<'de> for Counted<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a sequence")
        }

        fn visit_seq<A: SeqAccess<'de>>(mut self, mut access: A) -> Result<Vec<T>, A::Error> {
            while let Some(element) = access.next_element()? {
                spend(|| 3 * size_of::<T>())?;
                self.0.push(element);
            }
            Ok(self.0)
        }
    }
    deserializer.deserialize_seq(Counted(Vec::new()))
}
