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

use crate::world::memo::cache::{Cache, Half, Key};
use crate::world::memo::facts::NodeFacts;
use crate::world::memo::signature::Shared;
use crate::world::network::{EMPTY, End, Settled, spoken_of};
use crate::world::reduce::obsolete_votes::Promises;
use crate::world::reduce::symmetry::{Place, Renaming, Symmetry};
use crate::world::step::Outcome;
use crate::world::verdict::{Part, Subject};
use crate::world::{Action, State};
use compact::Compact;
use ringleader_engine::search::Found;
use ringleader_engine::search::fingerprint::Width;
use stages::Batch;

/// The maximum number of nodes that the tables support.
pub(in crate::world) const TABLED_MAX: usize = 5;

/// Actions that are looked up together.
#[derive(Clone, Debug)]
pub(in crate::world) enum Inputs {
    /// A node's local actions: timers, fsyncs, crashes and client requests.
    Own(u8),
    /// A single action at the given node, if it is enabled.
    One(u8, Action),
}

/// The fixed parameters of a world.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "each switches one reduction on")]
pub(in crate::world) struct Rules<'w> {
    pub(in crate::world) nodes: u8,
    pub(in crate::world) symmetry: &'w Symmetry,
    /// The number of ways in which time may pass in one step.
    pub(in crate::world) ways: u8,
    pub(in crate::world) hurries_writes: bool,
    pub(in crate::world) dooms_nodes: bool,
    pub(in crate::world) sends_eagerly: bool,
    pub(in crate::world) keeps_promises: bool,
    /// For each [`Part`], whether any property belongs to it.
    pub(in crate::world) parts: [bool; 2],
}

/// The type-erased world. Every method except `moves` calls the world's method of the same name, in
/// some cases on the canonical member of the node's class.
pub(in crate::world) trait Source: Sync {
    /// Calls `each` with every action in `inputs` that changes something, and with its outcome.
    fn moves(&self, state: &State, inputs: Inputs, each: &mut dyn FnMut(&Action, Outcome));
    fn facts(&self, node: u32) -> &NodeFacts;
    fn member(&self, node: u32) -> (Place, &[u32]);
    fn outline(&self, node: u32) -> u32;
    fn signatures(&self, node: u32, may_crash: bool, messages: u32) -> Shared;
    fn settle_by_signatures(
        &self,
        bundles: [u32; 2],
        ends: [End; 2],
        signatures: [u32; 2],
    ) -> Settled;
    fn silenced(&self, node: u32, to: u8, needless: u32) -> u32;
    fn released(&self, node: u32, upto: u8) -> u32;
    fn history(&self, ghost: u32, events: u32) -> u32;
    fn bundle(&self, bundle: u32) -> &[u32];
    fn flipped(&self, bundle: u32) -> u32;
    fn asks_after(&self, bundle: u32) -> [u8; 2];
    fn judge(&self, part: Part, subject: &Subject) -> u32;
}

/// A worker with its number of nodes erased. See the methods of
/// [`ringleader_engine::search::Explore`].
pub(in crate::world) trait AnyWorker: Send {
    fn start(&mut self, state: &State, found: &mut Found);
    fn expand(&mut self, packed: &[&[u8]], found: &mut Found);
    fn finish(&mut self, raw: &[&[u8]], each: &mut dyn FnMut(&[u8], u32));
}

/// Creates a worker with empty tables.
pub(in crate::world) fn new<'w>(
    source: &'w dyn Source,
    rules: Rules<'w>,
    width: Width,
) -> Box<dyn AnyWorker + 'w> {
    const _: () = assert!(TABLED_MAX == 5);
    match rules.nodes {
        1 => Box::new(Worker::<1, 0>::new(source, rules, width)),
        2 => Box::new(Worker::<2, 1>::new(source, rules, width)),
        3 => Box::new(Worker::<3, 3>::new(source, rules, width)),
        4 => Box::new(Worker::<4, 6>::new(source, rules, width)),
        _ => Box::new(Worker::<5, 10>::new(source, rules, width)),
    }
}

/// Marks an entry that has not been computed yet.
const UNKNOWN: u32 = u32::MAX;

