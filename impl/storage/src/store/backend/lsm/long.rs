//! Keys that are longer than the 65,535 bytes that `lsm-tree` allows.
//!
//! Both backends must apply a log entry in the same way, so the LSM backend has to accept keys of
//! any length too. A long key is stored in a separate part of the tree, under its prefix followed
//! by its hash. The rest of the key is stored in front of the value. Such entries sort by their
//! prefixes, so a scan only has to sort the entries that share a prefix.

use std::ops::Bound::{Excluded, Included};

use lsm_tree::Slice;

use super::merge::Bounds;
use crate::store::backend::{SPACE_LENGTH, stored_key};
use crate::store::error::{Result, StoreError};
use crate::store::layout::Space;
use crate::store::span::{End, Span};

/// The maximum length of a key in the tree, and of a range's bound.
pub(super) const STORED_KEY_LENGTH_MAX: usize = u16::MAX as usize;

/// The bit that is set in the space id of a stored long key.
const LONG: Space = 1 << 63;

const PREFIX_LENGTH: usize = 4096;
const HASH_LENGTH: usize = 16;

pub(super) fn is_long(key: &[u8]) -> bool {
    SPACE_LENGTH + key.len() > STORED_KEY_LENGTH_MAX
}

fn prefix(key: &[u8]) -> &[u8] {
    &key[..key.len().min(PREFIX_LENGTH)]
}

/// Returns the stored form of a long key.
pub(super) fn key(space: Space, key: &[u8]) -> Vec<u8> {
    let mut stored = stored_key(space | LONG, prefix(key));
    stored.extend(xxhash_rust::xxh3::xxh3_128(key).to_be_bytes());
    stored
}

/// Returns the stored value for a long key: the rest of the key, followed by the value.
pub(super) fn value(key: &[u8], value: &[u8]) -> Vec<u8> {
    let rest = &key[PREFIX_LENGTH..];
    [&(rest.len() as u64).to_be_bytes(), rest, value].concat()
}

/// Returns the part of a stored long key that determines its order.
pub(super) fn stored_prefix(stored: &[u8]) -> &[u8] {
    &stored[SPACE_LENGTH..stored.len().min(SPACE_LENGTH + PREFIX_LENGTH)]
}

/// Recovers the original key and value from a stored entry.
pub(super) fn decode(stored: &[u8], value: &Slice) -> Result<(Vec<u8>, Vec<u8>)> {
    let parts = value.split_first_chunk().and_then(|(length, rest)| {
        rest.split_at_checked(usize::try_from(u64::from_be_bytes(*length)).ok()?)
    });
    let (rest, value) = parts.ok_or_else(|| StoreError::internal("a long key is malformed"))?;
    Ok(([stored_prefix(stored), rest].concat(), value.to_vec()))
}

/// Returns a range of the tree that holds all long keys of a span, and possibly others.
pub(super) fn long_bounds(space: Space, span: &Span) -> Bounds {
    let end = match &span.end {
        End::Before(end) => {
            let last = [prefix(end), &[0xFF; HASH_LENGTH]].concat();
            Included(stored_key(space | LONG, &last).into())
        }
        End::Open => Excluded(stored_key((space + 1) | LONG, &[]).into()),
    };
    (Included(stored_key(space | LONG, prefix(&span.start)).into()), end)
}

/// Returns the range of the tree that holds exactly the short keys of a span.
pub(super) fn short_bounds(space: Space, span: &Span) -> Bounds {
    let cut = |key: &[u8]| stored_key(space, &key[..STORED_KEY_LENGTH_MAX - SPACE_LENGTH]).into();
    let start = match &span.start {
        start if is_long(start) => Excluded(cut(start)),
        start => Included(stored_key(space, start).into()),
    };
    let end = match &span.end {
        End::Before(end) if is_long(end) => Included(cut(end)),
        End::Before(end) => Excluded(stored_key(space, end).into()),
        End::Open => Excluded(stored_key(space + 1, &[]).into()),
    };
    (start, end)
}
