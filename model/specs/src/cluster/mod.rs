//! Models of whole nodes with real Raft groups, kept small by bounding the deviations from a calm run.
//!
//! In a calm run, packets arrive in the order in which they were sent, and timers, requests and background
//! work happen in any order whenever no packet is in flight. Each of these is one *deviation*: a packet is
//! lost; a packet is delayed, and arrives at any later calm moment or never; an event happens while packets
//! are in flight; a node suffers a fault. A model explores every run with at most so many deviations.
//!
//! Source: delay-bounded scheduling (Emmi, Qadeer and Rakamarić, POPL 2011).

mod copy_on_write;
mod network;
mod raft;

pub(crate) use copy_on_write::Shared;
pub(crate) use network::{Letter, Network};
pub(crate) use raft::{Raft, config};

use crate::spec::{Builder, Fairness, Parameters, Spec};
use stateright::{Model, Property};
use std::fmt::{self, Debug, Display};
use std::hash::Hash;

/// A cascade of more packets than this never ends.
const CASCADE_MAX: usize = 2_000;

/// What an event means for the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It will happen if it stays possible, so progress may depend on it.
    Fair,
    /// It may never happen.
    Optional,
    /// It is a deviation even when no packet is in flight.
    Fault,
}

/// The nodes of a model. The value itself holds the bounds.
pub(crate) trait Cluster: Send + Sync + Sized + 'static {
    type Nodes: Clone + Debug + Hash + Send + Sync;
    type Packet: Clone + Debug + Hash + Ord + Send + Sync;
    type Event: Clone + Debug;

    /// The first state, usually the end of a script.
    fn start(&self) -> State<Self>;
    /// What may happen next, and at which node.
    fn events(&self, state: &State<Self>) -> Vec<(Kind, u8, Self::Event)>;
    fn happen(&self, state: &mut State<Self>, node: u8, event: Self::Event);
    fn receive(&self, state: &mut State<Self>, letter: Letter<Self::Packet>);
    fn properties(&self) -> Vec<Property<Bounded<Self>>>;

    /// Delivers packets until none is in flight.
    fn settle(&self, state: &mut State<Self>) {
        for _ in 0..CASCADE_MAX {
            let Some(letter) = state.network.take() else { return };
            self.receive(state, letter);
        }
        panic!("the nodes never stop sending: {:?}", state.network);
    }

    /// One step of a script: an event and all that follows from it.
    fn play(&self, state: &mut State<Self>, node: u8, event: Self::Event) {
        self.happen(state, node, event);
        self.settle(state);
    }
}

/// The state of a model.
pub(crate) type State<C> = World<<C as Cluster>::Nodes, <C as Cluster>::Packet>;

/// Nodes, their network, and what the run has done so far.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World<N, P> {
    pub(crate) nodes: N,
    pub(crate) network: Network<P>,
    deviations: u8,
    /// The properties that some step has violated.
    violated: Vec<&'static str>,
}

impl<N, P> World<N, P> {
    pub(crate) fn new(nodes: N) -> Self {
        Self { nodes, network: Network::default(), deviations: 0, violated: Vec::new() }
    }

    /// Records a violation of `property` unless `holds`. Only steps see the states within a cascade.
    pub(crate) fn require(&mut self, property: &'static str, holds: bool) {
        if !holds && self.upholds(property) {
            self.violated.push(property);
        }
    }

    pub(crate) fn upholds(&self, property: &str) -> bool {
        !self.violated.contains(&property)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Action<E, P> {
    Happen(Kind, u8, E),
    Deliver(Letter<P>),
    Lose(Letter<P>),
    Delay(Letter<P>),
    DeliverLate(Letter<P>),
}

/// How far a run may be from a calm one.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    /// So many deviations of any kind.
    Deviations(u8),
    /// So many faults of nodes, at any moment, and no other deviation.
    Faults(u8),
}

impl Bound {
    /// The same kind of bound, with the count that the user has chosen.
    pub(crate) fn chosen(self, parameters: &mut Parameters) -> Self {
        match self {
            Self::Deviations(count) => {
                Self::Deviations(parameters.get("deviations", count, 0..=u8::MAX))
            }
            Self::Faults(count) => Self::Faults(parameters.get("faults", count, 0..=u8::MAX)),
        }
    }
}

impl Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, noun) = match *self {
            Self::Deviations(count) => (count, "deviation"),
            Self::Faults(count) => (count, "fault"),
        };
        let network = match *self {
            Self::Deviations(0) | Self::Faults(_) => "no packet is lost or reordered",
            Self::Deviations(_) => "each lost or late packet is a deviation",
        };
        let plural = if count == 1 { "" } else { "s" };
        write!(f, "{count} {noun}{plural}, restricted network: {network}")
    }
}

