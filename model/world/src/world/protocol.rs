//! The [`Protocol`] trait: the adapter between a state machine and a world.
//!
//! The world provides the network, disks, crashes and timers. An adapter serves the machine's host
//! requests, and defines what clients do, which messages are obsolete and which properties must
//! hold. It contains no rule of the protocol itself.

use crate::world::clock::Clocks;
use crate::world::node::{Node, Outbox};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId};
use ringleader_core::machine::Machine;
use ringleader_core::quorum::ReplicaSet;
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

pub use ringleader_engine::search::Kind;

/// What a value must offer to be part of an explored state. Derive it: a hand-written `PartialEq` that
/// leaves a field out merges states, and the check notices that only on random runs.
pub trait Explored: Clone + Debug + Eq + Hash + Send + Sync + 'static {}
impl<T: Clone + Debug + Eq + Hash + Send + Sync + 'static> Explored for T {}

/// A machine and everything around it that a world needs to explore it.
pub trait Protocol: Explored + Ord {
    /// The machine: the very type that production runs.
    type Machine: Machine<
            Config: Explored,
            Message: Explored + Ord,
            Request: Explored,
            Answer: Explored + Ord,
            Timer: Explored + Copy + Ord,
            Write: Explored,
            Durable: Explored,
            Ask: Explored,
            Told: Explored,
        > + Explored;
    /// The volatile part of a node outside the machine; a crash resets it.
    type Host: Explored + Default;
    /// What a step tells the world besides messages.
    type Event: Explored;
    /// Ghost state: the history that the world keeps for its properties. Keep it minimal.
    type Ghost: Explored;
    /// Facts about a node that are worked out once per node state.
    type View: Send + Sync + 'static;
    /// A projection: as little of a node as some properties need: many states share it, and so one verdict. `()` if
    /// every property looks at whole nodes. It mentions no replica that is interchangeable.
    type Outline: Explored + Default;

    /// How many nodes there are.
    fn nodes(&self) -> u8;
    /// How many of them are interchangeable, counted from node 0: all, unless ids mean something.
    fn interchangeable(&self) -> u8 {
        self.nodes()
    }
    /// The disjoint sets of nodes whose members are interchangeable with each other. By default there is one, which
    /// [`Protocol::interchangeable`] gives. Messages and histories may mention such a set, but only as a whole.
    fn interchangeable_sets(&self) -> Vec<ReplicaSet> {
        vec![(0..self.interchangeable()).map(ReplicaId).collect()]
    }
    /// The configuration of one node.
    fn config(&self, id: ReplicaId) -> <Self::Machine as Machine>::Config;
    /// The history before anything happened.
    fn initial_ghost(&self) -> Self::Ghost;
    /// Works out the facts about a node.
    fn view(&self, node: &Node<Self>) -> Self::View;
    /// What must hold in every state, and what some state must show.
    fn properties(&self) -> Vec<Property<Self>>;

    // What follows may be left out by a protocol that has no use for it.

    /// What [`Property::of_outlines`] sees of a node. Only an outline that holds nothing does without.
    fn outline(&self, _node: (&Node<Self>, &Self::View)) -> Self::Outline {
        const { assert!(size_of::<Self::Outline>() == 0, "`Protocol::outline` is missing") };
        Self::Outline::default()
    }

    /// Whether one of [`Protocol::properties`] fails whenever a node has a [violation](Node::violation). If not, the
    /// world adds the property [`NO_HALT`](crate::NO_HALT).
    fn reports_halts(&self) -> bool {
        false
    }

    /// Whether a property of its models may read [`Snapshot::silent`]. If so, a search with
    /// [`Reduction::EagerSends`](crate::Reduction::EagerSends) evaluates each property twice to find out.
    fn may_observe_silence(&self) -> bool {
        true
    }

    /// What the host tells its machine after a step without having been asked anything.
    fn tells_unasked(&self, _machine: &Self::Machine) -> Option<<Self::Machine as Machine>::Told> {
        None
    }

