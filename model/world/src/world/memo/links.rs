//! The stages that apply moves and drop obsolete messages from the links that they touch.
//!
//! A link is looked up from the side of the node that moves, as if that node had the lower id. Half of
//! the key is then precomputed in the [`Move`], and the other half in the state's [`Frame`].

#![expect(clippy::needless_bitwise_bool, reason = "a branch that cannot be guessed costs more")]

use super::compact::Compact;
use super::stages::{Batch, Successor, ids};
use super::{GROUP_BITS, Move, TABLED_MAX, Tables, nth_other};
use crate::world::memo::cache::Key;
use crate::world::network::{EMPTY, ENDS, End, link};
use crate::world::step::UNEVENTFUL;
use prefetch_index::prefetch_index;
use std::hint::select_unpredictable;

/// The links of a state, as seen from each of its nodes.
#[derive(Clone, Copy)]
pub(super) struct Frame<const N: usize> {
    /// Each node's side of each of its links. Indexed by node, and then by [`nth_other`] using the
    /// names in the canonical member of that node's class.
    sides: [[Side; TABLED_MAX - 1]; N],
    /// The minimum of `NodeRow::horizon` over the state's nodes.
    horizon: [u32; 2],
    /// How many messages a signature must classify to cover this state.
    messages: u32,
}

/// A link, seen from one end.
#[derive(Clone, Copy, Default)]
#[repr(align(16))]
struct Side {
    bundle: u32,
    /// The link signatures of the other end, indexed by whether a crash may follow.
    signatures: [u32; 2],
    way: Way,
}

/// A link with its two ends in a particular order.
#[derive(Clone, Copy, Default)]
#[repr(align(4))]
struct Way {
    link: u8,
    ends: [u8; 2],
    /// Whether the first end has the higher id.
    is_down: bool,
}

impl Way {
    #[inline(always)]
    fn new(one: u8, other: u8) -> Self {
        Self { link: link(one, other).to_le_bytes()[0], ends: [one, other], is_down: one > other }
    }
}

/// A link of a successor that may hold obsolete messages.
#[derive(Clone, Copy, Default)]
pub(super) struct DirtyLink {
    key: Key<4>,
    of: u32,
    way: Way,
}

/// Obsolete messages that wait for an fsync at either end of a successor's link.
#[derive(Clone, Copy, Default)]
pub(super) struct ObsoleteSends {
    needless: [u32; 2],
    of: u32,
    way: Way,
}

impl<const N: usize> Frame<N> {
    pub(super) fn blank() -> Self {
        Self { sides: [[Side::default(); TABLED_MAX - 1]; N], horizon: [0; 2], messages: 0 }
    }
}

