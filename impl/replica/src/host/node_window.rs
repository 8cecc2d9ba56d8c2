//! The send window of one node. All groups share it, because they share the connection to that node.
//!
//! A connection delivers in order, so the acknowledgement of an append frees the room of all earlier appends, whichever
//! group sent them and whether or not they arrived. While the window is full, the groups wait and take turns.

use crate::limits::{FULL_WINDOW_PROBE_INTERVAL, INFLIGHT_BYTES_MAX};
use ringleader_core::host::GroupId;
use ringleader_core::ids::Tick;
use std::collections::BTreeSet;

/// The number of bytes of entries that were sent to a node up to some point.
pub(super) type Offset = u64;

#[derive(Debug, Default)]
pub(super) struct NodeWindow {
    sent: Offset,
    /// Nothing up to here is in flight any more. Invariant: at most `sent`.
    acknowledged: Offset,
    waiting: BTreeSet<GroupId>,
    /// The next turn goes to the first waiting group from this number on.
    next_group: u64,
    /// Whether a group has a turn that it has not used yet.
    has_turn: bool,
    /// Since when the window has been full without an acknowledgement or a probe.
    stalled_since: Option<Tick>,
}

impl NodeWindow {
    fn is_full(&self) -> bool {
        self.sent - self.acknowledged >= INFLIGHT_BYTES_MAX as u64
    }

    /// Whether the calling group may send an append of any length.
    pub(super) fn is_open(&self) -> bool {
        self.has_turn || self.waiting.is_empty() && !self.is_full()
    }

    /// Counts an append, and returns the offset of its end.
    pub(super) fn on_sent(&mut self, bytes: usize) -> Offset {
        self.use_turn();
        self.sent += bytes as u64;
        self.sent
    }

    pub(super) fn on_acknowledged(&mut self, offset: Offset) {
        debug_assert!(offset <= self.sent, "offset {offset} was never sent");
        if offset > self.acknowledged {
            (self.acknowledged, self.stalled_since) = (offset, None);
        }
    }

    /// Queues a group for a turn.
    pub(super) fn wait(&mut self, group: GroupId) {
        self.waiting.insert(group);
    }

    /// Ends the present turn, if there is one, because its group has sent an append or begun to read one.
    pub(super) fn use_turn(&mut self) {
        if std::mem::take(&mut self.has_turn) {
            self.stalled_since = None;
        }
    }

    /// Ends the present turn, whether or not its group had anything to send.
    pub(super) fn end_turn(&mut self) {
        self.has_turn = false;
    }

    /// Begins the next turn, and returns its group.
    ///
    /// The appends that fill the window may be for a replica that never answers. So a full window still gives a turn
    /// now and then, like the window probe of TCP, and the acknowledgement of that append frees the whole window.
    pub(super) fn next_turn(&mut self, now: Tick) -> Option<GroupId> {
        if self.is_full()
            && now.0 < self.stalled_since.get_or_insert(now).0 + FULL_WINDOW_PROBE_INTERVAL.0
        {
            return None;
        }
        let group =
            *self.waiting.range(GroupId(self.next_group)..).next().or(self.waiting.first())?;
        self.waiting.remove(&group);
        (self.next_group, self.has_turn) = (group.0.wrapping_add(1), true);
        Some(group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_groups_take_turns() {
        let mut node = NodeWindow::default();
        (1..=3).for_each(|group| node.wait(GroupId(group)));
        for expected in [1, 2, 3, 1].map(GroupId) {
            assert!(!node.is_open());
            assert_eq!(node.next_turn(Tick(0)), Some(expected));
            assert!(node.is_open());
            let offset = node.on_sent(INFLIGHT_BYTES_MAX);
            node.wait(expected);
            assert_eq!(node.next_turn(Tick(0)), None);
            node.on_acknowledged(offset);
        }
    }

    #[test]
    fn a_replica_that_never_answers_does_not_block_the_other_groups() {
        let mut node = NodeWindow::default();
        node.on_sent(INFLIGHT_BYTES_MAX);
        (1..=2).for_each(|group| node.wait(GroupId(group)));
        assert_eq!(node.next_turn(Tick(0)), None);
        let later = FULL_WINDOW_PROBE_INTERVAL;
        assert_eq!(node.next_turn(later), Some(GroupId(1)));
        let offset = node.on_sent(100);
        assert_eq!(node.next_turn(later), None);
        node.on_acknowledged(offset);
        assert_eq!(node.next_turn(later), Some(GroupId(2)));
    }
}
