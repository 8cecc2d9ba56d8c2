//! What the health checks need to know about Dynamo mode.

use super::Kv;
use ringleader_protocols::dynamo::Layout;
use std::sync::Arc;

impl Kv {
    /// Returns the latest layout that this node or router knows.
    pub fn latest_layout(&self) -> Arc<Layout> {
        let own = self.local.as_ref().map(|it| it.layout());
        own.into_iter().chain(self.stored_layout().1).max_by_key(|it| it.epoch).unwrap_or_default()
    }

    /// Returns the size of the hints that this node holds for other nodes.
    pub fn hint_bytes(&self) -> u64 {
        self.local.as_ref().map_or(0, |it| it.driver.borrow().peer().hint_bytes())
    }

    /// Returns whether Dynamo mode has stopped on this node because of a failure.
    pub fn has_failed(&self) -> bool {
        self.local.as_ref().is_some_and(|it| it.driver.borrow().failure().is_some())
    }
}
