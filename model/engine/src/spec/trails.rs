//! Records the step that first reached each visited state (its *trail*), in about two bytes per
//! state.
//!
//! States are numbered in order of discovery, so consecutive states usually have the same parent or
//! consecutive parents. Each entry therefore stores only the difference from the previous entry's
//! parent.

use crate::search::varint::{put_number, take_number};

/// The number of entries that share one offset. A lookup decodes at most this many entries.
const BLOCK: u32 = 64;

/// How a state was first reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trail {
    /// The number of the previous state. An initial state is its own parent.
    pub(super) parent: u32,
    /// The index of the action that leads here from the parent. For an initial state, its index
    /// among the initial states.
    pub(super) action: u32,
}

#[derive(Default)]
pub(super) struct Trails {
    bytes: Vec<u8>,
    /// The start offset of each block in `bytes`.
    offsets: Vec<usize>,
    count: u32,
    last_parent: u32,
}

impl Trails {
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.offsets[..])
    }

    /// Adds the trail of the next state.
    pub(super) fn push(&mut self, Trail { parent, action }: Trail) {
        assert!(self.count < u32::MAX - 1, "a `Spec` has fewer than 2^32 states");
        if self.count.is_multiple_of(BLOCK) {
            self.offsets.push(self.bytes.len());
            self.last_parent = 0;
        }
        put_number(&mut self.bytes, parent.wrapping_sub(self.last_parent));
        put_number(&mut self.bytes, action);
        (self.count, self.last_parent) = (self.count + 1, parent);
    }

    pub(super) fn get(&self, state: u32) -> Trail {
        let mut block = self.block(self.offsets[(state / BLOCK) as usize]);
        block.nth((state % BLOCK) as usize).expect("the state was visited")
    }

    pub(super) fn all(&self) -> Vec<Trail> {
        self.offsets.iter().flat_map(|&offset| self.block(offset)).collect()
    }

    /// Returns the index of an initial state, followed by the actions that lead from there to
    /// `state`.
    pub(super) fn path(&self, mut state: u32) -> Vec<u32> {
        let mut path = Vec::new();
        loop {
            let Trail { parent, action } = self.get(state);
            path.push(action);
            if std::mem::replace(&mut state, parent) == parent {
                path.reverse();
                return path;
            }
        }
    }

    fn block(&self, offset: usize) -> impl Iterator<Item = Trail> {
        let (mut rest, mut parent) = (&self.bytes[offset..], 0_u32);
        (0..BLOCK).map_while(move |_| {
            parent = parent.wrapping_add(take_number(&mut rest)?);
            Some(Trail { parent, action: take_number(&mut rest)? })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trails_come_back_also_when_parents_are_out_of_order() {
        let trail =
            |number: u32| Trail { parent: number * 7 % (number / 2 + 1), action: number % 300 };
        let mut trails = Trails::default();
        (0..1_000).for_each(|number| trails.push(trail(number)));
        assert_eq!(trails.all(), (0..1_000).map(trail).collect::<Vec<_>>());
        assert!((0..1_000).all(|number| trails.get(number) == trail(number)));
    }
}
