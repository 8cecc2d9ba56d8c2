//! A buffer of generated successors, before they are looked up in the visited set.

use super::fingerprint::Fingerprint;

/// A batch of successors, each with its fingerprint and its raw bytes.
#[derive(Debug, Default)]
pub struct Found {
    pub(super) entries: Vec<Entry>,
    /// The concatenated raw states. Append a successor's bytes here before calling [`Found::push`].
    pub raw: Vec<u8>,
    /// How often each kind of action was taken and each coverage mark was hit.
    pub(super) coverage: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) fingerprint: Fingerprint,
    /// The end offset of this entry's raw bytes. They start where the previous entry's bytes end.
    end: u32,
}

impl Found {
    /// Adds the successor whose raw bytes were just written.
    ///
    /// # Panics
    ///
    /// If the batch has more than 4 GiB.
    #[inline]
    pub fn push(&mut self, fingerprint: Fingerprint) {
        let fingerprint = fingerprint.stored();
        let end = u32::try_from(self.raw.len()).expect("a batch is small");
        self.entries.push(Entry { fingerprint, end });
    }

    /// Adds `count` to the counter for actions of this `kind`, and to the counter of each coverage
    /// mark in the bit set `marks`. The marks' counters start at index `first_mark`.
    pub fn taken(&mut self, kind: usize, mut marks: u32, first_mark: usize, count: u64) {
        self.count(kind, count);
        while marks != 0 {
            self.count(first_mark + marks.trailing_zeros() as usize, count);
            marks &= marks - 1;
        }
    }

    fn count(&mut self, number: usize, count: u64) {
        if self.coverage.len() <= number {
            self.coverage.resize(number + 1, 0);
        }
        self.coverage[number] += count;
    }

    /// Returns the raw states in order, and empties the batch.
    pub fn take_raw(&mut self) -> Vec<Vec<u8>> {
        let raw = (0..self.entries.len()).map(|entry| self.raw_of(entry).to_vec()).collect();
        self.clear();
        raw
    }

    #[inline]
    pub(super) fn raw_of(&self, entry: usize) -> &[u8] {
        let start = entry.checked_sub(1).map_or(0, |before| self.entries[before].end);
        &self.raw[start as usize..self.entries[entry].end as usize]
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
        self.raw.clear();
    }
}
