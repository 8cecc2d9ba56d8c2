//! A world is a protocol with its environment (nodes, network, crashes and clients), as a
//! stateright [`Model`].
//!
//! * **Network.** The network is a set of messages, and delivery does not remove one. Any message may
//!   therefore arrive late, never, out of order or repeatedly, with no separate actions for these
//!   faults. A message is dropped once it is obsolete ([`Protocol::concerns`]).
//! * **Disk.** A write becomes durable in a separate step, or in the step that issued it ([`Fsync`]).
//!   A crash loses every write that is not durable, and every effect that waits for one.
//! * **Time** passes only in worlds that have clocks ([`clock`]). With prompt clocks, each message
//!   arrives exactly once.
//! * **Crash and restart** are one step. Where a model allows it, a node may also stop for good.
//!
//! A state is a few small integers, because node states, histories and the set of messages on each
//! link are interned.
//!
//! `action` lists the enabled actions, `step` applies one, `network` and `reduce` shrink the result,
//! and `verdict` evaluates the properties. These modules define the model, and stateright runs them
//! directly. The built-in engine computes the same transitions by table lookup ([`explore`], `memo`), or
//! takes them as defined in the worlds that the tables do not cover (`untabled`).
//! `journal` lets another process resume from a checkpoint.

pub mod clock;
pub mod either;
pub mod explore;
pub mod node;
pub mod protocol;

mod action;
mod journal;
mod memo;
mod network;
pub(crate) mod reduce;
mod step;
mod untabled;
mod verdict;

pub use action::{ACTION_KINDS, Action};

use crate::world::clock::Clocks;
use crate::world::memo::intern::{AppendOnly, Interner};
use crate::world::node::{Fsync, Node};
use crate::world::protocol::{Kind, Protocol, Snapshot, always};
use crate::world::reduce::permutation::Permutations;
use dashmap::DashMap;
use ringleader_core::ids::ReplicaId;
use ringleader_core::machine::Machine;
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::check::Reduction;
use rustc_hash::FxBuildHasher;
use stateright::{Model, Property};
use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

use memo::facts::NodeFacts;
use memo::signature::Signatures;
use network::{EMPTY, LINKS_MAX, Links, Settled, bundled, link};
use reduce::symmetry::{Place, Symmetry};
use step::{Cause, Outcome};

type Message<P> = <<P as Protocol>::Machine as Machine>::Message;

/// What bounds a world besides its protocol's own limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// How many crashes there may be.
    pub crashes: u8,
    /// When writes become durable.
    pub fsync: Fsync,
    /// Whether messages that can have no further effect are forgotten. Off only to validate the
    /// rules: the state space grows by orders of magnitude.
    pub collect: bool,
    /// Whether states that differ only in the names of the replicas are explored once.
    pub symmetry: bool,
}

/// Most nodes in a world.
pub const NODES_MAX: usize = 7;
/// The built-in property that no node halts or breaks the contract with its driver: see [`Node::violation`].
pub const NO_HALT: &str = "NO-HALT";
/// The name under which coverage counts the nodes that stop for good.
pub(crate) const STOP: &str = "stop";
/// The name under which coverage counts the clocks that run ahead.
const EARLY_TICK: &str = "early tick";
/// Stands for a node that the world does not have.
const NOBODY: u32 = u32::MAX;

/// The numbers of the nodes' states, by id.
type Numbers = [u32; NODES_MAX];

/// A message on its way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope<'w, P: Protocol> {
    /// The sender.
    pub from: ReplicaId,
    /// The receiver.
    pub to: ReplicaId,
    /// What it says.
    pub message: &'w <P::Machine as Machine>::Message,
}

/// A state of the world. The numbers are those of the world that made it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    nodes: Numbers,
    links: Links,
    ghost: u32,
    crashes_left: u8,
    /// One bit per property: whether its predicate holds here. A function of the other fields.
    verdict: u32,
}

/// What a function of numbers returned, for all threads.
struct Memo<K, V>(DashMap<K, V, FxBuildHasher>);

