//! Scans over the deltas and the tree together.

use std::cmp::Ordering;
use std::iter::Peekable;

use super::checkpoint::StoredEntry;
use super::error::TreeError;
use crate::engine::delta::Entry;

/// An iterator that merges two deltas in key order. If both have a key, the entry of the newer
/// delta wins.
pub(super) struct Overlay<N: Iterator, O: Iterator> {
    newer: Peekable<N>,
    older: Peekable<O>,
    /// The scan order: `Less` for ascending keys, and `Greater` for descending keys.
    before: Ordering,
}

/// Merges a newer delta with an older one. Both must be sorted in the order given by `before`.
pub(super) fn overlay<'d, N: Iterator<Item = Entry<'d>>, O: Iterator<Item = Entry<'d>>>(
    newer: N,
    older: O,
    before: Ordering,
) -> Overlay<N, O> {
    Overlay { newer: newer.peekable(), older: older.peekable(), before }
}

impl<'d, N: Iterator<Item = Entry<'d>>, O: Iterator<Item = Entry<'d>>> Iterator for Overlay<N, O> {
    type Item = Entry<'d>;

    fn next(&mut self) -> Option<Entry<'d>> {
        let (Some((new_key, _)), Some((key, _))) = (self.newer.peek(), self.older.peek()) else {
            return self.newer.next().or_else(|| self.older.next());
        };
        let compared = new_key.cmp(key);
        if compared == Ordering::Equal {
            self.older.next();
        }
        if compared == Ordering::Equal || compared == self.before {
            self.newer.next()
        } else {
            self.older.next()
        }
    }
}

/// Visits the merged entries of a delta and the tree until `visit` returns false. Both must be
/// sorted in the order given by `before`.
pub(super) fn merge<'d>(
    delta: impl Iterator<Item = Entry<'d>>,
    stored: impl Iterator<Item = Result<StoredEntry, TreeError>>,
    before: Ordering,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), TreeError> {
    let mut delta = delta.peekable();
    for entry in stored {
        let (key, value) = entry?;
        // First visit the delta's keys that come before this stored key.
        while let Some((new_key, new_value)) =
            delta.next_if(|(new_key, _)| (*new_key).cmp(key.value()) == before)
        {
            if let Some(new_value) = new_value
                && !visit(new_key, new_value)
            {
                return Ok(());
            }
        }
        // Where both have the key, the delta is newer.
        let goes_on = match delta.next_if(|(new_key, _)| *new_key == key.value()) {
            Some((_, None)) => true,
            Some((_, Some(new_value))) => visit(key.value(), new_value),
            None => visit(key.value(), value.bytes()),
        };
        if !goes_on {
            return Ok(());
        }
    }
    for (key, value) in delta {
        if let Some(value) = value
            && !visit(key, value)
        {
            break;
        }
    }
    Ok(())
}