    /// Carries out what a machine asks of its host. Without it the host does nothing.
    fn on_ask(
        &self,
        _node: &mut Node<Self>,
        _ask: <Self::Machine as Machine>::Ask,
        _out: &mut Outbox<Self>,
    ) {
    }
    /// Takes a message that is for the host and not for its machine; false if it is no such one.
    fn host_hears(
        &self,
        _node: &mut Node<Self>,
        _from: ReplicaId,
        _message: &<Self::Machine as Machine>::Message,
        _out: &mut Outbox<Self>,
    ) -> bool {
        false
    }
    /// Called when the machine answers a request. By default the answer is ignored.
    fn on_answer(
        &self,
        _id: RequestId,
        _answer: <Self::Machine as Machine>::Answer,
        _out: &mut Outbox<Self>,
    ) {
    }
    /// Looks at a node after a step: reports events, and violations of what must hold on one node.
    fn after_step(&self, _before: &Self::Machine, _node: &Node<Self>, _out: &mut Outbox<Self>) {}
    /// A message leaves `from`: the name of what it breaks, if it does.
    fn on_send(
        &self,
        _from: &Node<Self>,
        _to: ReplicaId,
        _message: &<Self::Machine as Machine>::Message,
    ) -> Option<&'static str> {
        None
    }
    /// Adds an event on `node` to the history. Without it the history stays as it began.
    fn remember(&self, _ghost: &mut Self::Ghost, _node: ReplicaId, _event: &Self::Event) {}
    /// Whether this timer may fire within the bounds. Without it every armed one may.
    fn may_fire(
        &self,
        _machine: &Self::Machine,
        _timer: <Self::Machine as Machine>::Timer,
    ) -> bool {
        true
    }
    /// What time does. Off unless said otherwise.
    fn clocks(&self) -> Clocks {
        Clocks::Off
    }
    /// Whether this node's clock may be slow now. If not, it is always fast: allowed where running
    /// ahead only adds to what may happen.
    fn may_be_slow(&self, _node: &Node<Self>) -> bool {
        true
    }
    /// Whether clocks of different rates advance only all at once. That saves states, but no node then acts between two
    /// ticks of a fast clock, so a wait that is too short by less than one step of time goes unnoticed.
    fn ticks_together(&self) -> bool {
        false
    }
    /// Whether this node may be paused now, if any may.
    fn may_pause(&self, _node: &Node<Self>) -> bool {
        true
    }
    /// Whether links may be cut, each direction by itself, and for good.
    fn cuts_links(&self) -> bool {
        false
    }
    /// Whether the links to this node from those others may be cut now, if any may.
    fn may_cut(&self, _node: &Node<Self>, _from: ReplicaSet) -> bool {
        true
    }
    /// What clients may ask this node now, within the bounds. Asking is remembered by
    /// [`Protocol::invoked`].
    fn requests(
        &self,
        _ghost: &Self::Ghost,
        _node: &Node<Self>,
    ) -> Vec<(RequestId, <Self::Machine as Machine>::Request)> {
        Vec::new()
    }
    /// The same request with every replica that it mentions renamed.
    fn rename_request(
        &self,
        request: &<Self::Machine as Machine>::Request,
        _name: &dyn Fn(ReplicaId) -> ReplicaId,
    ) -> <Self::Machine as Machine>::Request {
        request.clone()
    }
    /// The events of having asked.
    fn invoked(
        &self,
        _id: RequestId,
        _request: &<Self::Machine as Machine>::Request,
    ) -> Vec<Self::Event> {
        Vec::new()
    }
    /// What its receiver says of a message from `from`: whether it may still have an effect, now or
    /// later. Forgetting one that may not changes no reachable node state; every rule names the durable
    /// fact it relies on. Without it none is forgotten.
    ///
    /// This and the next two are asked ahead, also of messages that will never go this way, and before a state
    /// is judged: they must not panic where a property is broken.
    fn concerns(
        &self,
        _from: ReplicaId,
        _message: &<Self::Machine as Machine>::Message,
        _to: (&Node<Self>, &Self::View),
        _may_crash: bool,
    ) -> Concern {
        Concern::Acts
    }
    /// Whether the sender may still need what comes of its message to `to`: that counts where the receiver
    /// says [`Concern::Answers`] or [`Concern::Teaches`].
    fn awaits(
        &self,
        _from: (&Node<Self>, &Self::View),
        _message: &<Self::Machine as Machine>::Message,
        _to: ReplicaId,
        _may_crash: bool,
    ) -> bool {
        true
    }
    /// What a message still says to its receiver where that says [`Concern::Teaches`] and the sender needs
    /// no answer: a message with the same effect, the same for all that have it, or nothing.
    fn gist(
        &self,
        message: &<Self::Machine as Machine>::Message,
        _to: (&Node<Self>, &Self::View),
    ) -> Option<<Self::Machine as Machine>::Message> {
        Some(message.clone())
    }
    /// Whether messages that wait for the disk are forgotten like those in the network. What is obsolete must
    /// then be obsolete for good, whether it was sent or not.
    fn forgets_waiting(&self) -> bool {
        false
    }
    /// Whether nodes promise things that only matter to who asks for them, in numbered terms: votes.
    fn keeps_promises(&self) -> bool {
        false
    }
    /// The term up to which a node sends no further request for a promise.
    fn asked_upto(&self, _node: (&Node<Self>, &Self::View), _may_crash: bool) -> u64 {
        0
    }
    /// In which term a message asks its receiver for a promise.
    fn asks_in(&self, _message: &<Self::Machine as Machine>::Message) -> Option<u64> {
        None
    }
    /// A node without what it promised up to this term.
    fn forget_promises(&self, node: &Node<Self>, _upto: u64) -> Node<Self> {
        node.clone()
    }
    /// Takes out of a node, after each step, what makes no difference to anything.
    fn tidy(&self, _node: &mut Node<Self>) {}
    /// Whether nodes have [implicit messages](Protocol::hearsay). If so, a run in which none is heard is vacuous.
    fn has_hearsay(&self) -> bool {
        false
    }
    /// Whether messages of this kind need no network: the world lets [`Protocol::hearsay`] stand
    /// for them.
    fn is_hearsay(&self, _message: &<Self::Machine as Machine>::Message) -> bool {
        false
    }
    /// A node's implicit message: what any other node may learn from it without a message in the network.
    fn hearsay(&self, _from: &Node<Self>) -> Option<<Self::Machine as Machine>::Message> {
        None
    }
    /// Whether a node learns something from such a message.
    fn minds_hearsay(
        &self,
        _to: &Node<Self>,
        _message: &<Self::Machine as Machine>::Message,
    ) -> bool {
        false
    }

    /// Whether real messages bring `to` the implicit message of `from`, also after all were lost. Only then may it
    /// lead out of a trap.
    fn is_told(&self, _from: &Node<Self>, _to: &Node<Self>) -> bool {
        false
    }
    /// The same node with every replica renamed: replicas are interchangeable. Messages and
    /// histories must mention no replica but sender and receiver.
    ///
    /// # Panics
    ///
    /// Without it, replicas are not interchangeable, and a world with symmetry panics.
    fn rename(&self, _node: &Node<Self>, _name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        panic!("a protocol that does not say how to rename its nodes has no symmetry")
    }
    /// Names of the marks that a run must hit, see [`Outbox::mark`]. The first is always that of
    /// [`crate::world::node::MARK_LOST_WRITE`].
    fn marks(&self) -> &'static [&'static str] {
        &["a crash lost a write on its way"]
    }
    /// What a crash leaves of a node's host, and up to where its state machine's storage holds the
    /// log. Nothing, unless an adapter models that storage.
    fn after_crash(&self, _node: &Node<Self>) -> (Self::Host, LogIndex) {
        (Self::Host::default(), LogIndex::ZERO)
    }
    /// Whether hosts have background actions ("chores").
    fn has_chores(&self) -> bool {
        false
    }
    /// The background actions that a host may take next, by number.
    fn chores(&self, _node: &Node<Self>) -> Vec<u8> {
        Vec::new()
    }
    /// Does one of [`Protocol::chores`].
    fn do_chore(&self, _node: &mut Node<Self>, _chore: u8, _out: &mut Outbox<Self>) {}
    /// A chore in few words.
    fn describe_chore(&self, chore: u8) -> String {
        format!("chore {chore}")
    }
    /// A message in few words, for diagrams.
    fn describe_message(&self, message: &<Self::Machine as Machine>::Message) -> String {
        format!("{message:?}")
    }
    /// A request in few words.
    fn describe_request(&self, request: &<Self::Machine as Machine>::Request) -> String {
        format!("{request:?}")
    }
    /// An event in few words, if a diagram should show it.
    fn describe_event(&self, event: &Self::Event) -> Option<String> {
        Some(format!("{event:?}"))
    }
    /// A timer firing, in few words.
    fn describe_timer(&self, timer: <Self::Machine as Machine>::Timer) -> String {
        format!("{timer:?}")
    }
    /// A node's state in few words.
    fn describe_node(&self, node: &Node<Self>) -> String {
        format!("{:?}", node.machine)
    }
}

