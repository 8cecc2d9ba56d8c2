//! Scans one space of a store. A scan reads from memory as far as possible, and skips the known
//! gaps (ranges that hold only deleted keys).

use super::Store;
use super::error::{Result, guarded};
use super::fetch::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, JOB_CHUNK_BYTES_MIN, WantedRange};
use super::gaps::{GAP_KEYS_MIN, GAP_KEYS_PER_CALL};
use super::layer::Layers;
use super::layout::Space;
use super::span::{Direction, Span};

/// A run of consecutive deleted keys that a scan has passed.
#[derive(Default)]
struct Deleted {
    count: usize,
    first: Vec<u8>,
    last: Vec<u8>,
}

impl Deleted {
    fn add(&mut self, key: &[u8]) {
        if self.count == 0 {
            key.clone_into(&mut self.first);
        }
        self.count += 1;
        if self.count >= GAP_KEYS_MIN {
            key.clone_into(&mut self.last);
        }
    }

    /// Ends the run. Returns whether it was recorded as a gap.
    fn end(&mut self, layers: &Layers, space: Space) -> bool {
        let count = std::mem::take(&mut self.count);
        count >= GAP_KEYS_MIN && {
            let gap = Span::between(&self.first, &self.last);
            layers.gaps.borrow_mut().insert(space, gap, count >= GAP_KEYS_PER_CALL)
        }
    }
}

impl Store {
    /// Scans a span of one space, and adds the size of the visited rows to `bytes`. Returns false
    /// if `visit` returned false.
    pub(super) fn scan_space(
        &self,
        (space, span, direction): (Space, Span, Direction),
        bytes: &mut usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<bool> {
        let state = self.0.state.borrow();
        let (layers, mut rest) = (&state.layers, Some(span));
        // The previous piece of the scan, if it had no rows.
        let mut empty = None;
        while let Some(span) = rest {
            if let Some(gap) = layers.gaps.borrow().leading(space, &span, direction) {
                rest = span.after(gap, direction);
                continue;
            }
            let before_gap = layers.gaps.borrow().before(space, &span, direction);
            let piece = before_gap.as_ref().unwrap_or(&span);
            let wanted = (2 * *bytes).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
            let (done, depth, stored) = match layers.leading(space, piece, direction) {
                Some((done, depth)) => (done, depth, Vec::new()),
                None if self.is_blocking() => {
                    let read =
                        guarded(|| state.checkpoint.chunk((space, piece, direction), wanted));
                    let chunk = self.noting_failure(read)?;
                    (chunk.span, 0, chunk.rows)
                }
                None => {
                    // Record the empty piece as a gap. A deleted range may need more fetches than
                    // the cache can hold, and the scan must not start over.
                    if let Some(empty) = empty {
                        layers.gaps.borrow_mut().insert(space, empty, true);
                    }
                    // Let the fetch extend past the next gap. Each put into a gap splits it, so a
                    // fetch that stopped at the gap might return only a single key.
                    let mut queues = self.0.queues.borrow_mut();
                    let bytes = wanted.max(JOB_CHUNK_BYTES_MIN);
                    let range = WantedRange { space, span, direction, bytes };
                    self.count_effort(0, queues.misses.want_range(range));
                    return Err(queues.pending());
                }
            };
            let (mut deleted, mut has_rows, mut yields) = (Deleted::default(), false, false);
            let mut each = |key: &[u8], value: Option<&[u8]>| {
                let Some(value) = value else {
                    deleted.add(key);
                    yields = deleted.count >= GAP_KEYS_PER_CALL
                        && !self.is_blocking()
                        && deleted.end(layers, space);
                    return !yields;
                };
                deleted.end(layers, space);
                has_rows = true;
                *bytes += key.len() + value.len();
                self.count_effort(value.len(), false);
                visit(key, value)
            };
            let goes_on = layers.scan((space, &done, direction), (depth, &stored), &mut each);
            if yields {
                return Err(self.0.queues.borrow_mut().yielded());
            }
            if !goes_on {
                return Ok(false);
            }
            deleted.end(layers, space);
            empty = (!has_rows).then(|| done.clone());
            rest = span.after(done, direction);
        }
        Ok(true)
    }
}
