//! The worker for worlds that the tables of [`memo`](super::memo) do not cover. It computes each
//! step directly from the world's definition, which is several times slower.
//!
//! The tables look up a node's steps independently of the other nodes, and their rows have room for
//! five nodes. They therefore do not support larger worlds, prompt clocks, ordered links, failure
//! detectors, ids in messages, or a bound on the number of nodes that stop permanently.

use super::memo::{AnyWorker, TABLED_MAX};
use super::network::{EMPTY, LINKS_MAX};
use super::{ACTION_KINDS, NOBODY, NODES_MAX, State, World};
use crate::world::protocol::Protocol;
use ringleader_engine::search::Found;
use ringleader_engine::search::fingerprint::{Width, of_bytes};
use ringleader_engine::search::varint::{put_number, take_number};

impl<P: Protocol> World<P> {
    /// Returns whether the tables cover this world.
    pub(super) fn is_tabled(&self) -> bool {
        self.size().0 <= TABLED_MAX
            && self.stops == 0
            && !self.protocol.clocks().is_prompt()
            && !self.is_ordered()
            && self.extras.detector.is_none()
            && !self.renames_messages()
            && !(self.has_all_rates && self.protocol.clocks().lead().0 > 1)
    }
}

pub(super) struct Untabled<'w, P: Protocol> {
    pub(super) world: &'w World<P>,
    pub(super) width: Width,
}

impl<P: Protocol> Untabled<'_, P> {
    fn open(&self, packed: &[u8]) -> State {
        unpack(packed, self.world.size()).expect("packed by this world")
    }
}

impl<P: Protocol> AnyWorker for Untabled<'_, P> {
    fn start(&mut self, state: &State, found: &mut Found) {
        report(state, self.world.size(), self.width, found);
    }

    fn expand(&mut self, packed: &[&[u8]], found: &mut Found) {
        for packed in packed {
            self.world.successors(&self.open(packed), &mut |next, action, marks| {
                report(next, self.world.size(), self.width, found);
                let kind = action.kind().expect("what has successors is counted");
                found.taken(kind.into(), marks, ACTION_KINDS.len(), 1);
            });
        }
    }

    fn finish(&mut self, raw: &[&[u8]], each: &mut dyn FnMut(&[u8], u32)) {
        for packed in raw {
            each(packed, self.world.verdict(&self.open(packed)));
        }
    }
}

/// Packs a state with the given numbers of nodes and links, and adds it to `found` as a successor.
fn report(state: &State, (nodes, links): (usize, usize), width: Width, found: &mut Found) {
    let (start, rest) = (found.raw.len(), [state.ghost, state.crashes_left.into()]);
    for &word in state.nodes[..nodes].iter().chain(&state.links[..links]).chain(&rest) {
        put_number(&mut found.raw, word);
    }
    let fingerprint = of_bytes(&found.raw[start..], width);
    found.push(fingerprint);
}

/// Decodes a state that [`report`] packed, without evaluating its properties. Returns `None` if the
/// bytes are not a valid encoding.
pub(super) fn unpack(mut packed: &[u8], (nodes, links): (usize, usize)) -> Option<State> {
    let mut state = State {
        nodes: [NOBODY; NODES_MAX],
        links: [EMPTY; LINKS_MAX],
        ghost: 0,
        crashes_left: 0,
        verdict: 0,
    };
    for word in
        state.nodes[..nodes].iter_mut().chain(&mut state.links[..links]).chain([&mut state.ghost])
    {
        *word = take_number(&mut packed)?;
    }
    state.crashes_left = take_number(&mut packed)?.try_into().ok()?;
    packed.is_empty().then_some(state)
}
