//! [`Cluster`]: a world of nodes that each run a [`Process`].

use crate::process::{Hosted, Process, Setup};
use crate::spec::WorldSpec;
use crate::world::Bounds;
use crate::world::clock::Clocks;
use crate::world::node::{Fsync, Node};
use crate::world::protocol::{Bounded, Property, Protocol, Snapshot};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_core::quorum::ReplicaSet;

/// Up to seven nodes that run the same [`Process`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[must_use]
pub struct Cluster<T: Process> {
    nodes: u8,
    config: T::Config,
    crashes: u8,
    stops: u8,
    clocks: Clocks,
    /// How many nodes are interchangeable, counted from node 0.
    interchangeable: u8,
}

impl<T: Process> Cluster<T> {
    /// Creates a cluster of `nodes` nodes, without crashes or clocks.
    pub fn new(nodes: u8, config: T::Config) -> Self {
        Self { nodes, config, crashes: 0, stops: 0, clocks: Clocks::Off, interchangeable: 0 }
    }

    /// Allows up to `crashes` crashes in a run. A crashed node restarts immediately with what it
    /// has saved.
    pub fn crashes(self, crashes: u8) -> Self {
        Self { crashes, ..self }
    }

    /// Allows up to `stops` nodes to stop permanently: see [`WorldSpec::stops`].
    pub fn stops(self, stops: u8) -> Self {
        Self { stops, ..self }
    }

    /// Enables clocks. In each time step, every clock advances by either 1 or `fastest`. A fast
    /// clock may make all but its last tick before the other clocks move.
    ///
    /// # Panics
    ///
    /// If `fastest` is 0.
    pub fn clocks(self, fastest: u64) -> Self {
        assert!(fastest > 0, "`clocks` takes the rate of the fastest clock, which is at least 1");
        Self { clocks: Clocks::Free { fastest, pauses: 0, longest: u64::MAX }, ..self }
    }

    /// Declares the first `count` nodes interchangeable, so that only one of all states that differ
    /// only in their ids is explored. Messages, actions and disks must not mention these nodes. A
    /// process whose state mentions them must implement [`Process::renamed`]. In a cluster of six
    /// or seven nodes, only the first five are renamed.
    pub fn interchangeable(self, count: u8) -> Self {
        Self { interchangeable: count.min(self.nodes), ..self }
    }

    /// Returns the configuration, for use in properties.
    pub fn config(&self) -> &T::Config {
        &self.config
    }

    /// Starts a model of this cluster, to which properties can be added.
    pub fn spec(self, name: &'static str, question: &'static str) -> WorldSpec<Self> {
        let (crashes, stops, symmetry) = (self.crashes, self.stops, self.interchangeable > 1);
        // Writes can be durable immediately. Every message waits for the writes before it, so for
        // an invariant, a lost write is equivalent to a step that never happened. The search for
        // properties of runs, in which a delivery removes its message, separately lets a crash
        // interrupt a step.
        let bounds = Bounds { crashes, fsync: Fsync::Immediate, collect: false, symmetry };
        WorldSpec::new(name, question, self, bounds).stops(stops).unreachable(&["timer", "request"])
    }
}

impl<T: Process> Protocol for Cluster<T> {
    type Machine = Hosted<T>;
    type Host = ();
    type Event = ();
    type Ghost = ();
    type View = ();
    type Outline = ();

    fn nodes(&self) -> u8 {
        self.nodes
    }

    fn interchangeable_sets(&self) -> Vec<ReplicaSet> {
        vec![ReplicaSet::first(self.interchangeable)]
    }

    fn config(&self, id: ReplicaId) -> Setup<T::Config> {
        let mut setup = Setup::new(id.0, self.nodes, self.config.clone());
        setup.has_clock = self.clocks != Clocks::Off;
        setup
    }

    fn initial_ghost(&self) {}

    fn view(&self, _: &Node<Self>) {}

    fn properties(&self) -> Vec<Property<Self>> {
        Vec::new()
    }

    fn clocks(&self) -> Clocks {
        self.clocks
    }

    fn requests(&self, (): &(), node: &Node<Self>) -> Vec<(RequestId, T::Action)> {
        node.machine.actions(node.now()).into_iter().map(|it| (RequestId(0), it)).collect()
    }

    fn rename(&self, node: &Node<Self>, name: &dyn Fn(ReplicaId) -> ReplicaId) -> Node<Self> {
        let mut machine = node.machine.clone();
        machine.setup.id = name(node.id).0;
        machine.process = machine.process.renamed(&|id| name(ReplicaId(id)).0);
        node.renamed(machine, node.disk.clone(), node.pending.clone(), name)
    }
}

impl<T: Process> Bounded for Cluster<T> {
    fn describe_bounds(&self) -> String {
        let nodes = format!("{} node{}", self.nodes, if self.nodes == 1 { "" } else { "s" });
        if size_of::<T::Config>() == 0 { nodes } else { format!("{nodes}, {:?}", self.config) }
    }

    fn restrictions(&self) -> Vec<String> {
        let mut all = match self.clocks {
            Clocks::Free { fastest: 1, .. } => vec!["no clock drift".to_owned()],
            Clocks::Free { fastest, .. } => vec![format!("clock rates 1 or {fastest}")],
            Clocks::Off | Clocks::Prompt => Vec::new(),
        };
        if size_of::<T::Durable>() > 0 {
            all.push("a step saves before it sends".to_owned());
        }
        all
    }
}

impl<T: Process> Snapshot<'_, Cluster<T>> {
    /// Returns the process of node `id`. Its clock reads 0, because times are always relative to
    /// the present.
    ///
    /// # Panics
    ///
    /// If there is no such node.
    #[must_use]
    #[track_caller]
    pub fn process(&self, id: u8) -> &T {
        self.node(id).machine.process()
    }

    /// Returns the processes of all nodes, in order of id.
    pub fn processes(&self) -> impl Iterator<Item = &T> + Clone {
        self.nodes.iter().map(|node| node.machine.process())
    }

    /// Returns the processes of the nodes that have not [stopped for good](Cluster::stops).
    pub fn running(&self) -> impl Iterator<Item = &T> + Clone {
        self.nodes.iter().filter(|node| !node.has_stopped()).map(|node| node.machine.process())
    }
}
