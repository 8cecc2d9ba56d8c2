//! Facts about a node state that are computed once and shared by all threads.

use crate::world::journal::Origin;
use crate::world::memo::signature::Shared;
use crate::world::network::{EMPTY, bundled, spoken_of};
use crate::world::protocol::Protocol;
use crate::world::reduce::obsolete_votes::Promises;
use crate::world::{NODES_MAX, World};
use std::sync::Mutex;

/// The facts about one node state.
pub(in crate::world) struct NodeFacts {
    /// For each receiver, the id of the bundle of messages that wait for this node's disk before
    /// they are sent (see [`crate::world::network::Ends::waiting`]). The bundles are empty unless
    /// the world forgets such messages once they are obsolete.
    pub(in crate::world) waiting: [u32; NODES_MAX],
    pub(in crate::world) promises: Promises,
    /// The id of the node's implicit message.
    pub(in crate::world) implicit: u16,
    /// One bit for each of the first 16 implicit messages, set if that message is known to have no
    /// effect on this node.
    pub(in crate::world) ignores: u16,
    /// Whether the node has pending writes.
    pub(in crate::world) is_writing: bool,
    /// Whether the node's clock must be fast in the next time step.
    pub(in crate::world) is_fast: bool,
    /// How many messages a signature must classify to cover those in `waiting`.
    pub(in crate::world) messages: u32,
    /// The node's link signatures, indexed by whether a crash may follow.
    pub(in crate::world) shared: [Mutex<Shared>; 2],
}

impl<P: Protocol> World<P> {
    pub(in crate::world) fn facts(&self, number: u32) -> &NodeFacts {
        self.known.facts.get_or_fill(number as usize, || {
            let node = self.node(number);
            let sends = node.sends_waiting().map(|(to, message)| (to, message.clone()));
            let waiting = if self.forgets_waiting {
                self.bundles_of(
                    |message, _| bundled(message, 0, 1),
                    sends,
                    |nth| Origin::Waiting { node: number, nth },
                )
            } else {
                [EMPTY; NODES_MAX]
            };
            let implicit = self.implicit_messages.number(self.protocol.hearsay(node));
            let ignored =
                (0..u16::BITS).zip(self.implicit_messages.values()).filter(|(_, said)| {
                    said.as_ref().is_none_or(|said| !self.protocol.minds_hearsay(node, said))
                });
            NodeFacts {
                waiting,
                promises: self.promises(number),
                implicit: u16::try_from(implicit)
                    .expect("at most 65,536 things are heard without a message"),
                ignores: ignored.map(|(bit, _)| 1 << bit).sum(),
                is_writing: !node.pending.is_empty(),
                is_fast: self.is_fast(node),
                messages: waiting
                    .map(|it| spoken_of(self.bundles.get(it)))
                    .into_iter()
                    .fold(0, u32::max),
                shared: Default::default(),
            }
        })
    }
}
