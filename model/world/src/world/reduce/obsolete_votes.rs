//! Erases a vote once no candidate can ask for a vote in that term, so that equivalent states are equal.

use crate::world::journal::Origin;
use crate::world::network::ENDS;
use crate::world::protocol::Protocol;
use crate::world::{LINKS_MAX, NODES_MAX, State, World};

/// A summary of the promises (such as votes) that a node may still request, and of those that it
/// holds.
#[derive(Clone, Copy, Default)]
pub(in crate::world) struct Promises {
    /// The term up to which the node will send no new requests for promises, indexed by whether a
    /// crash may follow.
    pub(in crate::world) asked_upto: [u8; 2],
    /// The term up to which the node has no promises to forget.
    pub(in crate::world) promised_after: u8,
}

/// Converts a term to a byte, saturating. Models have few terms, and a saturated term is safe
/// because it only causes less to be forgotten.
fn short(term: u64) -> u8 {
    u8::try_from(term).unwrap_or(u8::MAX)
}

/// Returns, for each node, the term up to which no node will ask it for a promise. Takes each
/// node's [`Promises::asked_upto`] and each link's [`World::asks_after`].
#[inline(always)]
#[expect(clippy::inline_always, reason = "with constant lengths it has no loop")]
pub(in crate::world) fn unasked(asked_upto: &[u8], asks_after: &[[u8; 2]]) -> [u8; NODES_MAX] {
    let mut upto = [u8::MAX; NODES_MAX];
    for (&(low, high), [up, down]) in ENDS.iter().zip(asks_after) {
        let (low, high) = (usize::from(low), usize::from(high));
        upto[high] = upto[high].min(asked_upto[low]).min(*up);
        upto[low] = upto[low].min(asked_upto[high]).min(*down);
    }
    upto
}

impl<P: Protocol> World<P> {
    /// Erases from every node the promises that no node can request anymore.
    pub(in crate::world) fn forget_promises(&self, next: &mut State) {
        let (nodes, links) = self.size();
        let (mut asked_upto, mut asks_after) = ([0; NODES_MAX], [[0; 2]; LINKS_MAX]);
        for (upto, &node) in asked_upto.iter_mut().zip(&next.nodes[..nodes]) {
            *upto = self.facts(node).promises.asked_upto[usize::from(next.crashes_left > 0)];
        }
        for (after, &bundle) in asks_after.iter_mut().zip(&next.links[..links]) {
            *after = self.asks_after(bundle);
        }
        let unasked = unasked(&asked_upto, &asks_after[..links]);
        for (node, upto) in next.nodes[..nodes].iter_mut().zip(unasked) {
            if upto > self.facts(*node).promises.promised_after {
                *node = self.released(*node, upto);
            }
        }
    }

    /// Returns a node state without its promises in terms up to `upto`.
    pub(in crate::world) fn released(&self, node: u32, upto: u8) -> u32 {
        self.known.released.get_or_compute([node, upto.into()], || {
            let after = self.protocol.forget_promises(self.node(node), upto.into());
            self.audit.note_forgetting(after != *self.node(node));
            self.number_node(after, Origin::Released { node, upto })
        })
    }

    pub(in crate::world) fn promises(&self, node: u32) -> Promises {
        if !self.keeps_promises {
            return Promises { asked_upto: [0; 2], promised_after: u8::MAX };
        }
        let viewed @ (node, _) = self.viewed(node);
        let forgets = |upto: &u8| self.protocol.forget_promises(node, (*upto).into()) != *node;
        let first = if forgets(&u8::MAX) { (1..=u8::MAX).find(forgets) } else { None };
        Promises {
            asked_upto: [false, true].map(|it| short(self.protocol.asked_upto(viewed, it))),
            promised_after: first.map_or(u8::MAX, |first| first - 1),
        }
    }

    /// Returns the term up to which a bundle's messages request no promises: first for the messages
    /// from the lower end, and then for those from the higher end.
    pub(in crate::world) fn asks_after(&self, bundle: u32) -> [u8; 2] {
        [0, 1].map(|sender| {
            let messages = self.bundles.get(bundle).iter().filter(|it| *it & 1 == sender);
            let terms = messages.filter_map(|it| self.protocol.asks_in(self.messages.get(it >> 1)));
            terms.min().map_or(u8::MAX, short).saturating_sub(1)
        })
    }
}
