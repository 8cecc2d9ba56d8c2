//! [`WorldSpec`]: one model of a protocol, with its bounds, its properties and its expected result.

mod check;
mod listed;
mod reduced;

use crate::check::audit::Equality;
use crate::check::liveness::Goal;
use crate::runs::{Assumptions, Request, Runs};
use crate::world::protocol::{Bounded, Kind, Predicate, Property, Snapshot};
use crate::world::{Bounds, World};
use ringleader_engine::check::Reduction;
use ringleader_engine::spec::{Builder, DEADLOCK, liveness_of_refinement};
use ringleader_engine::{Fairness, Tier};
use stateright::Model;
use std::fmt::Debug;
use std::panic::Location;
use std::sync::Arc;

/// A world with what must hold in it. It is a [`Listed`](ringleader_engine::check::Listed) model, so the command line
/// can check, replay and explore it.
///
/// Invariants are checked first. The properties of runs, which are liveness, deadlock, steps and refinement, get a
/// second search, without symmetry. That search assumes the following, and nothing else:
///
/// * A message that is sent again and again arrives in the end. Any other may be lost, unless the network is
///   [reliable](Self::reliable_network). A message is duplicated only finitely often.
/// * Time passes, writes become durable, and a timer that stays armed fires.
/// * The [fair requests](Self::fair_requests) are made if they stay possible.
///
/// A crash or a stop may fall inside a step: after the node has taken a message, or before it has sent some.
#[derive(Clone)]
#[must_use]
pub struct WorldSpec<P: Bounded> {
    name: &'static str,
    question: &'static str,
    protocol: P,
    bounds: Bounds,
    stops: u8,
    reductions: Vec<Reduction>,
    equality: Equality,
    unreachable: Vec<&'static str>,
    expected: Option<&'static str>,
    pinned: usize,
    pinned_at: Option<&'static Location<'static>>,
    tier: Tier,
    goal: Option<Goal<P>>,
    /// The properties of states that are added to the protocol's.
    added: Vec<Property<P>>,
    of_runs: Vec<OfRuns<P>>,
    assumptions: Assumptions<P>,
    /// What [`Self::for_each`] appends to the names of properties.
    suffix: String,
}

/// A property of runs.
#[derive(Clone)]
struct OfRuns<P: Bounded> {
    name: &'static str,
    is_liveness: bool,
    /// Adds it under this name. Each search has a world of its own, and so a builder of its own.
    add: Add<P>,
}

