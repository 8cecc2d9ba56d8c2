//! The send window of one follower, which bounds the bytes of entries in flight.
//!
//! The Raft machine counts entries, because it does not know their sizes. Its appends pass unchanged until the window
//! is full, or until a follower needs bulky appends to catch up. From then on the follower is *paced*: the window keeps
//! a cursor, and only the append that continues at the cursor may leave, when there is room for it. Pacing ends when
//! the cursor reaches the end of the log.
//!
//! Invariants:
//! * `WINDOW-1` no append in flight ends beyond the cursor. A heartbeat names the cursor, so its answer either
//!   acknowledges everything in flight or reveals a loss.

use crate::limits::{BULKY_APPEND_BYTES, NODE_INFLIGHT_BYTES_MAX};
use ringleader_core::group::{Flow, Progress};
use ringleader_core::ids::LogIndex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The bytes in flight to one node. All groups share the count, because they share the connection.
pub(super) type NodeBytes = Arc<AtomicUsize>;

/// An append with entries, as the window sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) prev: LogIndex,
    pub(super) last: LogIndex,
    pub(super) bytes: usize,
    /// Whether the entries were read from the disk.
    pub(super) is_stored: bool,
}

/// What a leader has in flight to one follower. Dropping the window frees its share of the node's limit.
#[derive(Debug)]
pub(super) struct SendWindow {
    /// The last entry and the bytes of each unacknowledged append. The indexes strictly grow, so the Raft machine's
    /// limit on entries in flight bounds the queue.
    in_flight: VecDeque<(LogIndex, usize)>,
    bytes: usize,
    node_bytes: NodeBytes,
    /// The last entry sent, while the follower is paced.
    cursor: Option<LogIndex>,
    /// Whether an append was withheld, and nothing has been sent since.
    owes_heartbeat: bool,
    /// Whether a heartbeat has followed the last entries sent.
    has_asked: bool,
}

impl SendWindow {
    pub(super) fn new(node_bytes: NodeBytes) -> Self {
        let (in_flight, bytes, cursor, owes_heartbeat, has_asked) = Default::default();
        Self { in_flight, bytes, node_bytes, cursor, owes_heartbeat, has_asked }
    }

    pub(super) fn cursor(&self) -> Option<LogIndex> {
        self.cursor
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.cursor.is_none()
    }

    /// Frees what the follower has acknowledged, and keeps the cursor within what the Raft machine wants sent.
    pub(super) fn follow(&mut self, progress: Progress) {
        while let Some(&(last, bytes)) = self.in_flight.front()
            && last <= progress.matched
        {
            self.in_flight.pop_front();
            self.free(bytes);
        }
        if let Some(cursor) = self.cursor {
            let named = progress.next.previous();
            self.pace_from(if progress.flow == Flow::Probe {
                cursor.max(named)
            } else {
                cursor.clamp(progress.matched, named)
            });
        }
    }

    /// The bytes that may be sent now; the last append may exceed them. Each group has a little room whatever the
    /// others send, so a group only ever waits for acknowledgements of its own.
    fn room(&self) -> usize {
        let shared = NODE_INFLIGHT_BYTES_MAX.saturating_sub(self.node_bytes.load(Relaxed));
        shared.max(BULKY_APPEND_BYTES.saturating_sub(self.bytes))
    }

    /// The last entry and the bytes that a paced follower may be sent now, from a log that ends at `end`.
    pub(super) fn due(&self, progress: Progress, end: LogIndex) -> Option<(LogIndex, usize)> {
        let cursor = self.cursor?;
        let last = if progress.flow == Flow::Probe {
            progress.next.min(end)
        } else {
            progress.next.previous()
        };
        (cursor < last && self.room() > 0).then(|| (last, self.room()))
    }

    /// Returns whether an append may leave, and if so counts it as in flight.
    pub(super) fn admits(&mut self, progress: Progress, span: Span) -> bool {
        let is_probe = progress.flow == Flow::Probe;
        // The Raft machine repeats a probe with every heartbeat, and its heartbeats overtake reads of the disk.
        let may_be_repeated = is_probe || span.is_stored;
        if self.cursor.is_none()
            && (self.room() == 0 || may_be_repeated && span.bytes >= BULKY_APPEND_BYTES)
        {
            let sent = self.in_flight.back().map_or(span.prev, |&(last, _)| last.max(span.prev));
            self.cursor = Some(if is_probe { progress.next.previous() } else { sent });
            self.follow(progress);
        }
        if let Some(cursor) = self.cursor {
            if span.prev != cursor || self.due(progress, span.last).is_none() {
                self.owes_heartbeat = true;
                return false;
            }
            (self.cursor, self.owes_heartbeat, self.has_asked) = (Some(span.last), false, false);
        }
        match self.in_flight.back_mut() {
            Some((last, bytes)) if *last >= span.last => {
                debug_assert_eq!(self.cursor, None, "WINDOW-1: entry {} is in flight", last.0);
                *bytes += span.bytes;
            }
            _ => self.in_flight.push_back((span.last, span.bytes)),
        }
        self.bytes += span.bytes;
        self.node_bytes.fetch_add(span.bytes, Relaxed);
        true
    }

    /// Returns whether the follower is paced, in which case a heartbeat at the cursor replaces the caller's message.
    pub(super) fn withholds(&mut self) -> bool {
        self.owes_heartbeat = self.cursor.is_some();
        self.owes_heartbeat
    }