impl<K: Eq + Hash, V> Default for Memo<K, V> {
    fn default() -> Self {
        Self(DashMap::default())
    }
}

impl<K: Eq + Hash, V: Copy> Memo<K, V> {
    /// Two threads may do the same work at once: they come to the same numbers.
    fn get_or_compute(&self, key: K, work: impl FnOnce() -> V) -> V {
        let known = self.0.get(&key).map(|known| *known);
        known.unwrap_or_else(|| {
            let value = work();
            self.0.insert(key, value);
            value
        })
    }
}

/// What was worked out about things that have numbers.
struct Known<P: Protocol> {
    /// By the number of a node's state, like the next three.
    views: AppendOnly<Box<P::View>>,
    facts: AppendOnly<NodeFacts>,
    outlines: AppendOnly<u32>,
    places: AppendOnly<Place>,
    /// By class: the numbers of one member's images, by permutation.
    classes: AppendOnly<Box<[u32]>>,
    /// By bundle: the same messages the other way round.
    flipped: AppendOnly<u32>,
    steps: Memo<Cause, Outcome>,
    /// By history and events: the history after them.
    histories: Memo<[u32; 2], u32>,
    /// By what was on a link and what was sent there, by the two nodes, and by whether a crash may follow.
    settled: Memo<([u32; 2], [u32; 2], bool), Settled>,
    /// By receiver and message: what is left of that.
    gists: Memo<[u32; 2], Option<u32>>,
    /// By node, receiver, and needless bundle: the node without it.
    silenced: Memo<[u32; 3], u32>,
    /// By node and term: the node without its promises up to then.
    released: Memo<[u32; 2], u32>,
    /// By [`verdict::Part`]: which of its properties hold.
    verdicts: [Memo<verdict::Subject, u32>; 2],
}

impl<P: Protocol> Known<P> {
    fn new() -> Self {
        Self {
            views: AppendOnly::new(),
            facts: AppendOnly::new(),
            outlines: AppendOnly::new(),
            places: AppendOnly::new(),
            classes: AppendOnly::new(),
            flipped: AppendOnly::new(),
            steps: Memo::default(),
            histories: Memo::default(),
            settled: Memo::default(),
            gists: Memo::default(),
            silenced: Memo::default(),
            released: Memo::default(),
            verdicts: Default::default(),
        }
    }
}