/// A cluster with a bound on deviations.
pub(crate) struct Bounded<C> {
    cluster: C,
    deviations: u8,
    allows_only_faults: bool,
}

impl<C: Cluster> Bounded<C> {
    pub(crate) fn new(cluster: C, bound: Bound) -> Self {
        let (deviations, allows_only_faults) = match bound {
            Bound::Deviations(count) => (count, false),
            Bound::Faults(count) => (count, true),
        };
        Self { cluster, deviations, allows_only_faults }
    }

    /// The catalog entry for a cluster of `nodes` columns, whose replicas are [`Raft`]s. `bounds` describes it.
    pub(crate) fn spec(
        title: (&'static str, &'static str),
        (nodes, bounds): (u8, &str),
        cluster: C,
        bound: Bound,
    ) -> Builder<Self> {
        let described = format!("{bounds}, instant log fsync, {bound}");
        Self::spec_with_slow_disks(title, (nodes, bounds), cluster, bound).bounds(described)
    }

    /// The same for a cluster that syncs its logs in steps of their own.
    pub(crate) fn spec_with_slow_disks(
        (name, question): (&'static str, &'static str),
        (nodes, bounds): (u8, &str),
        cluster: C,
        bound: Bound,
    ) -> Builder<Self> {
        Spec::new(name, question, Self::new(cluster, bound))
            .bounds(format!("{bounds}, {bound}"))
            .nodes(nodes, |action| match action {
                Action::Happen(_, node, _) => (*node, None),
                Action::Lose(letter) | Action::Delay(letter) => (letter.from, None),
                Action::Deliver(it) | Action::DeliverLate(it) => (it.to, Some(it.from)),
            })
            .reliable(|action| {
                matches!(action, Action::Happen(Kind::Fair, ..) | Action::Deliver(_))
            })
            .fairness(|action| match action {
                Action::Happen(Kind::Fair, node, event) => {
                    Fairness::weak((node, format!("{event:?}")))
                }
                Action::Deliver(_) => Fairness::weak("the next packet arrives"),
                Action::Happen(..)
                | Action::Lose(_)
                | Action::Delay(_)
                | Action::DeliverLate(_) => Fairness::NONE,
            })
    }
}

impl<C: Cluster> Model for Bounded<C> {
    type State = State<C>;
    type Action = Action<C::Event, C::Packet>;

    fn init_states(&self) -> Vec<State<C>> {
        vec![self.cluster.start()]
    }

    fn actions(&self, state: &State<C>, actions: &mut Vec<Self::Action>) {
        let may_deviate = state.deviations < self.deviations;
        match state.network.next().cloned() {
            Some(letter) if self.allows_only_faults => actions.push(Action::Deliver(letter)),
            Some(letter) => {
                let fates = [Action::Deliver, Action::Lose, Action::Delay];
                actions.extend(fates.map(|fate| fate(letter.clone())));
            }
            None => actions.extend(state.network.late().cloned().map(Action::DeliverLate)),
        }
        let events = self.cluster.events(state).into_iter();
        let is_in_time = !self.allows_only_faults || state.network.next().is_none();
        let allowed =
            events.filter(|it| if it.0 == Kind::Fault { may_deviate } else { is_in_time });
        actions.extend(allowed.map(|(kind, node, event)| Action::Happen(kind, node, event)));
    }

    fn next_state(&self, state: &State<C>, action: Self::Action) -> Option<State<C>> {
        let mut state = state.clone();
        match action {
            Action::Happen(kind, node, event) => {
                state.deviations += u8::from(kind == Kind::Fault || state.network.next().is_some());
                self.cluster.happen(&mut state, node, event);
            }
            Action::Deliver(letter) => {
                state.network.take();
                self.cluster.receive(&mut state, letter);
            }
            Action::Lose(_) => {
                state.deviations += 1;
                state.network.take();
            }
            Action::Delay(_) => {
                state.deviations += 1;
                state.network.delay();
            }
            Action::DeliverLate(letter) => {
                state.network.forget(&letter);
                self.cluster.receive(&mut state, letter);
            }
        }
        // Without a deviation left there is no choice, so the whole cascade is one step.
        if state.deviations == self.deviations {
            self.cluster.settle(&mut state);
        }
        Some(state)
    }

    fn format_action(&self, action: &Self::Action) -> String {
        match action {
            Action::Happen(_, _, event) => format!("{event:?}"),
            Action::Deliver(letter) => format!("{:?}", letter.packet),
            Action::Lose(it) => format!("lost, to {}: {:?}", it.to, it.packet),
            Action::Delay(it) => format!("delayed, to {}: {:?}", it.to, it.packet),
            Action::DeliverLate(letter) => format!("late: {:?}", letter.packet),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.cluster.properties()
    }
}