    /// Returns whether a heartbeat that names the cursor must be sent now.
    pub(super) fn take_heartbeat(&mut self) -> bool {
        let is_owed = std::mem::take(&mut self.owes_heartbeat);
        self.has_asked |= is_owed;
        is_owed
    }

    /// Ends the pacing if everything up to `end`, the last entry of the log, was sent.
    pub(super) fn end_pacing_at(&mut self, progress: Progress, end: LogIndex) {
        self.cursor.take_if(|cursor| progress.flow == Flow::Stream && *cursor == end);
    }

    /// Goes back after the follower has rejected an append that followed `prev`. `before` and `after` are the
    /// follower's progress around the Raft machine's step. A stale rejection changes nothing.
    pub(super) fn on_rejected(&mut self, prev: LogIndex, before: Progress, after: Progress) {
        // The Raft machine ignores this rejection, because it believes that its heartbeats repeat the probe.
        let lacks_probe = self.has_asked && self.cursor == Some(prev);
        if after.flow == Flow::Probe && (after != before || lacks_probe) {
            self.forget_after(after.next.previous());
            self.cursor = self.cursor.and(Some(after.next.previous()));
        }
    }

    fn pace_from(&mut self, cursor: LogIndex) {
        self.cursor = Some(cursor);
        self.forget_after(cursor);
    }

    fn forget_after(&mut self, kept: LogIndex) {
        while let Some(&(last, bytes)) = self.in_flight.back()
            && last > kept
        {
            self.in_flight.pop_back();
            self.free(bytes);
        }
    }

    fn free(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.node_bytes.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for SendWindow {
    fn drop(&mut self) {
        self.free(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const END: LogIndex = LogIndex(20);

    fn progress(flow: Flow, matched: u64, next: u64) -> Progress {
        Progress { matched: LogIndex(matched), next: LogIndex(next), flow }
    }

    /// Offers each of the entries in an append of its own, and returns those that may leave.
    fn offer(
        window: &mut SendWindow,
        progress: Progress,
        entries: impl IntoIterator<Item = u64>,
        bytes: usize,
    ) -> Vec<u64> {
        let span =
            |it| Span { prev: LogIndex(it - 1), last: LogIndex(it), bytes, is_stored: false };
        window.follow(progress);
        entries.into_iter().filter(|&it| window.admits(progress, span(it))).collect()
    }

    #[test]
    fn a_full_window_continues_where_it_stopped() {
        let window = &mut SendWindow::new(NodeBytes::default());
        let stream = |matched| progress(Flow::Stream, matched, 21);
        assert_eq!(offer(window, stream(0), 1..=20, MIB), [1, 2, 3, 4, 5, 6]);
        assert_eq!(window.due(stream(0), END), None);
        assert_eq!(offer(window, stream(2), [9, 6, 7, 8, 9], MIB), [7, 8]);
        window.end_pacing_at(stream(2), END);
        assert_eq!(window.cursor(), Some(LogIndex(8)));
        assert_eq!(offer(window, stream(8), 9..=20, 100).len(), 12);
        window.end_pacing_at(stream(8), END);
        assert_eq!(window.cursor(), None);
    }

    #[test]
    fn groups_share_the_limit_of_a_node_and_none_starves() {
        let node = NodeBytes::default();
        let [mut first, mut second] = [0; 2].map(|_| SendWindow::new(node.clone()));
        let stream = progress(Flow::Stream, 0, 21);
        assert_eq!(offer(&mut first, stream, 1..=20, MIB).len(), 6);
        assert_eq!(offer(&mut second, stream, 1..=20, MIB), [1]);
        drop(first);
        assert_eq!(second.due(stream, END), Some((END, 5 * MIB)));
    }

    #[test]
    fn a_bulky_probe_is_repeated_only_when_a_heartbeat_finds_it_lost() {
        let window = &mut SendWindow::new(NodeBytes::default());
        let probe = progress(Flow::Probe, 4, 5);
        assert_eq!(offer(window, probe, [5, 5], 100), [5, 5]);
        assert_eq!(offer(window, probe, [5, 6, 5], MIB), [5]);
        window.on_rejected(LogIndex(5), probe, probe);
        assert_eq!(window.due(probe, END), None, "the rejection is older than the probe");
        assert!(window.take_heartbeat());
        window.on_rejected(LogIndex(5), probe, probe);
        assert_eq!(offer(window, probe, [5, 5], MIB), [5]);
    }

    #[test]
    fn a_rejection_frees_what_was_lost_and_no_more() {
        let window = &mut SendWindow::new(NodeBytes::default());
        let (stream, probe) = (progress(Flow::Stream, 0, 21), progress(Flow::Probe, 0, 3));
        offer(window, stream, 1..=20, MIB);
        window.on_rejected(LogIndex(4), stream, probe);
        assert_eq!(window.due(probe, END), Some((LogIndex(3), 4 * MIB)));
    }

    #[test]
    fn a_heartbeat_does_not_overtake_bulky_reads_of_the_disk() {
        let mut window = SendWindow::new(NodeBytes::default());
        let span = Span { prev: LogIndex(0), last: LogIndex(2), bytes: MIB, is_stored: true };
        assert!(window.admits(progress(Flow::Stream, 0, 21), span));
        assert!(window.withholds() && window.take_heartbeat());
        assert_eq!(window.cursor(), Some(LogIndex(2)));
    }
}
