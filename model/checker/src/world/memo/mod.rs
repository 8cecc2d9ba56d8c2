//! Memoized successor generation.
//!
//! A global state is a tuple of interned ids: one per node, one per link (the set of messages in
//! flight between two nodes, a *bundle*), and one for the client history. Millions of global states
//! are combinations of far fewer node states and bundles, and a transition changes only one node
//! and its links. So the protocol's `step` runs once per pair of node state and input, and every
//! later occurrence of that pair is a table lookup. Each search thread owns a worker with private
//! tables. On a miss it asks the world (its [`Source`]) and stores the answer. A worker knows
//! nothing about the protocol, and is compiled once per node count so that its loops are unrolled.
//!
//! # One transition
//!
//! Node 0 is a candidate, and its vote request (message 7) is in flight to node 1. The ids are
//! examples.
//!
//! ```text
//!          nodes          links 0-1, 0-2, 1-2    history
//! before   [41, 12, 13]   [5, 5, 0]              0          bundle 5 = {7}, bundle 0 = {}
//! after    [41, 58, 13]   [9, 5, 0]              0          bundle 9 = {8}, the vote
//! ```
//!
//! 1. **List the inputs.** Bundle 5 holds message 7 for node 1, so "deliver 7 from node 0" is one.
//! 2. **Look up the local step.** The key is the input and the symmetry class of node state 12,
//!    which is the set of its images under all renamings of the replicas. The value is a [`Move`]:
//!    the next node state is 58, and it sends message 8 to node 0. Only a miss runs `step`, on the
//!    canonical member of the class; the result is renamed for the others ([`canonical`]).
//! 3. **Update the history**, by a lookup of (history, events). This step has no client events.
//! 4. **Update the links of node 1.** Link 0-1 would now hold {7, 8}, but message 7 is obsolete:
//!    delivering it again would only repeat the vote. Obsolescence depends on the two nodes only
//!    through how each classifies each message, its link [`signature`], which many node states
//!    share. So the key is (old bundle, sent bundle, both signatures), and the value is bundle 9.
//! 5. **Reduce the nodes.** Two more lookups drop obsolete messages that still wait for an fsync,
//!    and votes that no candidate can ask for any more.
//! 6. **Canonicalize and fingerprint.** The smallest renaming of the new tuple goes to the visited
//!    set. If it is new, its properties are evaluated, again by lookup.
//!
//! The tables exceed the CPU caches, so [`stages`] and [`links`] run each of these steps for a batch
//! of states and prefetch what the next step reads.
//!
//! # Why the result can be trusted
//!
//! `World::advance` defines a transition without these per-thread tables, signatures or canonical
//! members, and stateright's checker calls it. Tests and `verify` compare the state counts of the
//! two, and every counterexample is replayed through `World::advance` before it is reported.

#![expect(
    clippy::inline_always,
    reason = "a step is many small look-ups: calls cost more than they"
)]

mod cache;
mod canonical;
mod compact;
pub(super) mod facts;
pub(super) mod intern;
mod links;
pub(super) mod signature;
mod stages;

pub(in crate::world) use compact::unpack;

use crate::engine::Found;
use crate::engine::fingerprint::Width;
use crate::world::memo::cache::{Cache, Half, Key};
use crate::world::memo::facts::Sheet;
use crate::world::memo::signature::Shared;
use crate::world::network::{EMPTY, End, Settled, spoken_of};
use crate::world::reduce::obsolete_votes::Promises;
use crate::world::reduce::symmetry::{Place, Renaming, Symmetry};
use crate::world::step::Outcome;
use crate::world::verdict::{Part, Subject};
use crate::world::{Action, NODES_MAX, State};
use compact::Compact;
use stages::Batch;

/// Actions that are looked up together.
#[derive(Clone, Debug)]
pub(in crate::world) enum Topic {
    /// What a node does or suffers by itself.
    Own(u8),
    /// This one, if it can happen.
    One(u8, Action),
}

/// What a desk has to know of its world from the start.
#[derive(Clone, Copy)]
pub(in crate::world) struct Rules<'w> {
    pub(in crate::world) nodes: u8,
    pub(in crate::world) symmetry: &'w Symmetry,
    /// In how many ways time may pass.
    pub(in crate::world) ways: u8,
    pub(in crate::world) is_prompt: bool,
    pub(in crate::world) hurries_writes: bool,
    pub(in crate::world) keeps_promises: bool,
    /// By [`Part`]: whether any property belongs to it.
    pub(in crate::world) parts: [bool; 2],
}

