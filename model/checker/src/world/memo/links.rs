//! The stages that take moves, and forget what is spent on the links that they touch.
//!
//! A link is looked up as its moving end sees it: as if that were the lower end. So the half of the key that
//! belongs to the move is ready in the [`Move`], and the half that belongs to the state in its [`Frame`].

#![expect(clippy::needless_bitwise_bool, reason = "a branch that cannot be guessed costs more")]

use super::compact::Compact;
use super::stages::{Batch, Successor, ids};
use super::{GROUP_BITS, Move, Shelves, nth_other};
use crate::world::NODES_MAX;
use crate::world::memo::cache::Key;
use crate::world::network::{EMPTY, ENDS, End, link};
use crate::world::step::UNEVENTFUL;
use prefetch_index::prefetch_index;
use std::hint::select_unpredictable;

/// What the nodes of a state see of their links.
#[derive(Clone, Copy)]
pub(super) struct Frame<const N: usize> {
    /// By node, and by [`nth_other`] under the names that the first member of its class uses.
    sides: [[Side; NODES_MAX - 1]; N],
    /// The least of those on their cards.
    horizon: [u32; 2],
    /// Of so many messages opinions have to speak here.
    messages: u32,
}

/// A link, seen from one end.
#[derive(Clone, Copy, Default)]
#[repr(align(16))]
struct Side {
    bundle: u32,
    /// Of the other end, by whether a crash may follow.
    opinions: [u32; 2],
    way: Way,
}

/// A link, and its ends in some order.
#[derive(Clone, Copy, Default)]
#[repr(align(4))]
struct Way {
    link: u8,
    ends: [u8; 2],
    /// Whether the first is the higher.
    is_down: bool,
}

impl Way {
    #[inline(always)]
    fn new(one: u8, other: u8) -> Self {
        Self { link: link(one, other).to_le_bytes()[0], ends: [one, other], is_down: one > other }
    }
}

/// On this link of a successor something may be spent.
#[derive(Clone, Copy, Default)]
pub(super) struct Doubt {
    key: Key<4>,
    of: u32,
    way: Way,
}

/// Some of what waits for the disks at the ends of a successor's link is needless.
#[derive(Clone, Copy, Default)]
pub(super) struct Silence {
    needless: [u32; 2],
    of: u32,
    way: Way,
}

impl<const N: usize> Frame<N> {
    pub(super) fn blank() -> Self {
        Self { sides: [[Side::default(); NODES_MAX - 1]; N], horizon: [0; 2], messages: 0 }
    }
}