/// The relevance of a message to its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// It may change the receiver.
    Acts,
    /// It may change the receiver, but no more than its [`Protocol::gist`] would, now and later, once its
    /// sender needs no answer.
    Teaches,
    /// The receiver would only answer it, now and later: it is obsolete once its sender needs no answer.
    Answers,
    /// It is obsolete: it will never have an effect again.
    Spent,
}

impl Concern {
    /// That a message may act, or else is only answered.
    #[must_use]
    pub fn acts_or_answers(acts: bool) -> Self {
        if acts { Self::Acts } else { Self::Answers }
    }

    /// That a message may act, or else is obsolete.
    #[must_use]
    pub fn acts_or_spent(acts: bool) -> Self {
        if acts { Self::Acts } else { Self::Spent }
    }
}

/// A protocol whose limits can be said in one line.
pub trait Bounded: Protocol {
    /// Its limits, such as "3 replicas, 2 terms".
    fn describe_bounds(&self) -> String;
    /// The protocol under which summaries count this model, such as "replication".
    fn subject(&self) -> &'static str {
        "other"
    }
    /// Whatever else limits its executions, such as "fixed order of leaders". These are printed with
    /// the bounds, because a result says nothing about the executions that they exclude.
    fn restrictions(&self) -> Vec<String> {
        Vec::new()
    }
    /// Whether Ringleader's server runs the rules that this model checks.
    fn is_served(&self) -> bool {
        false
    }
    /// What must happen for its properties to test anything.
    fn triggers(&self) -> Vec<Trigger<Self>> {
        Vec::new()
    }
    /// The marks and `sometimes` properties that its own rules may make unreachable, whatever the world.
    fn ruled_out(&self) -> &'static [&'static str] {
        &[]
    }
}

