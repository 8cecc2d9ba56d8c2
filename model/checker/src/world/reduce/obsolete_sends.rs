//! What a node will say once its disk is ready.
//!
//! Such a message is forgotten like one in the network: when it is spent before it has left, and when the
//! same is on its way already, because saying a thing twice is saying it once. [`World::sift`] finds them.

use crate::world::World;
use crate::world::journal::Origin;
use crate::world::network::EMPTY;
use crate::world::protocol::Protocol;

impl<P: Protocol> World<P> {
    /// A node's state without a bundle of what it was going to say to another node.
    pub(in crate::world) fn silenced(&self, node: u32, to: u8, needless: u32) -> u32 {
        if needless == EMPTY {
            return node;
        }
        self.known.silenced.recall([node, to.into(), needless], || {
            let messages = self.bundles.get(needless).iter().map(|it| self.messages.get(it >> 1));
            let after = self.node(node).without_sends(&|receiver, message| {
                receiver.0 == to && messages.clone().any(|it| it == message)
            });
            self.number_node(after, Origin::Silenced { node, to, needless })
        })
    }
}
