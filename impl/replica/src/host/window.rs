//! The send window of one follower, which bounds the bytes of entries in flight.
//!
//! The Raft machine limits only the number of entries in flight, because it does not know their
//! sizes. Its appends pass through unchanged until this window or [that of the
//! node](super::node_window) is full, or until the follower needs large appends to catch up.
//!
//! From then on the follower is *paced*. The window keeps a *cursor*, which is the last entry sent.
//! Only the append that continues at the cursor may be sent, and only when there is room for it.
//! Pacing ends when the cursor reaches the end of the log.
//!
//! Invariants:
//! * `WINDOW-1` no append in flight ends beyond the cursor. A heartbeat carries the cursor as its
//!   previous index, so the response either acknowledges everything in flight or reveals a loss.
//! * `WINDOW-2` a paced probe carries entries only after the follower has accepted a heartbeat at
//!   the cursor. The rejections of all earlier appends have arrived by then, so one loss causes one
//!   retransmission.

use super::node_window::{NodeWindow, Offset};
use crate::limits::{BULKY_APPEND_BYTES, INFLIGHT_BYTES_MAX};
use ringleader_core::group::{Flow, Progress};
use ringleader_core::ids::LogIndex;
use std::collections::VecDeque;

/// The index range and size of an append that carries entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) prev: LogIndex,
    pub(super) last: LogIndex,
    pub(super) bytes: usize,
    /// Whether the entries were read from the disk.
    pub(super) is_stored: bool,
}

/// An unacknowledged append.
#[derive(Clone, Copy, Debug)]
struct InFlight {
    last: LogIndex,
    bytes: usize,
    offset: Offset,
}

/// What a leader has in flight to one follower.
#[derive(Debug, Default)]
pub(super) struct SendWindow {
    /// The unacknowledged appends, oldest first. Their `last` indexes strictly increase, so the
    /// Raft machine's limit on entries in flight also bounds this queue.
    in_flight: VecDeque<InFlight>,
    bytes: usize,
    /// The node window's offset at the end of the abandoned appends. They may still occupy the
    /// connection, so their room is freed only by the next acknowledgment.
    abandoned: Offset,
    /// The last entry sent, while the follower is paced.
    cursor: Option<LogIndex>,
    /// Whether the follower has acknowledged the cursor since the cursor was set or moved back.
    is_confirmed: bool,
    /// Whether an append was withheld, and nothing has been sent since.
    owes_heartbeat: bool,
}

impl SendWindow {
    pub(super) fn cursor(&self) -> Option<LogIndex> {
        self.cursor
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.cursor.is_none()
    }

    /// Moves the cursor into the range that the Raft machine's `progress` allows, and abandons the
    /// appends beyond it.
    pub(super) fn follow(&mut self, progress: Progress) {
        let Some(cursor) = self.cursor else { return };
        let named = progress.next.previous();
        let cursor = if progress.flow == Flow::Probe {
            cursor.max(named)
        } else {
            cursor.clamp(progress.matched, named)
        };
        self.cursor = Some(cursor);
        self.abandon_after(cursor);
    }

    /// Returns the last entry that may be sent to a paced follower now, or `None` if no entry may
    /// be sent. `end` is the last entry of the log.
    pub(super) fn due(&self, progress: Progress, end: LogIndex) -> Option<LogIndex> {
        let last = if progress.flow == Flow::Probe && self.is_confirmed {
            progress.next.min(end)
        } else {
            progress.next.previous()
        };
        (self.cursor? < last && self.bytes < INFLIGHT_BYTES_MAX).then_some(last)
    }