/// The world, without its types. Each method but the first two answers as the world's of the same name, some
/// by way of the node's class.
pub(in crate::world) trait Source: Sync {
    /// The actions of a topic that change anything, with their outcomes.
    fn moves(&self, state: &State, topic: Topic, each: &mut dyn FnMut(&Action, Outcome));
    /// The representative of each successor, with its action and the marks that were hit.
    fn successors(&self, state: &State, each: &mut dyn FnMut(&State, &Action, u32));
    fn sheet(&self, node: u32) -> &Sheet;
    fn member(&self, node: u32) -> (Place, &[u32]);
    fn outline(&self, node: u32) -> u32;
    fn opinions(&self, node: u32, may_crash: bool, messages: u32) -> Shared;
    fn settle_by_opinions(&self, bundles: [u32; 2], ends: [End; 2], opinions: [u32; 2]) -> Settled;
    fn silenced(&self, node: u32, to: u8, needless: u32) -> u32;
    fn released(&self, node: u32, upto: u8) -> u32;
    fn history(&self, ghost: u32, events: u32) -> u32;
    fn bundle(&self, bundle: u32) -> &[u32];
    fn flipped(&self, bundle: u32) -> u32;
    fn asks_after(&self, bundle: u32) -> [u8; 2];
    fn judge(&self, part: Part, subject: &Subject) -> u32;
}

/// A desk for any number of nodes: see the methods of [`crate::engine::Explore`].
pub(in crate::world) trait AnyDesk: Send {
    fn start(&mut self, state: &State, found: &mut Found);
    fn expand(&mut self, packed: &[&[u8]], found: &mut Found);
    fn finish(&mut self, raw: &[&[u8]], each: &mut dyn FnMut(&[u8], u32));
}

/// A desk with nothing on it.
pub(in crate::world) fn new<'w>(
    source: &'w dyn Source,
    rules: Rules<'w>,
    width: Width,
) -> Box<dyn AnyDesk + 'w> {
    const _: () = assert!(NODES_MAX == 5);
    match rules.nodes {
        1 => Box::new(Desk::<1, 0>::new(source, rules, width)),
        2 => Box::new(Desk::<2, 1>::new(source, rules, width)),
        3 => Box::new(Desk::<3, 3>::new(source, rules, width)),
        4 => Box::new(Desk::<4, 6>::new(source, rules, width)),
        _ => Box::new(Desk::<5, 10>::new(source, rules, width)),
    }
}

/// Stands for a number that nobody has asked for yet.
const UNASKED: u32 = u32::MAX;

/// What is known of a node's state: one line of the processor's cache.
#[derive(Clone, Copy, Default)]
#[repr(align(64))]
struct Card {
    /// By whether a crash may follow, and by [`nth_other`].
    opinions: [[u32; NODES_MAX - 1]; 2],
    /// By whether a crash may follow: it shares those if fewer messages than this are in question.
    horizon: [u32; 2],
    /// Where the images of its class begin.
    images: u32,
    /// Its [`Place`].
    class: u32,
    permutation: u8,
    /// This and all that follows: as in the [`Sheet`] of any member of its class.
    messages: u32,
    rumour: u16,
    ignores: u16,
    promises: Promises,
    is_writing: bool,
    is_fast: bool,
    /// Whether they were copied from there yet.
    is_filled: bool,
}

const _: () = assert!(size_of::<Card>() == 64);

/// The place of `other` among the nodes that are not `id`.
#[inline(always)]
fn nth_other(id: u8, other: u8) -> usize {
    usize::from(other - u8::from(other > id)) % (NODES_MAX - 1)
}

/// What is known of a bundle.
#[derive(Clone, Copy)]
#[repr(align(16))]
struct Label {
    /// Where its messages begin; [`UNASKED`] until it is met.
    start: u32,
    count: u16,
    asks_after: [u8; 2],
    /// Of so many messages an opinion has to speak, to speak of these.
    messages: u32,
    flipped: u32,
}

const NO_LABEL: Label =
    Label { start: UNASKED, count: 0, asks_after: [0; 2], messages: 0, flipped: 0 };

/// One thing that may happen to the first member of a class.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Move {
    /// Where the images of the class of its next state begin, and the permutation that leads to that.
    images: u32,
    permutation: u8,
    /// By [`nth_other`]: what it sends, as if it were the lower end of each link.
    sends: [u32; NODES_MAX - 1],
    /// As on the [`Card`] of its next state, when that was looked at last.
    opinions: [u32; NODES_MAX - 1],
    horizon: u32,
    /// As in its [`Outcome`].
    events: u32,
    /// Of so many messages opinions have to speak, for what it sends and what then waits.
    messages: u32,
    /// Where its kind and its marks are counted.
    tally: u16,
    is_crash: bool,
}

/// What comes of a link, as [`Settled`] says it if the end that moved is the lower.
#[derive(Clone, Copy, Default)]
struct Rest {
    /// What is on its way: if that end is the lower, and if it is the higher.
    bundle: [u32; 2],
    needless: [u32; 2],
}