impl<const N: usize, const L: usize> Shelves<'_, N, L> {
    #[inline(always)]
    pub(super) fn draw(&self, frame: &mut Frame<N>, state: &Compact<N, L>) {
        let (mut horizon, mut messages) = ([u32::MAX; 2], 0);
        for &node in &state.nodes {
            let card = &self.cards[node as usize];
            horizon = [horizon[0].min(card.horizon[0]), horizon[1].min(card.horizon[1])];
            messages = messages.max(card.messages);
        }
        for (&(low, high), &on_link) in ENDS.iter().zip(&state.links) {
            let label = &self.labels[on_link as usize];
            messages = messages.max(label.messages);
            for (id, other, bundle) in [(low, high, on_link), (high, low, label.flipped)] {
                let names = &self.renaming(state.nodes[usize::from(id)]).nodes;
                let nth = nth_other(names[usize::from(id)], names[usize::from(other)]);
                let said = &self.cards[state.nodes[usize::from(other)] as usize].opinions;
                let opinions = [said[0][nth_other(other, id)], said[1][nth_other(other, id)]];
                frame.sides[usize::from(id)][nth] =
                    Side { bundle, opinions, way: Way::new(id, other) };
            }
        }
        (frame.horizon, frame.messages) = (horizon, messages);
    }

    /// Takes each move as far as its node and the history go, and lists the links that it puts in doubt.
    #[inline(never)]
    pub(super) fn take(&mut self, batch: &mut Batch<N, L>) {
        let Batch { states, frames, groups, successors, doubts, .. } = batch;
        let count = |group: u32| group % (1 << GROUP_BITS);
        let moves: u32 = groups.picked().iter().map(|it| count(it.0)).sum();
        successors.clear();
        doubts.expect(L * moves as usize);
        for &(group, of, id) in groups.picked() {
            let (before, frame) = (&states[of as usize], &mut frames[of as usize]);
            let renaming = self.renaming(before.nodes[usize::from(id)]);
            for by in (group >> GROUP_BITS..).take(count(group) as usize) {
                let it = &self.moves[by as usize];
                let crashes_left = before.crashes_left - u32::from(it.is_crash);
                let mode = usize::from(crashes_left > 0);
                if it.horizon.min(frame.horizon[mode]) <= it.messages.max(frame.messages) {
                    self.ask_again((before, frame), (id, by), crashes_left > 0);
                }
                let it = &self.moves[by as usize];
                let node = self.moved(it, renaming);
                prefetch_index(&self.cards, node as usize);
                let is_last_crash = it.is_crash & (mode == 0);
                let is_changed = is_last_crash | (node != before.nodes[usize::from(id)]);
                let successor = super::short(successors.len());
                let mut doubt = |is_doubtful, words, way| {
                    doubts.push_if(
                        is_doubtful,
                        Doubt { key: self.settled.foresee(words), of: successor, way },
                    );
                };
                for (nth, side) in frame.sides[usize::from(id)][..N - 1].iter().enumerate() {
                    let words = [side.bundle, it.sends[nth], it.opinions[nth], side.opinions[mode]];
                    doubt(is_changed | (it.sends[nth] != EMPTY), words, side.way);
                }
                if is_last_crash {
                    self.doubt_others(before, id, |words, way| doubt(true, words, way));
                }
                let mut ghost = before.ghost;
                if it.events != UNEVENTFUL {
                    let work = || self.source.history(before.ghost, it.events);
                    ghost = self.histories.recall(&Key::new([ghost, it.events]), work);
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

    /// After the last crash, of node `id`, every message is in question: also on the links among the others.
    #[inline(always)]
    fn doubt_others(&self, state: &Compact<N, L>, id: u8, mut doubt: impl FnMut([u32; 4], Way)) {
        let opinion = |of: u8, other: u8| {
            self.cards[state.nodes[usize::from(of)] as usize].opinions[0][nth_other(of, other)]
        };
        for &(low, high) in &ENDS[..L + 1 - N] {
            let way @ Way { ends: [low, high], .. } =
                Way::new(low + u8::from(low >= id), high + u8::from(high >= id));
            doubt(
                [state.links[usize::from(way.link)], EMPTY, opinion(low, high), opinion(high, low)],
                way,
            );
        }
    }

    /// Brings the opinions in a frame, and in a move of node `id`, up to the messages of both.
    #[cold]
    fn ask_again(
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
            if self.cards[end.node as usize].horizon[mode] <= messages {
                self.fill_opinions(end, may_crash, messages);
            }
        }
        self.draw(frame, state);
        let (it, card) = (&mut self.moves[by as usize], &self.cards[moved.node as usize]);
        (it.opinions, it.horizon) = (card.opinions[mode], card.horizon[mode]);
    }

    /// Forgets what is spent on the links in doubt.
    #[inline(never)]
    pub(super) fn settle(&mut self, batch: &mut Batch<N, L>) {
        batch.silences.expect(batch.doubts.picked().len());
        for &Doubt { ref key, of, way } in batch.doubts.picked() {
            let state = &mut batch.successors[of as usize].state;
            let rest = self.settled.get(key).unwrap_or_else(|| {
                self.fill_settled(
                    key,
                    way.ends.map(|id| End { id, node: state.nodes[usize::from(id)] }),
                )
            });
            let bundle = select_unpredictable(way.is_down, rest.bundle[1], rest.bundle[0]);
            state.links[usize::from(way.link)] = bundle;
            prefetch_index(&self.labels, bundle as usize);
            let is_any = rest.needless[0] | rest.needless[1] != EMPTY;
            batch.silences.push_if(is_any, Silence { needless: rest.needless, of, way });
        }
    }

    /// Forgets what waits for disks in vain.
    #[inline(never)]
    pub(super) fn silence(&mut self, batch: &mut Batch<N, L>) {
        let words = |nodes: &[u32; N], it: &Silence, end: usize| {
            [nodes[usize::from(it.way.ends[end])], it.way.ends[1 - end].into(), it.needless[end]]
        };
        // Mostly it is one end.
        let first = |it: &Silence| usize::from(it.needless[0] == EMPTY);
        for it in batch.silences.picked() {
            self.silenced.foresee(words(
                &batch.successors[it.of as usize].state.nodes,
                it,
                first(it),
            ));
        }
        for it in batch.silences.picked() {
            let nodes = &mut batch.successors[it.of as usize].state.nodes;
            for end in first(it)..=usize::from(it.needless[1] != EMPTY) {
                let (key, to) = (Key::new(words(nodes, it, end)), it.way.ends[1 - end]);
                let node = self.silenced.get(&key).unwrap_or_else(|| self.fill_silenced(&key, to));
                nodes[usize::from(it.way.ends[end])] = node;
                prefetch_index(&self.cards, node as usize);
            }
        }
    }
}
