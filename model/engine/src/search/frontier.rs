//! The frontier: states that wait to be expanded, in chunks that threads take one at a time.

use crate::search::varint::{put_number, take_number};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// The size of a chunk, which holds a few hundred states or about a millisecond of work. This
/// bounds how long one thread waits for another at the end of a level.
const CHUNK_BYTES: usize = 1 << 13;

/// A sequence of packed states, each prefixed with its length.
#[derive(Debug, Default)]
pub(super) struct Chunk(Vec<u8>);

impl Chunk {
    /// Creates a chunk from bytes that were read from a checkpoint.
    pub(super) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    pub(super) fn packed(&self) -> &[u8] {
        &self.0
    }

    /// Moves the states to a level, and leaves this chunk empty.
    pub(super) fn close(&mut self, level: &Level<Self>) {
        if self.0.len() < CHUNK_BYTES / 2 {
            self.0.shrink_to_fit();
        }
        if !self.0.is_empty() {
            level.put(std::mem::take(self));
        }
    }

    /// Adds a state. If the chunk is full, first moves its contents to `level`, so that the buffer
    /// never has to grow.
    #[inline]
    pub(super) fn push(&mut self, packed: &[u8], level: &Level<Self>) {
        if self.0.len() + packed.len() + 5 > CHUNK_BYTES {
            self.close(level);
        }
        if self.0.capacity() == 0 {
            self.0.reserve_exact(CHUNK_BYTES);
        }
        put_number(&mut self.0, u32::try_from(packed.len()).expect("a packed state is short"));
        self.0.extend_from_slice(packed);
    }

    /// Iterates over the states, and stops after the first error.
    pub(super) fn states(&self) -> impl Iterator<Item = Result<&[u8], BadChunk>> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let length = take_number(&mut rest);
            let packed = length.and_then(|length| rest.split_off(..length as usize));
            if packed.is_none() {
                rest = &[];
            }
            Some(packed.ok_or(BadChunk))
        })
    }
}

/// The error for a chunk that does not contain valid packed states.
#[derive(Debug)]
pub(super) struct BadChunk;

/// A chunk of states that wait in a level to be expanded.
pub(crate) trait Waiting: Send {
    /// Returns the memory that the states use, as far as it is known.
    fn bytes(&self) -> usize;
}

impl Waiting for Chunk {
    fn bytes(&self) -> usize {
        self.0.capacity()
    }
}

/// The states of one level.
pub(crate) struct Level<C> {
    chunks: Mutex<VecDeque<C>>,
    bytes: AtomicUsize,
}

impl<C> Default for Level<C> {
    fn default() -> Self {
        Self { chunks: Mutex::default(), bytes: AtomicUsize::new(0) }
    }
}

impl<C: Waiting> Level<C> {
    /// Returns the total size of all chunks in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Takes the oldest chunk if `oldest` is set, and otherwise the newest.
    pub(super) fn take(&self, oldest: bool) -> Option<C> {
        let chunk = if oldest { self.chunks().pop_front() } else { self.chunks().pop_back() }?;
        self.bytes.fetch_sub(chunk.bytes(), Ordering::Relaxed);
        Some(chunk)
    }

    pub(crate) fn put(&self, chunk: C) {
        self.bytes.fetch_add(chunk.bytes(), Ordering::Relaxed);
        self.chunks().push_back(chunk);
    }

    /// Returns the number of chunks.
    pub(super) fn count(&self) -> usize {
        self.chunks().len()
    }

    pub(super) fn chunks(&self) -> MutexGuard<'_, VecDeque<C>> {
        self.chunks.lock().expect("no thread panics while it holds chunks")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_come_back_and_bytes_are_counted() {
        let level = Level::default();
        let state = |number: u32| number.to_le_bytes().repeat(1 + number as usize % 50);
        let mut open = Chunk::default();
        for number in 0..5_000 {
            open.push(&state(number), &level);
        }
        open.close(&level);
        assert!(level.count() > 5);
        let capacity: usize = level.chunks().iter().map(|chunk| chunk.0.capacity()).sum();
        assert_eq!(level.bytes(), capacity);
        let mut states = Vec::new();
        while let Some(chunk) = level.take(false) {
            states.extend(chunk.states().map(|it| it.expect("just packed").to_vec()));
        }
        states.sort_unstable();
        let mut expected: Vec<_> = (0..5_000).map(state).collect();
        expected.sort_unstable();
        assert_eq!(states, expected);
        assert_eq!(level.bytes(), 0);
    }

    #[test]
    fn a_chunk_that_is_cut_off_says_so() {
        let cut = Chunk::from_bytes(vec![2, 7, 7, 3, 1]);
        let states: Vec<_> = cut.states().map(Result::ok).collect();
        assert_eq!(states, [Some(&[7, 7][..]), None]);
    }
}