/// How often actions of a kind hit these marks.
struct Tally {
    kind: u8,
    marks: u32,
    count: u64,
}

/// Moves that a desk keeps before it forgets them all; half of what a [`Group`] can name.
const MOVES_MAX: usize = 1 << 22;

/// Where the moves of a topic stand: their number in the lowest [`GROUP_BITS`], above it the first.
type Group = u32;
const GROUP_BITS: u32 = 9;

/// For worlds of `N` nodes and `L` links.
struct Desk<'w, const N: usize, const L: usize> {
    shelves: Shelves<'w, N, L>,
    batch: Batch<N, L>,
    width: Width,
}

/// What a desk has looked up before. Every node and bundle that it puts into a state has its card or label.
/// Full tables are emptied: together they stay below 1 GiB, and cards and labels come on top.
struct Shelves<'w, const N: usize, const L: usize> {
    source: &'w dyn Source,
    rules: Rules<'w>,
    /// By the number of a node's state.
    cards: Vec<Card>,
    /// Likewise; [`UNASKED`] until a state with it is judged.
    outlines: Vec<u32>,
    /// Those of one class after another, by permutation.
    images: Vec<u32>,
    /// By the number of a bundle.
    labels: Vec<Label>,
    messages: Vec<u32>,
    /// By class, topic, and what else that depends on.
    groups: Cache<3, Group>,
    moves: Vec<Move>,
    tallies: Vec<Tally>,
    /// By what was on a link, what one end sent there, and the opinions of that end and of the other.
    settled: Cache<4, Rest, Half>,
    /// By node, receiver, and needless bundle.
    silenced: Cache<3, u32>,
    /// By node and term.
    released: Cache<2, u32>,
    /// By history and events.
    histories: Cache<2, u32>,
    /// By [`Part`], then by history, silence, and nodes or outlines.
    verdicts: [Cache<{ NODES_MAX + 2 }, u32, Half>; 2],
}

impl<'w, const N: usize, const L: usize> Desk<'w, N, L> {
    fn new(source: &'w dyn Source, rules: Rules<'w>, width: Width) -> Self {
        assert_eq!(usize::from(rules.nodes), N, "a world has at least one node");
        let shelves = Shelves {
            source,
            rules,
            cards: Vec::new(),
            outlines: Vec::new(),
            images: Vec::new(),
            labels: Vec::new(),
            messages: Vec::new(),
            groups: Cache::with_bits(24),
            moves: Vec::new(),
            tallies: Vec::new(),
            settled: Cache::with_bits(23),
            silenced: Cache::with_bits(21),
            released: Cache::with_bits(21),
            histories: Cache::with_bits(20),
            verdicts: [(); 2].map(|()| Cache::with_bits(21)),
        };
        Self { shelves, batch: Batch::default(), width }
    }
}

/// The place of a number in a list that grows to hold it.
fn grown<T: Clone>(list: &mut Vec<T>, number: u32, blank: T) -> &mut T {
    list.resize(list.len().max(number as usize + 1), blank);
    &mut list[number as usize]
}

fn short(count: usize) -> u32 {
    u32::try_from(count).expect("what a thread keeps is bounded")
}

impl<'w, const N: usize, const L: usize> Shelves<'w, N, L> {
    /// Sees to it that a node has its card.
    #[inline(always)]
    fn meet_node(&mut self, node: u32) -> u32 {
        if !self.cards.get(node as usize).is_some_and(|card| card.is_filled) {
            self.fill_cards(node);
        }
        node
    }

    /// Makes the cards of a node's whole class.
    #[cold]
    fn fill_cards(&mut self, node: u32) {
        let (Place { class, .. }, images) = self.source.member(node);
        let Sheet { messages, rumour, ignores, promises, is_writing, is_fast, .. } =
            *self.source.sheet(images[0]);
        let card = Card {
            images: short(self.images.len()),
            class,
            messages,
            rumour,
            ignores,
            promises,
            is_writing,
            is_fast,
            is_filled: true,
            ..Card::default()
        };
        self.images.extend(images);
        for (&image, permutation) in images.iter().zip(0..) {
            *grown(&mut self.cards, image, Card::default()) = Card { permutation, ..card };
        }
    }

    /// Sees to it that a bundle has its label.
    #[inline(always)]
    fn meet_bundle(&mut self, bundle: u32) -> u32 {
        if self.labels.get(bundle as usize).is_none_or(|label| label.start == UNASKED) {
            self.fill_label(bundle);
        }
        bundle
    }

    #[cold]
    fn fill_label(&mut self, bundle: u32) {
        let (start, messages) = (short(self.messages.len()), self.source.bundle(bundle));
        self.messages.extend(messages);
        *grown(&mut self.labels, bundle, NO_LABEL) = Label {
            start,
            count: u16::try_from(messages.len()).expect("a link has few messages"),
            asks_after: self.source.asks_after(bundle),
            messages: spoken_of(messages),
            flipped: self.source.flipped(bundle),
        };
    }