/// A protocol within bounds. See the module's documentation.
#[expect(clippy::struct_excessive_bools, reason = "each switches one option or reduction on")]
pub struct World<P: Protocol> {
    protocol: P,
    bounds: Bounds,
    /// How many nodes may stop for good.
    stops: u8,
    /// Whether a step in which a node panics counts as no step, so that a search can go on past it.
    skips_panics: bool,
    /// [`Protocol::forgets_waiting`], where anything is forgotten.
    forgets_waiting: bool,
    /// [`Protocol::keeps_promises`], where anything is forgotten.
    keeps_promises: bool,
    /// Whether it takes [`Reduction::DoomedNode`].
    dooms_nodes: bool,
    /// Whether it takes [`Reduction::EagerSends`].
    sends_eagerly: bool,
    /// With that reduction, this is set once a property has depended on [`Snapshot::silent`].
    saw_silence: Arc<AtomicBool>,
    symmetry: Symmetry,
    nodes: Interner<Box<Node<P>>>,
    messages: Interner<Message<P>>,
    bundles: Interner<Box<[u32]>>,
    ghosts: Interner<P::Ghost>,
    /// What steps had to tell, and on which node.
    events: Interner<(ReplicaId, Vec<P::Event>)>,
    /// Where the values of the five above came from, in the order of their numbers.
    journal: Mutex<Vec<u8>>,
    /// The numbers of these four stand in no state.
    signatures: RwLock<Signatures>,
    outlines: Interner<P::Outline>,
    /// The gists in signatures.
    gist_ids: Interner<Option<Message<P>>>,
    implicit_messages: Interner<Option<Message<P>>>,
    known: Known<P>,
    properties: Vec<crate::world::protocol::Property<P>>,
    names: Vec<(&'static str, Kind)>,
    taken: [AtomicU64; ACTION_KINDS.len()],
    marked: [AtomicU64; 32],
}

impl<P: Protocol> World<P> {
    /// A world in which nothing has happened yet.
    ///
    /// # Panics
    ///
    /// If the protocol has more than [`NODES_MAX`] nodes, or if its sets of interchangeable nodes overlap.
    #[must_use]
    pub fn new(protocol: P, bounds: Bounds) -> Self {
        assert!(usize::from(protocol.nodes()) <= NODES_MAX, "at most {NODES_MAX} nodes");
        let properties = protocol.properties();
        let names = properties.iter().map(|it| (it.name, it.kind)).collect();
        let interchangeable =
            if bounds.symmetry { protocol.interchangeable_sets() } else { Vec::new() };
        let bundles = Interner::new();
        let empty = bundles.number(Box::default());
        assert!(empty == EMPTY, "the first number is {EMPTY}");
        let mut world = Self {
            forgets_waiting: bounds.collect && protocol.forgets_waiting(),
            keeps_promises: bounds.collect && protocol.keeps_promises(),
            dooms_nodes: false,
            sends_eagerly: false,
            saw_silence: Arc::default(),
            symmetry: Symmetry::new(&interchangeable, protocol.nodes()),
            protocol,
            bounds,
            stops: 0,
            skips_panics: false,
            nodes: Interner::new(),
            messages: Interner::new(),
            bundles,
            ghosts: Interner::new(),
            events: Interner::new(),
            journal: Mutex::default(),
            signatures: RwLock::default(),
            gist_ids: Interner::new(),
            outlines: Interner::new(),
            implicit_messages: Interner::new(),
            known: Known::new(),
            properties,
            names,
            taken: std::array::from_fn(|_| AtomicU64::new(0)),
            marked: std::array::from_fn(|_| AtomicU64::new(0)),
        };
        world.watch_halts();
        world
    }

    /// This world with a reduction, unless its bounds rule that out. No state may have been made yet.
    ///
    /// [`WorldSpec::reduce`](crate::WorldSpec::reduce) also guards the properties that a reduction could mislead.
    #[doc(hidden)]
    #[must_use]
    pub fn reduced(mut self, reduction: Reduction) -> Self {
        if self.obstacle_to(reduction).is_none() {
            self.dooms_nodes |= reduction == Reduction::DoomedNode;
            self.sends_eagerly |= reduction == Reduction::EagerSends;
        }
        self
    }

    /// The reductions that it takes.
    pub(crate) fn reductions(&self) -> impl Iterator<Item = Reduction> + use<P> {
        let all = [
            (self.dooms_nodes, Reduction::DoomedNode),
            (self.sends_eagerly, Reduction::EagerSends),
        ];
        all.into_iter().filter(|it| it.0).map(|it| it.1)
    }

    /// Says why this world cannot take a reduction, if it cannot.
    pub(crate) fn obstacle_to(&self, reduction: Reduction) -> Option<&'static str> {
        let dooms = reduction == Reduction::DoomedNode;
        if self.protocol.clocks().is_prompt() {
            Some("with prompt clocks, events have a fixed order")
        } else if dooms
            && self.bounds.fsync.with_crashes_left(self.bounds.crashes) == Fsync::Immediate
        {
            Some("every write is durable at once")
        } else if dooms && self.stops > 0 {
            Some("a node that stops loses its writes without a crash")
        } else {
            None
        }
    }

    /// Makes the world set this flag if a property depends on [`Snapshot::silent`] while it sends eagerly.
    pub(crate) fn report_silence_to(&mut self, flag: &Arc<AtomicBool>) {
        self.saw_silence = Arc::clone(flag);
    }

    /// A new world like this one with other bounds and without any [`Reduction`], in which nothing has happened yet.
    pub(crate) fn with_bounds(&self, bounds: Bounds) -> Self {
        let mut world = Self::new(self.protocol.clone(), bounds);
        (world.stops, world.skips_panics) = (self.stops, self.skips_panics);
        world.set_properties(self.properties.clone());
        world
    }

