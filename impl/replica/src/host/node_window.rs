//! The send window of one node. All groups share it, because they share the connection to that node.
//!
//! A connection delivers in order. So when an append is acknowledged, no earlier append can still
//! be in flight, and the room of all of them is freed, whichever group sent them and whether or not
//! they arrived. While the window is full, the groups wait and then send in round-robin turns.

use crate::limits::{FULL_WINDOW_PROBE_INTERVAL, INFLIGHT_BYTES_MAX};
use ringleader_core::ids::Tick;
use ringleader_protocols::host::GroupId;
use std::collections::BTreeSet;

/// A position in the stream of entries sent to a node, as the total number of bytes sent so far.
pub(super) type Offset = u64;

#[derive(Debug, Default)]
pub(super) struct NodeWindow {
    sent: Offset,
    /// The offset up to which no bytes are in flight anymore. Invariant: at most `sent`.
    acknowledged: Offset,
    waiting: BTreeSet<GroupId>,
    /// The round-robin position. The next turn goes to the first waiting group whose id is at least
    /// this number.
    next_group: u64,
    /// Whether a group has a turn that it has not used yet.
    has_turn: bool,
    /// The time since which the window has been full, without an acknowledgment or a probe.
    stalled_since: Option<Tick>,
}

impl NodeWindow {
    fn is_full(&self) -> bool {
        self.sent - self.acknowledged >= INFLIGHT_BYTES_MAX as u64
    }

    /// Returns whether the calling group may send an append, regardless of the append's length.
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

    /// Ends the current turn, if there is one, because its group has sent an append or has begun to
    /// read one from the disk.
    pub(super) fn use_turn(&mut self) {
        if std::mem::take(&mut self.has_turn) {
            self.stalled_since = None;
        }
    }

    /// Ends the current turn, whether or not its group had anything to send.
    pub(super) fn end_turn(&mut self) {
        self.has_turn = false;
    }

    /// Begins the next turn, and returns its group.
    ///
    /// The window may be filled by appends for a replica that never answers. So even a full window
    /// gives a turn at intervals, like TCP's window probe. The acknowledgment of that append then
    /// frees the whole window.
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