type Add<P> = Arc<dyn Fn(Builder<Runs<P>>, &'static str) -> Builder<Runs<P>> + Send + Sync>;

/// Makes a predicate of a snapshot one of a state, as often as it is called.
fn lift<P: Bounded, T>(
    ask: &Arc<impl Fn(&P, &Snapshot<'_, P>) -> T + Send + Sync + 'static>,
) -> impl Fn(&Runs<P>, &crate::State) -> T + Send + Sync + 'static {
    let ask = Arc::clone(ask);
    move |runs, state| runs.ask(state, &*ask)
}

impl<P: Bounded> WorldSpec<P> {
    /// A model with the protocol's own properties.
    pub fn new(name: &'static str, question: &'static str, protocol: P, bounds: Bounds) -> Self {
        Self {
            name,
            question,
            protocol,
            bounds,
            stops: 0,
            reductions: Vec::new(),
            equality: Equality::Tested,
            unreachable: Vec::new(),
            expected: None,
            pinned: 0,
            pinned_at: None,
            tier: Tier::Quick,
            goal: None,
            added: Vec::new(),
            of_runs: Vec::new(),
            assumptions: Assumptions { is_lossy: true, is_fair: |_, _| false },
            suffix: String::new(),
        }
    }

    /// The world of this model.
    pub fn world(&self) -> World<P> {
        self.world_with(self.bounds.symmetry)
    }

    fn world_with(&self, symmetry: bool) -> World<P> {
        let mut world = World::new(self.protocol.clone(), Bounds { symmetry, ..self.bounds });
        world.allow_stops(self.stops);
        world.set_properties(self.of_states());
        world.watch_halts();
        world
    }

    fn of_states(&self) -> Vec<Property<P>> {
        [self.protocol.properties(), self.added.clone()].concat()
    }

    /// Excuses kinds of steps, marks and `sometimes` properties that cannot occur in this model. Without an excuse,
    /// their absence makes the result vacuous.
    pub fn unreachable(mut self, names: &[&'static str]) -> Self {
        self.unreachable.extend(names);
        self
    }

    /// Declares that `property` must fail.
    pub fn expect(self, property: &'static str) -> Self {
        Self { expected: Some(property), ..self }
    }

    /// Pins the number of states, so that an unintended change to the protocol is noticed. It is the sum of both searches.
    /// `check --repin` rewrites the number in this call.
    #[track_caller]
    pub fn states(self, pinned: usize) -> Self {
        Self { pinned, pinned_at: Some(Location::caller()), ..self }
    }

    /// Lets so many nodes stop for good, each at any moment. Such a node takes no further step, and the messages to it
    /// vanish. Properties tell the others from it with [`Snapshot::has_stopped`].
    pub fn stops(self, stops: u8) -> Self {
        Self { stops, ..self }
    }

    /// Lets the search for invariants take a reduction, which changes its number of states. The report has a line for
    /// each reduction, which says what it assumes, or why it is off. The properties of runs and the search for traps take none.
    pub fn reduce(mut self, reduction: Reduction) -> Self {
        self.reductions.push(reduction);
        self
    }

    /// Declares that the `PartialEq` and `Hash` of nodes or messages leave fields out on purpose, like a `VIEW` in TLC. The
    /// check then does not compare the values that are equal, and its report states the assumption.
    pub fn trust_hash(self) -> Self {
        Self { equality: Equality::Assumed, ..self }
    }

    /// Sets the tier. The default is [`Tier::Quick`].
    pub fn tier(self, tier: Tier) -> Self {
        Self { tier, ..self }
    }

    /// Replaces all other checks by the [search for traps](crate::check::liveness). That search uses symmetry and
    /// shortcuts, so it reaches larger worlds than a check under fairness, but it finds no livelock. The protocol's own
    /// invariants are not judged. A model that also adds an invariant or a property of runs is undecided.
    ///
    /// # Panics
    ///
    /// On a second call, because that search has one goal.
    pub fn only_traps(self, goal: Goal<P>) -> Self {
        assert!(self.goal.is_none(), "{}: `only_traps` takes one goal for each model", self.name);
        Self { goal: Some(goal), ..self }
    }

    /// Assumes for the properties of runs that no message is lost, once it is sent and until it is taken. Equal messages that are on their way at the same
    /// time still count as one.
    pub fn reliable_network(mut self) -> Self {
        self.assumptions.is_lossy = false;
        self
    }

    /// Selects, by node and request, the requests that are made eventually if they stay possible. By default none is.
    /// The requests of a [`Process`](crate::Process) are its actions.
    pub fn fair_requests(mut self, is_fair: fn(u8, &Request<P>) -> bool) -> Self {
        self.assumptions.is_fair = is_fair;
        self
    }

    /// Adds an invariant, which must hold in every state.
    pub fn always(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.add_of_states(name, Kind::Always, Predicate::Nodes(Arc::new(holds)))
    }

    /// Demands that some state satisfies `holds`. Use it to show that the bounds let something happen.
    pub fn sometimes(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.add_of_states(name, Kind::Sometimes, Predicate::Nodes(Arc::new(holds)))
    }

    /// Adds a property of steps. `holds` gets the states before and after each step.
    pub fn always_step(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let holds = Arc::new(holds);
        self.add_of_runs(
            name,
            false,
            Arc::new(move |builder, name| {
                let holds = Arc::clone(&holds);
                builder.always_step(name, move |runs, before, _, after| {
                    runs.ask(before, &|protocol, before| {
                        holds(protocol, before, &runs.snapshot(after))
                    })
                })
            }),
        )
    }

    /// Demands that this world refines `other` under the mapping `map`: see [`Builder::refines`].
    pub fn refines<A>(
        self,
        name: &'static str,
        other: A,
        map: impl Fn(&P, &Snapshot<'_, P>) -> A::State + Send + Sync + 'static,
    ) -> Self
    where
        A: Model<State: PartialEq + Debug> + Clone + Send + Sync + 'static,
    {
        let (map, parts) =
            (Arc::new(map), liveness_of_refinement(self.suffixed(name), &other, false));
        let add: Add<P> = Arc::new(move |it, name| it.refines(name, other.clone(), lift(&map)));
        self.add_of_runs(name, false, add).with_parts(parts)
    }

    /// Demands that this world refines `other` with its fairness: see [`Builder::refines_fairly`].
    pub fn refines_fairly<A>(
        self,
        name: &'static str,
        other: A,
        map: impl Fn(&P, &Snapshot<'_, P>) -> A::State + Send + Sync + 'static,
        fairness: fn(&A::Action) -> Fairness,
    ) -> Self
    where
        A: Model<State: PartialEq + Debug, Action: Debug> + Clone + Send + Sync + 'static,
    {
        let (map, parts) =
            (Arc::new(map), liveness_of_refinement(self.suffixed(name), &other, true));
        let add: Add<P> =
            Arc::new(move |it, name| it.refines_fairly(name, other.clone(), lift(&map), fairness));
        self.add_of_runs(name, false, add).with_parts(parts)
    }

    /// Lists the liveness properties that the last refinement adds to its builder.
    fn with_parts(mut self, names: Vec<&'static str>) -> Self {
        let part = |name| OfRuns { name, is_liveness: true, add: Arc::new(|it, _| it) };
        self.of_runs.extend(names.into_iter().map(part));
        self
    }

    /// Adds the property [`DEADLOCK`]: every state satisfies `is_final`, or has a step that is no fault. As in TLC,
    /// an action that changes nothing counts.
    /// After several calls, a state without such a step must satisfy every `is_final`.
    pub fn deadlock_free(
        mut self,
        is_final: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let is_final = Arc::new(is_final);
        let mut add: Add<P> = Arc::new(move |it, _| it.deadlock_free(lift(&is_final)));
        if let Some(at) = self.of_runs.iter().position(|it| it.name == DEADLOCK) {
            let earlier = self.of_runs.remove(at).add;
            add = Arc::new(move |it, name| add(earlier(it, name), name));
        }
        self.of_runs.push(OfRuns { name: DEADLOCK, is_liveness: false, add });
        self
    }

    /// Demands that in every fair run, each state that satisfies `from` satisfies `to`, or is followed by one that does.
    pub fn leads_to(
        self,
        name: &'static str,
        from: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
        to: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let (from, to) = (Arc::new(from), Arc::new(to));
        self.add_of_runs(
            name,
            true,
            Arc::new(move |it, name| it.leads_to(name, lift(&from), lift(&to))),
        )
    }

    /// Demands that every fair run reaches a state that satisfies `holds`.
    pub fn eventually(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let holds = Arc::new(holds);
        self.add_of_runs(name, true, Arc::new(move |it, name| it.eventually(name, lift(&holds))))
    }

    /// Demands that every fair run satisfies `holds` again and again.
    pub fn always_eventually(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let holds = Arc::new(holds);
        self.add_of_runs(
            name,
            true,
            Arc::new(move |it, name| it.always_eventually(name, lift(&holds))),
        )
    }

    /// Demands that every fair run satisfies `holds` from some point on.
    pub fn eventually_always(
        self,
        name: &'static str,
        holds: impl Fn(&P, &Snapshot<'_, P>) -> bool + Send + Sync + 'static,
    ) -> Self {
        let holds = Arc::new(holds);
        self.add_of_runs(
            name,
            true,
            Arc::new(move |it, name| it.eventually_always(name, lift(&holds))),
        )
    }

    /// Adds properties once for each of these nodes. Those that `add` calls `TURN` get the names `TURN[1]`, `TURN[2]` and so on.
    pub fn for_each(
        mut self,
        nodes: impl IntoIterator<Item = u8>,
        add: impl Fn(Self, u8) -> Self,
    ) -> Self {
        let outer = self.suffix.clone();
        for node in nodes {
            self.suffix = format!("{outer}[{node}]");
            self = add(self, node);
        }
        Self { suffix: outer, ..self }
    }

    /// The name of a property that is added now. Reports hold `&'static str`, so a name with a suffix is leaked.
    fn suffixed(&self, name: &'static str) -> &'static str {
        if self.suffix.is_empty() { name } else { format!("{name}{}", self.suffix).leak() }
    }

    fn add_of_states(mut self, name: &'static str, kind: Kind, predicate: Predicate<P>) -> Self {
        self.added.push(Property::new(self.suffixed(name), kind, predicate));
        self
    }

    fn add_of_runs(mut self, name: &'static str, is_liveness: bool, add: Add<P>) -> Self {
        self.of_runs.push(OfRuns { name: self.suffixed(name), is_liveness, add });
        self
    }
}