    /// A new world like this one, in which states that differ in names are different.
    pub(crate) fn with_names(&self) -> Self {
        self.with_bounds(Bounds { symmetry: false, ..self.bounds })
    }

    /// A new world with names that forgets messages as this one does, but no promises. A forgotten message can be
    /// delivered there, and finds its receiver as it would in a world that forgets nothing.
    pub(crate) fn with_all_promises(&self) -> Self {
        Self { keeps_promises: false, ..self.with_names() }
    }

    /// Whether it merges states that differ only in names.
    pub(crate) fn is_symmetric(&self) -> bool {
        !self.symmetry.is_trivial()
    }

    /// Lets so many nodes stop for good. No state may have been made yet.
    pub(crate) fn allow_stops(&mut self, stops: u8) {
        self.stops = stops;
    }

    /// Makes a step in which a node panics count as no step. No state may have been made yet.
    pub(crate) fn skip_panics(&mut self) {
        self.skips_panics = true;
    }

    /// The protocol.
    pub fn protocol(&self) -> &P {
        &self.protocol
    }

    /// The properties, by name, in the order of their bits.
    pub fn property_names(&self) -> &[(&'static str, Kind)] {
        &self.names
    }

    /// The bounds.
    pub fn bounds(&self) -> &Bounds {
        &self.bounds
    }

    /// Forgets every property but this one: searches then look for it alone.
    pub fn retain_property(&mut self, name: &str) {
        self.properties.retain(|it| it.name == name);
        self.names.retain(|it| it.0 == name);
    }

    /// Replaces the protocol's properties. No state may have been made yet.
    pub(crate) fn set_properties(&mut self, properties: Vec<crate::world::protocol::Property<P>>) {
        self.names = properties.iter().map(|it| (it.name, it.kind)).collect();
        self.properties = properties;
    }

    /// Adds [`NO_HALT`], unless the protocol reports halts itself or a verdict has no bit left. It comes last, so that
    /// a property of the protocol that fails in the same state is the one reported.
    pub(crate) fn watch_halts(&mut self) {
        if !self.protocol.reports_halts() && self.has_room() {
            self.names.push((NO_HALT, Kind::Always));
            self.properties.push(no_halt());
        }
    }

    fn has_room(&self) -> bool {
        self.names.len() < HOLDS.len()
    }

    /// Whether halts would go unnoticed, because the protocol's own properties take every bit of a verdict.
    pub(crate) fn misses_halts(&self) -> bool {
        !self.protocol.reports_halts()
            && !self.has_room()
            && self.names.iter().all(|it| it.0 != NO_HALT)
    }

    /// Its properties, for stateright and a model of the same states.
    pub(crate) fn properties_of<M: Model<State: Borrow<State>>>(&self) -> Vec<Property<M>> {
        assert!(self.names.len() <= HOLDS.len(), "at most {} properties", HOLDS.len());
        let named = self.names.iter().enumerate();
        named
            .map(|(bit, &(name, kind))| match kind {
                Kind::Always => Property::always(name, bit_test(bit)),
                Kind::Sometimes => Property::sometimes(name, bit_test(bit)),
            })
            .collect()
    }

    /// How often each kind of action was taken, and each mark hit.
    pub fn coverage(&self) -> Vec<(&'static str, u64)> {
        let counters = self.taken.iter().chain(&self.marked);
        let counts: Vec<u64> = counters.map(|it| it.load(Ordering::Relaxed)).collect();
        self.coverage_of(&counts)
    }

    /// The same by name, given the counts: those of the kinds first, then those of the marks.
    fn coverage_of(&self, counts: &[u64]) -> Vec<(&'static str, u64)> {
        let clocks = self.protocol.clocks();
        let has = |kind: &str| match kind {
            "hear" => self.protocol.has_hearsay(),
            "time" => clocks != Clocks::Off,
            "pause" => clocks.pauses() > 0,
            "cut" => self.protocol.cuts_links(),
            // A clock runs ahead only while its node waits for something.
            EARLY_TICK => false,
            "chore" => self.protocol.has_chores(),
            _ => true,
        };
        let count = |number: usize| counts.get(number).copied().unwrap_or(0);
        // A stop and an early tick are encoded as cuts, so a world without cuts counts them there.
        let cut = match (self.protocol.cuts_links(), self.stops > 0, self.has_early_ticks()) {
            (false, true, false) => STOP,
            (false, true, true) => "stop or early tick",
            (false, false, true) => EARLY_TICK,
            _ => "cut",
        };
        let names = ACTION_KINDS.iter().map(|&it| if it == "cut" { cut } else { it });
        let names = names.chain(self.protocol.marks().iter().copied());
        let counted = names.enumerate().map(|(number, name)| (name, count(number)));
        counted.filter(|(name, count)| has(name) || *count > 0).collect()
    }

    /// The nodes of a state.
    pub fn nodes_of(&self, state: &State) -> Vec<&Node<P>> {
        self.numbers(&state.nodes).map(|number| self.node(number)).collect()
    }

    /// The history of a state.
    pub fn ghost_of(&self, state: &State) -> &P::Ghost {
        self.ghosts.get(state.ghost)
    }

    /// The messages of a state.
    pub fn network_of(&self, state: &State) -> impl Iterator<Item = Envelope<'_, P>> {
        self.deliveries(&state.links).map(|(from, to, message)| Envelope {
            from: ReplicaId(from),
            to: ReplicaId(to),
            message: self.messages.get(message),
        })
    }