/// The memoized facts about a node state. It fills one cache line.
#[derive(Clone, Copy, Default)]
#[repr(align(64))]
struct NodeRow {
    /// The node's link signatures, indexed by whether a crash may follow and then by [`nth_other`].
    signatures: [[u32; TABLED_MAX - 1]; 2],
    /// An exclusive upper bound on the message counts for which `signatures` is valid, indexed by
    /// whether a crash may follow.
    horizon: [u32; 2],
    /// The index in `Tables::images` at which the images of this state's class begin.
    images: u32,
    /// This field and `permutation` form the state's [`Place`].
    class: u32,
    permutation: u8,
    /// This field and the following ones are copied from [`NodeFacts`], and are the same for every
    /// member of the class.
    messages: u32,
    implicit: u16,
    ignores: u16,
    promises: Promises,
    is_writing: bool,
    is_fast: bool,
    /// Whether this row has been filled in.
    is_filled: bool,
}

const _: () = assert!(size_of::<NodeRow>() == 64);

/// Returns the index of `other` among all nodes except `id`.
#[inline(always)]
fn nth_other(id: u8, other: u8) -> usize {
    usize::from(other - u8::from(other > id)) % (TABLED_MAX - 1)
}

/// The memoized facts about a bundle.
#[derive(Clone, Copy)]
#[repr(align(16))]
struct BundleRow {
    /// The index in `Tables::messages` at which the bundle's messages begin, or [`UNKNOWN`] if the
    /// row is not filled in yet.
    start: u32,
    count: u16,
    asks_after: [u8; 2],
    /// How many messages a signature must classify to cover this bundle.
    messages: u32,
    flipped: u32,
}

const NO_BUNDLE_ROW: BundleRow =
    BundleRow { start: UNKNOWN, count: 0, asks_after: [0; 2], messages: 0, flipped: 0 };

/// One memoized local step of the canonical member of a class.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Move {
    /// The index at which the images of the next state's class begin. `permutation` selects the
    /// next state among them.
    images: u32,
    permutation: u8,
    /// The bundle sent to each other node, indexed by [`nth_other`]. Encoded as if the sender were
    /// the lower end of each link.
    sends: [u32; TABLED_MAX - 1],
    /// The link signatures of the next state, copied from its [`NodeRow`].
    signatures: [u32; TABLED_MAX - 1],
    horizon: u32,
    /// The id of the step's events, copied from its [`Outcome`].
    events: u32,
    /// How many messages a signature must classify to cover those that this move sends or queues.
    messages: u32,
    /// The index of the `Tally` that counts this move's kind and marks.
    tally: u16,
    is_crash: bool,
}

/// The new contents of a link: [`Settled`], as if the node that moved had the lower id.
#[derive(Clone, Copy, Default)]
struct LinkUpdate {
    /// The bundle in flight, in two encodings: for when the node that moved is the lower end of the
    /// link, and for when it is the higher end.
    bundle: [u32; 2],
    needless: [u32; 2],
}

/// The number of actions of one kind that hit exactly this set of coverage marks.
struct Tally {
    kind: u8,
    marks: u32,
    count: u64,
}

/// The number of moves at which a worker clears its move table. This is half of what a [`Group`]
/// can address.
const MOVES_MAX: usize = 1 << 22;

/// A range of moves: its length in the lowest [`GROUP_BITS`], and its start above them.
type Group = u32;
const GROUP_BITS: u32 = 9;

/// A worker for worlds with `N` nodes and `L` links.
struct Worker<'w, const N: usize, const L: usize> {
    tables: Tables<'w, N, L>,
    batch: Batch<N, L>,
    width: Width,
}

