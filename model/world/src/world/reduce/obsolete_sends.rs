//! Drops obsolete messages that still wait for their sender's fsync.
//!
//! Such a message is dropped if it became obsolete before it was sent, or if an equal one is already
//! in flight, since the network is a set. [`World::sift`] finds them.

use crate::world::World;
use crate::world::journal::Origin;
use crate::world::network::EMPTY;
use crate::world::protocol::Protocol;

impl<P: Protocol> World<P> {
    /// Returns a node state without the waiting messages to node `to` that are in the bundle
    /// `needless`.
    pub(in crate::world) fn silenced(&self, node: u32, to: u8, needless: u32) -> u32 {
        if needless == EMPTY {
            return node;
        }
        self.known.silenced.get_or_compute([node, to.into(), needless], || {
            let messages = self.bundles.get(needless).iter().map(|it| self.messages.get(it >> 1));
            let after = self.node(node).without_sends(&|receiver, message| {
                receiver.0 == to && messages.clone().any(|it| it == message)
            });
            self.number_node(after, Origin::Silenced { node, to, needless })
        })
    }
}
