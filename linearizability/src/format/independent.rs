//! Extracts the keys from histories that use `jepsen.independent`, in which every value is a pair
//! `[key value]`.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::datum::Datum;
use super::record::{Entry, Kind, Record};

/// Returns whether the event invokes a read with a plain `nil`. Only the completion of such a *bare
/// read* can name its key.
fn is_bare_read(record: &Record) -> bool {
    let is_read = matches!(record.f.as_deref(), Some("read" | "get")) && record.key.is_none();
    record.kind == Kind::Invoke && is_read && record.value == Some(Datum::Nil)
}

/// Splits the values of a history with independent keys.
#[derive(Default)]
pub(super) struct Keys {
    /// The key of each process's open operation.
    invoked: FxHashMap<u64, Datum>,
    /// For each process whose open read has no key yet, its position in `waiting`.
    bare: FxHashMap<u64, usize>,
    /// The entries that are held back, starting at the first read that has no key yet. The slot of
    /// a read that never got a key is `None`.
    waiting: VecDeque<Option<(usize, Entry)>>,
}

impl Keys {
    /// Takes the next entry.
    pub(super) fn push(&mut self, line: usize, mut entry: Entry) {
        let is_kept = match &mut entry {
            Entry::Event(record) => self.split(record),
            Entry::Fault(_) => true,
        };
        self.waiting.push_back(is_kept.then_some((line, entry)));
    }

    /// Returns the next entry, unless a read is still waiting for its key.
    pub(super) fn pop(&mut self) -> Option<(usize, Entry)> {
        if !self.bare.is_empty() {
            return None;
        }
        std::iter::from_fn(|| self.waiting.pop_front()).flatten().next()
    }

    /// Drops the reads that still wait for their keys.
    pub(super) fn finish(&mut self) {
        for (_, at) in self.bare.drain() {
            self.waiting[at] = None;
        }
    }

    /// Moves the key from an event's value to its `key` field. Returns false if the event should be
    /// dropped, because it completes a read that has neither a key nor a result.
    fn split(&mut self, record: &mut Record) -> bool {
        let (process, has_no_result) =
            (record.process, matches!(record.kind, Kind::Fail | Kind::Info));
        if is_bare_read(record) {
            self.bare.insert(process, self.waiting.len());
            return true;
        }
        let invoked = self.invoked.remove(&process);
        if let Some(Datum::Vector(pair)) = &mut record.value
            && pair.len() == 2
            && record.key.is_none()
        {
            if has_no_result && invoked.is_some_and(|key| key != pair[0]) {
                // Some clients put the error in the place of the value.
                let error = record.value.replace(Datum::Nil);
                record.more.extend(error.map(|error| ("error".to_owned(), error)));
            } else {
                (record.value, record.key) = (pair.pop(), pair.pop());
            }
        }
        if record.kind == Kind::Invoke {
            self.invoked.extend(record.key.clone().map(|key| (process, key)));
        }
        let Some(at) = self.bare.remove(&process) else { return true };
        if has_no_result {
            self.waiting[at] = None;
        } else if let Some((_, Entry::Event(invocation))) = &mut self.waiting[at] {
            invocation.key.clone_from(&record.key);
        }
        !has_no_result
    }
}