/// A worker's memo tables. Every node state and bundle that the worker puts into a state has a row.
/// A table is cleared when it is full. Together the tables stay below 1 GiB, not counting the rows.
struct Tables<'w, const N: usize, const L: usize> {
    source: &'w dyn Source,
    rules: Rules<'w>,
    /// The row of each node state, indexed by its id.
    node_rows: Vec<NodeRow>,
    /// The id of each node state's projection, or [`UNKNOWN`] until properties are first evaluated
    /// on it.
    outlines: Vec<u32>,
    /// The images of all symmetry classes, concatenated. Each class has one image per permutation.
    images: Vec<u32>,
    /// The row of each bundle, indexed by its id.
    bundle_rows: Vec<BundleRow>,
    messages: Vec<u32>,
    /// The range of `moves` for a symmetry class, an input, and any other state on which the result
    /// depends.
    groups: Cache<3, Group>,
    moves: Vec<Move>,
    tallies: Vec<Tally>,
    /// The new contents of a link, keyed by its old bundle, the bundle that one end sent, and the
    /// signatures of that end and of the other.
    settled: Cache<4, LinkUpdate, Half>,
    /// Maps a node state, a receiver and a bundle of obsolete waiting messages to the node state
    /// without those messages.
    silenced: Cache<3, u32>,
    /// Maps a node state and a term to the node state without its promises up to that term.
    released: Cache<2, u32>,
    /// Maps a history and a list of events to the history after those events.
    histories: Cache<2, u32>,
    /// The property bits for each [`Part`], keyed by the history, whether the network is empty, and
    /// the node states or their projections.
    verdicts: [Cache<{ TABLED_MAX + 2 }, u32, Half>; 2],
}

impl<'w, const N: usize, const L: usize> Worker<'w, N, L> {
    fn new(source: &'w dyn Source, rules: Rules<'w>, width: Width) -> Self {
        assert_eq!(usize::from(rules.nodes), N, "a world has at least one node");
        let tables = Tables {
            source,
            rules,
            node_rows: Vec::new(),
            outlines: Vec::new(),
            images: Vec::new(),
            bundle_rows: Vec::new(),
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
        Self { tables, batch: Batch::default(), width }
    }
}

/// Returns the element at index `number`, first extending the list with `blank` if it is too short.
fn grown<T: Clone>(list: &mut Vec<T>, number: u32, blank: T) -> &mut T {
    list.resize(list.len().max(number as usize + 1), blank);
    &mut list[number as usize]
}

fn short(count: usize) -> u32 {
    u32::try_from(count).expect("what a thread keeps is bounded")
}

impl<'w, const N: usize, const L: usize> Tables<'w, N, L> {
    /// Ensures that a node state's row is filled in, and returns `node`.
    #[inline(always)]
    fn load_node(&mut self, node: u32) -> u32 {
        if !self.node_rows.get(node as usize).is_some_and(|row| row.is_filled) {
            self.fill_node_rows(node);
        }
        node
    }

    /// Fills in the rows of every member of a node state's symmetry class.
    #[cold]
    fn fill_node_rows(&mut self, node: u32) {
        let (Place { class, .. }, images) = self.source.member(node);
        let NodeFacts { messages, implicit, ignores, promises, is_writing, is_fast, .. } =
            *self.source.facts(images[0]);
        let row = NodeRow {
            images: short(self.images.len()),
            class,
            messages,
            implicit,
            ignores,
            promises,
            is_writing,
            is_fast,
            is_filled: true,
            ..NodeRow::default()
        };
        self.images.extend(images);
        for (&image, permutation) in images.iter().zip(0..) {
            *grown(&mut self.node_rows, image, NodeRow::default()) = NodeRow { permutation, ..row };
        }
    }

    /// Ensures that a bundle's row is filled in, and returns `bundle`.
    #[inline(always)]
    fn load_bundle(&mut self, bundle: u32) -> u32 {
        if self.bundle_rows.get(bundle as usize).is_none_or(|row| row.start == UNKNOWN) {
            self.fill_bundle_row(bundle);
        }
        bundle
    }

    #[cold]
    fn fill_bundle_row(&mut self, bundle: u32) {
        let (start, messages) = (short(self.messages.len()), self.source.bundle(bundle));
        self.messages.extend(messages);
        *grown(&mut self.bundle_rows, bundle, NO_BUNDLE_ROW) = BundleRow {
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
            Some(&outline) if outline != UNKNOWN => outline,
            Some(_) | None => self.fill_outline(node),
        }
    }

    #[cold]
    fn fill_outline(&mut self, node: u32) -> u32 {
        let outline = self.source.outline(node);
        *grown(&mut self.outlines, node, UNKNOWN) = outline;
        outline
    }