    /// How many crashes may still happen.
    pub fn crashes_left(&self, state: &State) -> u8 {
        state.crashes_left
    }

    /// Whether a state satisfies the predicate of the property with this number.
    pub fn holds(&self, state: &State, property: usize) -> bool {
        state.verdict & 1 << property != 0
    }

    /// Whether all messages can be lost at once. Not if some wait for disks: one that waits is forgotten where
    /// the same is on its way.
    pub fn can_lose_all(&self) -> bool {
        self.bounds.fsync == Fsync::Immediate || !self.protocol.forgets_waiting()
    }

    /// The state after every message was lost; nothing if none is on its way.
    ///
    /// # Panics
    ///
    /// Unless [`Self::can_lose_all`].
    pub fn without_messages(&self, state: &State) -> Option<State> {
        assert!(self.can_lose_all(), "a search for traps needs writes that are durable at once");
        (!Self::is_silent(state))
            .then(|| State { verdict: state.verdict, ..Self::silenced_state(state) })
    }

    /// The state without the message that an action would deliver. Its properties are not evaluated.
    pub(crate) fn without_message(&self, state: &State, action: &Action) -> State {
        let mut next = State { verdict: 0, ..*state };
        if let Action::Deliver { from, to, message } = *action {
            let on_link = &mut next.links[link(from, to)];
            *on_link = self.taken_from(*on_link, bundled(message, from, to));
        }
        next
    }