impl<const N: usize, const L: usize> Tables<'_, N, L> {
    #[inline(always)]
    pub(super) fn draw(&self, frame: &mut Frame<N>, state: &Compact<N, L>) {
        let (mut horizon, mut messages) = ([u32::MAX; 2], 0);
        for &node in &state.nodes {
            let row = &self.node_rows[node as usize];
            horizon = [horizon[0].min(row.horizon[0]), horizon[1].min(row.horizon[1])];
            messages = messages.max(row.messages);
        }
        for (&(low, high), &on_link) in ENDS.iter().zip(&state.links) {
            let row = &self.bundle_rows[on_link as usize];
            messages = messages.max(row.messages);
            for (id, other, bundle) in [(low, high, on_link), (high, low, row.flipped)] {
                let names = &self.renaming(state.nodes[usize::from(id)]).nodes;
                let nth = nth_other(names[usize::from(id)], names[usize::from(other)]);
                let said = &self.node_rows[state.nodes[usize::from(other)] as usize].signatures;
                let signatures = [said[0][nth_other(other, id)], said[1][nth_other(other, id)]];
                frame.sides[usize::from(id)][nth] =
                    Side { bundle, signatures, way: Way::new(id, other) };
            }
        }
        (frame.horizon, frame.messages) = (horizon, messages);
    }

    /// Applies each move to its node and to the history, and lists the links that may now hold
    /// obsolete messages.
    #[inline(never)]
    pub(super) fn take(&mut self, batch: &mut Batch<N, L>) {
        let Batch { states, frames, groups, successors, dirty_links, .. } = batch;
        let count = |group: u32| group % (1 << GROUP_BITS);
        let moves: u32 = groups.picked().iter().map(|it| count(it.0)).sum();
        successors.clear();
        dirty_links.expect(L * moves as usize);
        for &(group, of, id) in groups.picked() {
            let (before, frame) = (&states[of as usize], &mut frames[of as usize]);
            let renaming = self.renaming(before.nodes[usize::from(id)]);
            for by in (group >> GROUP_BITS..).take(count(group) as usize) {
                let it = &self.moves[by as usize];
                let crashes_left = before.crashes_left - u32::from(it.is_crash);
                let mode = usize::from(crashes_left > 0);
                if it.horizon.min(frame.horizon[mode]) <= it.messages.max(frame.messages) {
                    self.refresh_signatures((before, frame), (id, by), crashes_left > 0);
                }
                let it = &self.moves[by as usize];
                let node = self.moved(it, renaming);
                prefetch_index(&self.node_rows, node as usize);
                let is_last_crash = it.is_crash & (mode == 0);
                let is_changed = is_last_crash | (node != before.nodes[usize::from(id)]);
                let successor = super::short(successors.len());
                let mut mark = |is_dirty, words, way| {
                    dirty_links.push_if(
                        is_dirty,
                        DirtyLink { key: self.settled.prefetch(words), of: successor, way },
                    );
                };
                for (nth, side) in frame.sides[usize::from(id)][..N - 1].iter().enumerate() {
                    let words =
                        [side.bundle, it.sends[nth], it.signatures[nth], side.signatures[mode]];
                    mark(is_changed | (it.sends[nth] != EMPTY), words, side.way);
                }
                if is_last_crash {
                    self.mark_other_links(before, id, |words, way| mark(true, words, way));
                }
                let mut ghost = before.ghost;
                if it.events != UNEVENTFUL {
                    let work = || self.source.history(before.ghost, it.events);
                    ghost = self.histories.get_or_compute(&Key::new([ghost, it.events]), work);
                }
                successors.push(Successor {
                    state: Compact { ghost, crashes_left, ..*before },
                    of,
                    tally: it.tally,
                });
                successors[successor as usize].state.nodes[usize::from(id)] = node;
            }
        }
    }

    /// Marks the links that do not touch node `id`. If its crash was the last one allowed, messages
    /// on any link may have become obsolete.
    #[inline(always)]
    fn mark_other_links(&self, state: &Compact<N, L>, id: u8, mut mark: impl FnMut([u32; 4], Way)) {
        let signature = |of: u8, other: u8| {
            self.node_rows[state.nodes[usize::from(of)] as usize].signatures[0]
                [nth_other(of, other)]
        };
        for &(low, high) in &ENDS[..L + 1 - N] {
            let way @ Way { ends: [low, high], .. } =
                Way::new(low + u8::from(low >= id), high + u8::from(high >= id));
            mark(
                [
                    state.links[usize::from(way.link)],
                    EMPTY,
                    signature(low, high),
                    signature(high, low),
                ],
                way,
            );
        }
    }

    /// Extends the signatures in a frame and in a move of node `id`, so that they cover all
    /// messages of both.
    #[cold]
    fn refresh_signatures(
        &mut self,
        (state, frame): (&Compact<N, L>, &mut Frame<N>),
        (id, by): (u8, u32),
        may_crash: bool,
    ) {
        let Move { images, permutation, messages, .. } = self.moves[by as usize];
        let (messages, mode) = (messages.max(frame.messages), usize::from(may_crash));
        let moved = End {
            id: self.renaming(state.nodes[usize::from(id)]).nodes[usize::from(id)],
            node: self.images[images as usize + usize::from(permutation)],
        };
        for end in ids::<N>().zip(state.nodes).map(|(id, node)| End { id, node }).chain([moved]) {
            if self.node_rows[end.node as usize].horizon[mode] <= messages {
                self.fill_signatures(end, may_crash, messages);
            }
        }
        self.draw(frame, state);
        let (it, row) = (&mut self.moves[by as usize], &self.node_rows[moved.node as usize]);
        (it.signatures, it.horizon) = (row.signatures[mode], row.horizon[mode]);
    }

    /// Drops the obsolete messages on the dirty links.
    #[inline(never)]
    pub(super) fn settle(&mut self, batch: &mut Batch<N, L>) {
        batch.obsolete_sends.expect(batch.dirty_links.picked().len());
        for &DirtyLink { ref key, of, way } in batch.dirty_links.picked() {
            let state = &mut batch.successors[of as usize].state;
            let rest = self.settled.get(key).unwrap_or_else(|| {
                self.fill_settled(
                    key,
                    way.ends.map(|id| End { id, node: state.nodes[usize::from(id)] }),
                )
            });
            let bundle = select_unpredictable(way.is_down, rest.bundle[1], rest.bundle[0]);
            state.links[usize::from(way.link)] = bundle;
            prefetch_index(&self.bundle_rows, bundle as usize);
            let is_any = rest.needless[0] | rest.needless[1] != EMPTY;
            batch
                .obsolete_sends
                .push_if(is_any, ObsoleteSends { needless: rest.needless, of, way });
        }
    }

    /// Drops the obsolete messages that wait for an fsync.
    #[inline(never)]
    pub(super) fn silence(&mut self, batch: &mut Batch<N, L>) {
        let words = |nodes: &[u32; N], it: &ObsoleteSends, end: usize| {
            [nodes[usize::from(it.way.ends[end])], it.way.ends[1 - end].into(), it.needless[end]]
        };
        // Usually only one end has obsolete messages.
        let first = |it: &ObsoleteSends| usize::from(it.needless[0] == EMPTY);
        for it in batch.obsolete_sends.picked() {
            self.silenced.prefetch(words(
                &batch.successors[it.of as usize].state.nodes,
                it,
                first(it),
            ));
        }
        for it in batch.obsolete_sends.picked() {
            let nodes = &mut batch.successors[it.of as usize].state.nodes;
            for end in first(it)..=usize::from(it.needless[1] != EMPTY) {
                let (key, to) = (Key::new(words(nodes, it, end)), it.way.ends[1 - end]);
                let node = self.silenced.get(&key).unwrap_or_else(|| self.fill_silenced(&key, to));
                nodes[usize::from(it.way.ends[end])] = node;
                prefetch_index(&self.node_rows, node as usize);
            }
        }
    }
}
