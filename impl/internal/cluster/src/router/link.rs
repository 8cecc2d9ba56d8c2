//! A *link* is the router's connection to one group, together with the router's client sessions in
//! that group.
//!
//! A session has at most one command outstanding. A link reuses the most recently freed session, so
//! the number of sessions that a group stores for this router equals the router's peak number of
//! concurrent writes to it.

use ringleader_group_state::NodeState;
use ringleader_node::{Handle, Node, Outcome, Reader};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::routing::Floor;
use ringleader_system::Random;
use ringleader_wire::Command;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

pub(super) struct Link {
    pub(super) group: GroupId,
    pub(super) reader: Reader<NodeState>,
    pub(super) hints: RefCell<Vec<NodeId>>,
    pub(super) floor: Cell<Floor>,
    handle: RefCell<Rc<Handle>>,
    free_sessions: RefCell<Vec<u128>>,
    /// The id of the newest session, once there is one.
    last_session: Cell<Option<u128>>,
}

/// Exclusive use of a session. Dropping the guard returns the session to its link.
pub(super) struct SessionGuard {
    pub(super) link: Rc<Link>,
    pub(super) session: u128,
}

impl Link {
    /// Creates a link to `group`. If `hints` is empty, the node searches for the group among all
    /// its peers.
    pub(super) fn new(node: &Node<NodeState>, group: GroupId, hints: &[NodeId]) -> Self {
        let hosted = node.group(group, hints);
        Self {
            group,
            reader: hosted.reader,
            hints: RefCell::new(hints.to_vec()),
            floor: Cell::default(),
            handle: RefCell::new(Rc::new(hosted.handle)),
            free_sessions: RefCell::default(),
            last_session: Cell::new(None),
        }
    }

    pub(super) fn handle(&self) -> Rc<Handle> {
        Rc::clone(&self.handle.borrow())
    }

    /// Sends a command to the group, without retrying.
    pub(super) async fn write(&self, entry: Command) -> Outcome {
        #[cfg(test)]
        if let Some(outcome) = super::tests::intercept(self.group, &entry).await {
            return outcome;
        }
        self.handle().write(entry).await
    }

    /// Sends a query to the group, without retrying.
    pub(super) async fn read(&self, query: Command, is_strong: bool) -> Outcome {
        let handle = self.handle();
        if is_strong { handle.read(query).await } else { handle.read_eventual(query).await }
    }

    pub(super) fn has_hints(&self) -> bool {
        !self.hints.borrow().is_empty()
    }

    pub(super) fn set_hints(&self, node: &Node<NodeState>, hints: &[NodeId]) {
        self.hints.replace(hints.to_vec());
        self.handle.replace(Rc::new(node.group(self.group, hints).handle));
    }

    pub(super) fn borrow_session(self: Rc<Self>) -> SessionGuard {
        let free = self.free_sessions.borrow_mut().pop();
        let session = free.unwrap_or_else(|| {
            let first = || u128::from_le_bytes(Random::secret());
            let new = self.last_session.get().map_or_else(first, |last| last.wrapping_add(1));
            self.last_session.set(Some(new));
            new
        });
        SessionGuard { link: self, session }
    }
}

impl Drop for SessionGuard {
    /// Frees the session, even if its command is still in flight. That is safe because the
    /// session's next command has a higher sequence number, so the group applies the earlier
    /// command either before the next one or never.
    fn drop(&mut self) {
        debug_assert!(
            !self.link.free_sessions.borrow().contains(&self.session),
            "two commands have used one session at the same time"
        );
        self.link.free_sessions.borrow_mut().push(self.session);
    }
}