    #[cold]
    fn fill_signatures(&mut self, End { id, node }: End, may_crash: bool, messages: u32) {
        let shared = self.source.signatures(node, may_crash, messages);
        let (row, mode) = (&mut self.node_rows[node as usize], usize::from(may_crash));
        for other in (0..self.rules.nodes).filter(|&other| other != id) {
            row.signatures[mode][nth_other(id, other)] = shared.signatures[usize::from(other)];
        }
        row.horizon[mode] = shared.messages.map_or(0, |asked| asked + 1);
    }

    /// Returns the renaming that turns the canonical member of a node state's class into that node
    /// state.
    #[inline(always)]
    fn renaming(&self, node: u32) -> &'w Renaming {
        &self.rules.symmetry.renamings[usize::from(self.node_rows[node as usize].permutation)]
    }

    /// Computes the moves of node `id` for the inputs in `key`, using the node names of the
    /// canonical member of its class.
    #[cold]
    fn fill_group(&mut self, key: &Key<3>, state: &Compact<N, L>, id: u8) -> Group {
        let (source, start, node) = (self.source, self.moves.len(), state.nodes[usize::from(id)]);
        // The other nodes can be moved without renaming their states. Only their implicit messages
        // and the number of nodes with pending writes matter, and neither mentions node names.
        let (names, mut there) = (self.renaming(node).nodes, *state);
        (0..N).for_each(|at| there.nodes[usize::from(names[at])] = state.nodes[at]);
        let id = names[usize::from(id)];
        there.nodes[usize::from(id)] = self.images[self.node_rows[node as usize].images as usize];
        let inputs =
            Action::of_code(key.words[1]).map_or(Inputs::Own(id), |it| Inputs::One(id, it));
        source.moves(&there.state(), inputs, &mut |action, outcome| {
            let node = self.load_node(outcome.node);
            let NodeRow { images, permutation, messages, .. } = self.node_rows[node as usize];
            let mut it = Move {
                images,
                permutation,
                sends: [EMPTY; TABLED_MAX - 1],
                signatures: [UNKNOWN; TABLED_MAX - 1],
                horizon: 0,
                events: outcome.events,
                messages,
                tally: self.tally(action, outcome.marks),
                is_crash: matches!(action, Action::Crash(_)),
            };
            for to in (0..self.rules.nodes).filter(|&to| to != id) {
                let sent = self.load_bundle(outcome.sends[usize::from(to)]);
                let BundleRow { messages, flipped, .. } = self.bundle_rows[sent as usize];
                it.sends[nth_other(id, to)] = if id < to { sent } else { flipped };
                it.messages = it.messages.max(messages);
            }
            self.moves.push(it);
        });
        let count = short(self.moves.len() - start);
        assert!(count < 1 << GROUP_BITS, "at most 511 things may happen to a node by itself");
        self.groups.put(key, short(start << GROUP_BITS) | count)
    }

    /// Returns the index of the tally for this action's kind and these marks, and creates the tally
    /// if needed.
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
    fn fill_settled(&mut self, key: &Key<4>, ends: [End; 2]) -> LinkUpdate {
        let [bundle, sent, own, other] = key.words;
        let Settled { bundle, needless } =
            self.source.settle_by_signatures([bundle, sent], ends, [own, other]);
        let bundle = self.load_bundle(bundle);
        let flipped = self.load_bundle(self.bundle_rows[bundle as usize].flipped);
        self.settled.put(key, LinkUpdate { bundle: [bundle, flipped], needless })
    }

    #[cold]
    fn fill_silenced(&mut self, key: &Key<3>, to: u8) -> u32 {
        let [node, _, needless] = key.words;
        let after = self.load_node(self.source.silenced(node, to, needless));
        self.silenced.put(key, after)
    }

    #[cold]
    fn fill_released(&mut self, key: &Key<2>) -> u32 {
        let [node, upto] = key.words;
        let upto = u8::try_from(upto).expect("it was a byte");
        let after = self.load_node(self.source.released(node, upto));
        self.released.put(key, after)
    }
}
