//! What is asked of a node's state again and again, worked out once.

use crate::world::journal::Origin;
use crate::world::memo::signature::Shared;
use crate::world::network::{EMPTY, bundled, spoken_of};
use crate::world::protocol::Protocol;
use crate::world::reduce::obsolete_votes::Promises;
use crate::world::{NODES_MAX, World};
use std::sync::Mutex;

/// What is known of a node's state.
pub(in crate::world) struct Sheet {
    /// By receiver: [`crate::world::network::Ends::waiting`], where that is forgotten when it is spent.
    pub(in crate::world) waiting: [u32; NODES_MAX],
    pub(in crate::world) promises: Promises,
    /// The number of what everybody may learn from it without a message in the network.
    pub(in crate::world) rumour: u16,
    /// A bit for each of the first rumours from which it is known to learn nothing.
    pub(in crate::world) ignores: u16,
    /// Whether writes are on their way.
    pub(in crate::world) is_writing: bool,
    /// Whether its clock is never slow.
    pub(in crate::world) is_fast: bool,
    /// Of so many messages an opinion has to speak, to speak of all that waits.
    pub(in crate::world) messages: u32,
    /// By whether a crash may follow.
    pub(in crate::world) shared: [Mutex<Shared>; 2],
}

impl<P: Protocol> World<P> {
    pub(in crate::world) fn sheet(&self, number: u32) -> &Sheet {
        self.known.sheets.get_or_fill(number as usize, || {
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
            let rumour = self.rumours.number(self.protocol.hearsay(node));
            let ignored = (0..u16::BITS).zip(self.rumours.values()).filter(|(_, said)| {
                said.as_ref().is_none_or(|said| !self.protocol.minds_hearsay(node, said))
            });
            Sheet {
                waiting,
                promises: self.promises(number),
                rumour: u16::try_from(rumour)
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