/// A situation without which some properties hold trivially. If no state shows it, they are *not exercised*.
#[non_exhaustive]
pub struct Trigger<P: Protocol> {
    /// Their names.
    pub properties: &'static [&'static str],
    /// The situation, as a `sometimes` property.
    pub reached: Property<P>,
    /// Whether the bounds allow it. If so, it must occur. If not, the model does not claim the properties.
    pub is_possible: bool,
}

impl<P: Protocol> Trigger<P> {
    /// A trigger with these fields.
    #[must_use]
    pub fn new(
        properties: &'static [&'static str],
        reached: Property<P>,
        is_possible: bool,
    ) -> Self {
        Self { properties, reached, is_possible }
    }
}

/// A predicate over the nodes and the history.
#[derive(Clone)]
pub struct Property<P: Protocol> {
    /// Its name, as in the machine's documentation.
    pub name: &'static str,
    /// How it is quantified.
    pub kind: Kind,
    pub(crate) predicate: Predicate<P>,
    /// Whether the property holds exactly where its predicate does not.
    pub(crate) is_negated: bool,
}

/// What a property looks at, and whether it holds there.
#[derive(Clone)]
pub(crate) enum Predicate<P: Protocol> {
    Nodes(OfNodes<P>),
    Outlines(fn(&P, &Outlines<'_, P>) -> bool),
}

type OfNodes<P> = Arc<dyn Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync>;

impl<P: Protocol> Property<P> {
    pub(crate) fn new(name: &'static str, kind: Kind, predicate: Predicate<P>) -> Self {
        Self { name, kind, predicate, is_negated: false }
    }

    /// The invariant that no state shows this property, whose counterexample is an example of it.
    pub(crate) fn never(self) -> Self {
        Self { kind: Kind::Always, is_negated: true, ..self }
    }

    /// One that needs only the [`Protocol::outline`] of each node, and so is worked out far less often.
    pub fn of_outlines(
        name: &'static str,
        kind: Kind,
        holds: fn(&P, &Outlines<'_, P>) -> bool,
    ) -> Self {
        Self::new(name, kind, Predicate::Outlines(holds))
    }
}

/// What must hold in every reachable state.
pub fn always<P: Protocol>(
    name: &'static str,
    holds: fn(&P, &Snapshot<'_, P>) -> bool,
) -> Property<P> {
    Property::new(name, Kind::Always, Predicate::Nodes(Arc::new(holds)))
}

/// What some reachable state must show.
pub fn sometimes<P: Protocol>(
    name: &'static str,
    holds: fn(&P, &Snapshot<'_, P>) -> bool,
) -> Property<P> {
    Property::new(name, Kind::Sometimes, Predicate::Nodes(Arc::new(holds)))
}

/// What a property of outlines sees.
pub struct Outlines<'a, P: Protocol> {
    /// Those of the nodes, by id.
    pub nodes: Vec<&'a P::Outline>,
    /// The history.
    pub ghost: &'a P::Ghost,
}

/// What a property sees.
pub struct Snapshot<'a, P: Protocol> {
    /// The nodes, by id.
    pub nodes: Vec<&'a Node<P>>,
    /// The facts about them, by id.
    pub views: Vec<&'a P::View>,
    /// The history.
    pub ghost: &'a P::Ghost,
    /// Whether nothing is on its way that could still have an effect.
    pub silent: bool,
}

impl<P: Protocol> Snapshot<'_, P> {
    /// Whether node `id` has [stopped for good](crate::WorldSpec::stops).
    ///
    /// # Panics
    ///
    /// If there is no such node.
    #[must_use]
    #[track_caller]
    pub fn has_stopped(&self, id: u8) -> bool {
        self.node(id).has_stopped()
    }

    /// Node `id`. A wrong number is reported at the place in the user's property.
    #[track_caller]
    pub(crate) fn node(&self, id: u8) -> &Node<P> {
        let count = self.nodes.len();
        assert!(
            usize::from(id) < count,
            "there is no node {id}: the world has {count}, counted from 0"
        );
        self.nodes[usize::from(id)]
    }
}