    /// The actions that deliver the messages of a state.
    pub(crate) fn arrivals(&self, state: &State) -> impl Iterator<Item = Action> + use<'_, P> {
        self.deliveries(&state.links).map(|(from, to, message)| Action::Deliver {
            from,
            to,
            message,
        })
    }

    /// The action that delivers this message, and the equal message that the world keeps in its place. The journal
    /// does not record the message, so the world must not be saved afterwards.
    pub(crate) fn arrival_of(
        &self,
        from: u8,
        to: u8,
        message: Message<P>,
    ) -> (Action, &Message<P>) {
        let message = self.messages.number(message);
        (Action::Deliver { from, to, message }, self.messages.get(message))
    }

    /// Whether no message is on its way.
    pub(crate) fn is_silent(state: &State) -> bool {
        state.links == [EMPTY; LINKS_MAX]
    }

    /// The state without any message. Its properties are not evaluated.
    pub(crate) fn silenced_state(state: &State) -> State {
        State { links: [EMPTY; LINKS_MAX], verdict: 0, ..*state }
    }

    /// The state with its properties evaluated anew.
    pub(crate) fn judged(&self, mut state: State) -> State {
        state.verdict = self.verdict(&state);
        state
    }

    /// What a property sees of a state.
    pub(crate) fn snapshot(&self, state: &State) -> Snapshot<'_, P> {
        let (nodes, views) = self.numbers(&state.nodes).map(|it| self.viewed(it)).unzip();
        Snapshot { nodes, views, ghost: self.ghost_of(state), silent: Self::is_silent(state) }
    }

    /// How many nodes a state has, and how many links.
    fn size(&self) -> (usize, usize) {
        let nodes = usize::from(self.protocol.nodes());
        (nodes, nodes * nodes.saturating_sub(1) / 2)
    }

    fn node(&self, number: u32) -> &Node<P> {
        self.nodes.get(number)
    }

    fn numbers<'a>(&self, nodes: &'a Numbers) -> impl Iterator<Item = u32> + use<'a, P> {
        nodes[..usize::from(self.protocol.nodes())].iter().copied()
    }

    /// A node's state with the facts about it.
    fn viewed(&self, number: u32) -> (&Node<P>, &P::View) {
        let node = self.node(number);
        let view = || Box::new(self.protocol.view(node));
        (node, self.known.views.get_or_fill(number as usize, view))
    }

    /// The permutations of the replicas' names.
    pub(crate) fn permutations(&self) -> &Permutations {
        &self.symmetry.permutations
    }

    /// The state after an action, under the names of the state before; nothing if that is the
    /// same state.
    #[doc(hidden)]
    pub fn successor(&self, state: &State, action: &Action) -> Option<State> {
        if *action == Action::LoseAll {
            return self.without_messages(state);
        }
        let (mut next, marks) = self.advance(state, action)?;
        self.count(action, marks);
        next.verdict = self.verdict(&next);
        Some(next)
    }

    /// Like [`Self::successor`], but neither counts the step nor evaluates the properties.
    pub(crate) fn moved(&self, state: &State, action: &Action) -> Option<State> {
        if *action == Action::LoseAll {
            return (!Self::is_silent(state)).then(|| Self::silenced_state(state));
        }
        Some(self.advance(state, action)?.0)
    }

    fn count(&self, action: &Action, mut marks: u32) {
        let Some(kind) = action.kind() else { return };
        self.taken[usize::from(kind)].fetch_add(1, Ordering::Relaxed);
        while marks != 0 {
            let mark = marks.trailing_zeros() as usize;
            self.marked[mark].fetch_add(1, Ordering::Relaxed);
            marks &= marks - 1;
        }
    }

    /// The representative of the state in which every node has just started.
    fn initial(&self) -> State {
        self.representative(&self.first_state()).0
    }
}

impl<P: Protocol> Model for World<P> {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.initial()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.actions_at(state, actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let next = self.successor(state, &action)?;
        Some(self.representative(&next).0)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.properties_of()
    }
}

/// The property [`NO_HALT`].
pub(crate) fn no_halt<P: Protocol>() -> protocol::Property<P> {
    always(NO_HALT, |_, it| it.nodes.iter().all(|it| it.violation.is_none()))
}

/// The nodes in a bit mask.
fn replicas(mask: u8) -> ReplicaSet {
    (0..8).filter(|bit| mask & 1 << bit != 0).map(ReplicaId).collect()
}

/// How many properties a world may have.
const HOLDS: [(); 32] = [(); 32];

/// Stateright's conditions are plain functions, so there is one per bit.
fn bit_test<M, S: Borrow<State>>(bit: usize) -> fn(&M, &S) -> bool {
    macro_rules! tests {
        ($($n:literal)*) => {
            [$(|_: &M, state: &S| state.borrow().verdict & 1 << $n != 0),*]
        };
    }
    let tests: [fn(&M, &S) -> bool; HOLDS.len()] = tests!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
    tests[bit]
}