    /// Returns whether an append may be sent, and if so counts it as in flight.
    pub(super) fn admits(&mut self, node: &mut NodeWindow, progress: Progress, span: Span) -> bool {
        // A disk read for a paced follower was started during its group's turn, so the resulting
        // append does not need another turn.
        let has_turn = node.is_open() || span.is_stored && self.cursor.is_some();
        if self.cursor.is_none() && self.needs_pacing(node, progress, span) {
            let sent = self.in_flight.back().map_or(span.prev, |it| it.last.max(span.prev));
            let cursor = if progress.flow == Flow::Probe { progress.next.previous() } else { sent };
            (self.cursor, self.is_confirmed) = (Some(cursor), false);
            self.follow(progress);
        }
        if let Some(cursor) = self.cursor {
            let may_leave =
                has_turn && span.prev == cursor && self.due(progress, span.last).is_some();
            self.owes_heartbeat = !may_leave;
            if !may_leave {
                return false;
            }
            self.cursor = Some(span.last);
        }
        let Span { last, bytes, .. } = span;
        let offset = node.on_sent(bytes);
        self.bytes += bytes;
        match self.in_flight.back_mut() {
            Some(earlier) if earlier.last >= last => {
                debug_assert_eq!(self.cursor, None, "WINDOW-1: entry {} is in flight", last.0);
                earlier.bytes += bytes;
            }
            _ => self.in_flight.push_back(InFlight { last, bytes, offset }),
        }
        true
    }

    fn needs_pacing(&self, node: &NodeWindow, progress: Progress, span: Span) -> bool {
        // These appends may be sent several times. The Raft machine repeats a probe with every
        // heartbeat, and a heartbeat can overtake an append that is still being read from the disk.
        let may_be_repeated = progress.flow == Flow::Probe || span.is_stored;
        may_be_repeated && span.bytes >= BULKY_APPEND_BYTES
            || self.bytes >= INFLIGHT_BYTES_MAX
            || !node.is_open() && self.bytes + span.bytes >= BULKY_APPEND_BYTES
    }

    /// Returns whether the follower is paced, in which case a heartbeat at the cursor replaces the caller's message.
    pub(super) fn withholds(&mut self) -> bool {
        self.owes_heartbeat = self.cursor.is_some();
        self.owes_heartbeat
    }

    /// Returns whether a heartbeat at the cursor must be sent now, and clears that flag.
    pub(super) fn take_heartbeat(&mut self) -> bool {
        std::mem::take(&mut self.owes_heartbeat)
    }

    /// Ends the pacing if everything up to `end`, the last entry of the log, was sent.
    pub(super) fn end_pacing_at(&mut self, progress: Progress, end: LogIndex) {
        self.cursor.take_if(|cursor| progress.flow == Flow::Stream && *cursor == end);
    }

    /// Frees the appends up to `matched`, which the follower has acknowledged.
    pub(super) fn on_appended(&mut self, node: &mut NodeWindow, matched: LogIndex) {
        while let Some(&InFlight { last, bytes, offset }) = self.in_flight.front()
            && last <= matched
        {
            self.in_flight.pop_front();
            self.bytes -= bytes;
            node.on_acknowledged(offset);
        }
        node.on_acknowledged(self.abandoned);
        self.is_confirmed |= self.cursor == Some(matched);
    }

    /// Rewinds the window after the follower has rejected the append that followed `prev`. `before`
    /// and `after` are the follower's progress before and after the Raft machine handled the
    /// rejection. A stale rejection changes nothing.
    pub(super) fn on_rejected(&mut self, prev: LogIndex, before: Progress, after: Progress) {
        // A rejected heartbeat at the cursor means that the probe was lost. The Raft machine
        // ignores that rejection, because it assumes that its heartbeats repeat the probe.
        let lacks_probe = self.cursor == Some(prev);
        if after.flow == Flow::Probe && (after != before || lacks_probe) {
            self.abandon_after(after.next.previous());
            self.cursor = self.cursor.and(Some(after.next.previous()));
            self.is_confirmed = false;
        }
    }

