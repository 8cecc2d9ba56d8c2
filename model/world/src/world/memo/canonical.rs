//! Computes a result for the canonical member of a symmetry class, and renames it for the others.
//!
//! With three nodes, up to 6 node states share one computation, and with five nodes up to 120.
//! `World::advance` does not use this shortcut, so a rule that depends on replica names makes the
//! two engines disagree.

use crate::world::World;
use crate::world::memo::signature::Shared;
use crate::world::protocol::Protocol;

/// A node state, expressed as a renaming of the canonical member of its symmetry class.
pub(in crate::world) struct Canonical<'w, P: Protocol> {
    world: &'w World<P>,
    node: u32,
    /// The canonical member of the class.
    first: u32,
    /// The permutation that turns `first` into `node`.
    permutation: usize,
}

impl<P: Protocol> World<P> {
    pub(in crate::world) fn canonical(&self, node: u32) -> Canonical<'_, P> {
        if self.symmetry.is_trivial() {
            return Canonical { world: self, node, first: node, permutation: 0 };
        }
        let (place, images) = self.member(node);
        Canonical { world: self, node, first: images[0], permutation: place.permutation.into() }
    }
}

impl<P: Protocol> Canonical<'_, P> {
    /// Returns a pair for each replica: its name in the canonical member, and its name in this node
    /// state.
    fn names(&self) -> impl Iterator<Item = (u8, u8)> {
        (0..).zip(self.world.permutations().get(self.permutation).iter().copied())
    }

    /// Returns the name that replica `id` has in the canonical member.
    fn there(&self, id: u8) -> u8 {
        self.names().find(|&(_, here)| here == id).expect("every node has a name").0
    }

    /// Renames `after`, a result computed for the canonical member, into the corresponding result
    /// for this node state.
    fn here(&self, after: u32) -> u32 {
        if self.permutation == 0 {
            return after;
        }
        if after == self.first {
            return self.node;
        }
        let (place, images) = self.world.member(after);
        images[self.world.permutations().in_turn(place.permutation.into(), self.permutation)]
    }

    /// Computes [`World::signatures`] through the canonical member.
    pub(in crate::world) fn signatures(&self, may_crash: bool, messages: u32) -> Shared {
        let known = self.world.signatures(self.first, may_crash, messages);
        let mut shared = known;
        for (there, here) in self.names() {
            shared.signatures[usize::from(here)] = known.signatures[usize::from(there)];
        }
        shared
    }

    /// Computes [`World::silenced`] through the canonical member.
    pub(in crate::world) fn silenced(&self, to: u8, needless: u32) -> u32 {
        self.here(self.world.silenced(self.first, self.there(to), needless))
    }

    /// Computes [`World::released`] through the canonical member.
    pub(in crate::world) fn released(&self, upto: u8) -> u32 {
        self.here(self.world.released(self.first, upto))
    }
}