    #[inline(always)]
    fn outline(&mut self, node: u32) -> u32 {
        match self.outlines.get(node as usize) {
            Some(&outline) if outline != UNASKED => outline,
            Some(_) | None => self.fill_outline(node),
        }
    }

    #[cold]
    fn fill_outline(&mut self, node: u32) -> u32 {
        let outline = self.source.outline(node);
        *grown(&mut self.outlines, node, UNASKED) = outline;
        outline
    }

    #[cold]
    fn fill_opinions(&mut self, End { id, node }: End, may_crash: bool, messages: u32) {
        let shared = self.source.opinions(node, may_crash, messages);
        let (card, mode) = (&mut self.cards[node as usize], usize::from(may_crash));
        for other in (0..self.rules.nodes).filter(|&other| other != id) {
            card.opinions[mode][nth_other(id, other)] = shared.opinions[usize::from(other)];
        }
        card.horizon[mode] = shared.messages.map_or(0, |asked| asked + 1);
    }

    /// How the first member of its class becomes this node.
    #[inline(always)]
    fn renaming(&self, node: u32) -> &'w Renaming {
        &self.rules.symmetry.renamings[usize::from(self.cards[node as usize].permutation)]
    }

    /// Works out the moves of a topic of node `id`, under the names that the first member of its class uses.
    #[cold]
    fn fill_group(&mut self, key: &Key<3>, state: &Compact<N, L>, id: u8) -> Group {
        let (source, start, node) = (self.source, self.moves.len(), state.nodes[usize::from(id)]);
        // Of the other nodes only the rumours matter, and those mention no names.
        let (names, mut there) = (self.renaming(node).nodes, *state);
        (0..N).for_each(|at| there.nodes[usize::from(names[at])] = state.nodes[at]);
        let id = names[usize::from(id)];
        there.nodes[usize::from(id)] = self.images[self.cards[node as usize].images as usize];
        let topic = Action::of_code(key.words[1]).map_or(Topic::Own(id), |it| Topic::One(id, it));
        source.moves(&there.state(), topic, &mut |action, outcome| {
            let node = self.meet_node(outcome.node);
            let Card { images, permutation, messages, .. } = self.cards[node as usize];
            let mut it = Move {
                images,
                permutation,
                sends: [EMPTY; NODES_MAX - 1],
                opinions: [UNASKED; NODES_MAX - 1],
                horizon: 0,
                events: outcome.events,
                messages,
                tally: self.tally(action, outcome.marks),
                is_crash: matches!(action, Action::Crash(_)),
            };
            for to in (0..self.rules.nodes).filter(|&to| to != id) {
                let sent = self.meet_bundle(outcome.sends[usize::from(to)]);
                let Label { messages, flipped, .. } = self.labels[sent as usize];
                it.sends[nth_other(id, to)] = if id < to { sent } else { flipped };
                it.messages = it.messages.max(messages);
            }
            self.moves.push(it);
        });
        let count = short(self.moves.len() - start);
        assert!(count < 1 << GROUP_BITS, "at most 511 things may happen to a node by itself");
        self.groups.put(key, short(start << GROUP_BITS) | count)
    }

    /// Where actions like this one are counted.
    fn tally(&mut self, action: &Action, marks: u32) -> u16 {
        let kind = action.kind().expect("what has successors is counted");
        let known = self.tallies.iter().position(|it| (it.kind, it.marks) == (kind, marks));
        let place = known.unwrap_or_else(|| {
            self.tallies.push(Tally { kind, marks, count: 0 });
            self.tallies.len() - 1
        });
        u16::try_from(place).expect("few marks are hit together")
    }

    #[cold]
    fn fill_settled(&mut self, key: &Key<4>, ends: [End; 2]) -> Rest {
        let [bundle, sent, own, other] = key.words;
        let Settled { bundle, needless } =
            self.source.settle_by_opinions([bundle, sent], ends, [own, other]);
        let bundle = self.meet_bundle(bundle);
        let flipped = self.meet_bundle(self.labels[bundle as usize].flipped);
        self.settled.put(key, Rest { bundle: [bundle, flipped], needless })
    }

    #[cold]
    fn fill_silenced(&mut self, key: &Key<3>, to: u8) -> u32 {
        let [node, _, needless] = key.words;
        let after = self.meet_node(self.source.silenced(node, to, needless));
        self.silenced.put(key, after)
    }

    #[cold]
    fn fill_released(&mut self, key: &Key<2>) -> u32 {
        let [node, upto] = key.words;
        let upto = u8::try_from(upto).expect("it was a byte");
        let after = self.meet_node(self.source.released(node, upto));
        self.released.put(key, after)
    }
}