    fn abandon_after(&mut self, kept: LogIndex) {
        while let Some(&InFlight { last, bytes, offset }) = self.in_flight.back()
            && last > kept
        {
            self.in_flight.pop_back();
            self.bytes -= bytes;
            self.abandoned = self.abandoned.max(offset);
        }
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

    /// Offers each entry to the window in a separate append, and returns the entries that the
    /// window admits.
    fn offer(
        (window, node): (&mut SendWindow, &mut NodeWindow),
        progress: Progress,
        entries: impl IntoIterator<Item = u64>,
        bytes: usize,
    ) -> Vec<u64> {
        let span =
            |it| Span { prev: LogIndex(it - 1), last: LogIndex(it), bytes, is_stored: false };
        window.follow(progress);
        entries.into_iter().filter(|&it| window.admits(node, progress, span(it))).collect()
    }

    #[test]
    fn a_full_window_continues_where_it_stopped() {
        let (window, node) = &mut Default::default();
        let stream = |matched| progress(Flow::Stream, matched, 21);
        assert_eq!(offer((window, node), stream(0), 1..=20, MIB), [1, 2, 3, 4]);
        assert_eq!(window.due(stream(0), END), None);
        window.on_appended(node, LogIndex(2));
        assert_eq!(offer((window, node), stream(2), [7, 4, 5, 6, 7], MIB), [5, 6]);
        window.end_pacing_at(stream(2), END);
        assert_eq!(window.cursor(), Some(LogIndex(6)));
        window.on_appended(node, LogIndex(6));
        assert_eq!(offer((window, node), stream(6), 7..=20, 100).len(), 14);
        window.end_pacing_at(stream(6), END);
        assert_eq!(window.cursor(), None);
    }

    #[test]
    fn only_small_appends_pass_while_another_group_fills_the_window_of_the_node() {
        let (first, second, node) = &mut Default::default();
        let stream = progress(Flow::Stream, 0, 21);
        offer((first, node), stream, 1..=20, MIB);
        assert_eq!(offer((second, node), stream, [1, 2], 100), [1, 2]);
        assert_eq!(offer((second, node), stream, [3], MIB).first(), None);
        second.on_appended(node, LogIndex(1));
        assert_eq!(offer((second, node), stream, [3], MIB), [3]);
    }

    #[test]
    fn a_bulky_probe_is_sent_once_for_each_loss() {
        let (window, node) = &mut Default::default();
        let probe = progress(Flow::Probe, 4, 5);
        assert_eq!(offer((window, node), probe, [5, 5], 100), [5, 5]);
        for _ in 0..2 {
            assert_eq!(offer((window, node), probe, [5], MIB).first(), None);
            assert!(window.take_heartbeat());
            window.on_appended(node, LogIndex(4));
            assert_eq!(offer((window, node), probe, [5, 6, 5], MIB), [5]);
            window.on_rejected(LogIndex(5), probe, probe);
        }
    }

    #[test]
    fn rejected_appends_fill_the_window_of_the_node_until_the_next_acknowledgement() {
        let (window, node) = &mut Default::default();
        let (stream, probe) = (progress(Flow::Stream, 0, 21), progress(Flow::Probe, 0, 1));
        offer((window, node), stream, 1..=20, MIB);
        window.on_rejected(LogIndex(1), stream, probe);
        assert!(!node.is_open());
        window.on_appended(node, LogIndex(0));
        assert_eq!(offer((window, node), probe, 1..=20, MIB), [1]);
    }

    #[test]
    fn a_heartbeat_does_not_overtake_bulky_reads_of_the_disk() {
        let mut window = SendWindow::default();
        let span = Span { prev: LogIndex(0), last: LogIndex(2), bytes: MIB, is_stored: true };
        assert!(window.admits(&mut NodeWindow::default(), progress(Flow::Stream, 0, 21), span));
        assert!(window.withholds() && window.take_heartbeat());
        assert_eq!(window.cursor(), Some(LogIndex(2)));
    }
}
