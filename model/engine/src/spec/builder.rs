//! Builds a [`Spec`]: the model's bounds, its properties, and how traces show it.

use super::checks::{Checks, Demand, HashTrust, Liveness};
use super::erased::{Erased, Named, PROPERTIES_MAX};
use super::parameters::{Parameters, Remake};
use super::typed::{Predicate, Rule, Typed};
use super::{Fairness, Spec, Tier, actors};
use ringleader_trace::Step;
use stateright::{Expectation, Model};
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::Location;
use std::sync::Arc;

impl Spec {
    /// Begins an entry. The model's `always` properties must hold in every state, and each
    /// `sometimes` property in at least one. [`Model::format_action`] names the steps of a trace,
    /// and must tell the actions of one state apart.
    #[expect(clippy::new_ret_no_self, reason = "the builder needs the model's types")]
    pub fn new<M: Model>(name: &'static str, question: &'static str, model: M) -> Builder<M> {
        Builder {
            name,
            question,
            subject: "other",
            bounds: String::new(),
            tier: Tier::Quick,
            states: 0,
            pinned_at: None,
            remake: None,
            expected: None,
            nodes: 1,
            served: true,
            goals: Vec::new(),
            finals: Vec::new(),
            judged: None,
            checks: Checks::default(),
            added: Vec::new(),
            suffix: String::new(),
            typed: Typed::new(model),
        }
    }
}

/// Builds a [`Spec`].
#[must_use]
pub struct Builder<M: Model> {
    name: &'static str,
    question: &'static str,
    subject: &'static str,
    bounds: String,
    tier: Tier,
    states: usize,
    pinned_at: Option<&'static Location<'static>>,
    remake: Option<Remake<Spec>>,
    expected: Option<&'static str>,
    nodes: u8,
    served: bool,
    goals: Vec<(&'static str, usize)>,
    /// The conditions of all calls of [`Builder::deadlock_free`].
    finals: Vec<Predicate<M>>,
    judged: Option<usize>,
    pub(super) checks: Checks,
    /// The `always` and `sometimes` properties that the entry adds to the model's.
    added: Vec<Named>,
    /// What [`Builder::for_each`] appends to the names of properties.
    suffix: String,
    pub(super) typed: Typed<M>,
}

impl<M> Builder<M>
where
    M: Model<State: Hash + Debug + Send + Sync, Action: Debug> + Send + Sync + 'static,
{
    /// Sets the protocol under which summaries count the model.
    pub fn subject(self, subject: &'static str) -> Self {
        Self { subject, ..self }
    }

    /// States the bounds.
    pub fn bounds(self, bounds: impl Into<String>) -> Self {
        Self { bounds: bounds.into(), ..self }
    }

    /// Sets the tier. The default is [`Tier::Quick`].
    pub fn tier(self, tier: Tier) -> Self {
        Self { tier, ..self }
    }

    /// Pins the number of states, so that an unintended change to the protocol is noticed. `check --repin` rewrites
    /// the number in this call.
    #[track_caller]
    pub fn states(self, states: usize) -> Self {
        Self { states, pinned_at: Some(Location::caller()), ..self }
    }

    /// Makes a depth part of the model's bounds, for a model whose runs have no end. An initial state has the depth 1,
    /// and no state beyond `depth` is visited. The report says so if there are any.
    ///
    /// # Panics
    ///
    /// If `depth` is 0.
    pub fn max_depth(mut self, depth: usize) -> Self {
        assert!(
            depth > 0,
            "{}: an initial state has the depth 1, so `max_depth` takes at least 1",
            self.name
        );
        self.checks.depth_max = Some(depth);
        self
    }

    /// Declares that the `Hash` of the states leaves fields out on purpose, like a `VIEW` in TLC. The check then does
    /// not compare the states that hash alike, and its report states the assumption.
    pub fn trust_hash(mut self) -> Self {
        self.checks.hash = HashTrust::Assumed;
        self
    }

    /// Declares that the states are plain numbers with a derived `Hash`, so that no two of them hash alike.
    #[doc(hidden)]
    pub fn exact_hash(mut self) -> Self {
        self.checks.hash = HashTrust::Exact;
        self
    }

    /// Lets the command line change the bounds. `remake` must build this entry with all its properties.
    #[doc(hidden)]
    pub fn remade_by(
        self,
        remake: impl Fn(&mut Parameters) -> Spec + Send + Sync + 'static,
    ) -> Self {
        Self { remake: Some(Arc::new(remake)), ..self }
    }

    /// Declares that `property` must fail.
    pub fn expect(self, property: &'static str) -> Self {
        Self { expected: Some(property), ..self }
    }

    /// Gives traces one column per node. `place` returns the node at which an action happens and,
    /// for a delivery, the sender.
    pub fn nodes(mut self, nodes: u8, place: fn(&M::Action) -> (u8, Option<u8>)) -> Self {
        self.typed.place = place;
        Self { nodes, ..self }
    }

    /// Shows the state in traces in these words, after each step that changes them. By default a trace shows the
    /// parts of the state's `Debug` form that each step changes.
    pub fn describe(mut self, describe: fn(&M, &M::State) -> String) -> Self {
        self.typed.describe = Some(describe);
        self
    }

    /// Tells each step of a trace with all its notes, for a model whose actions mean nothing without their state.
    /// It replaces [`Model::format_action`] and the places of [`Self::nodes`].
    pub fn narrate(mut self, narrate: fn(&M, &M::State, &M::Action) -> Step) -> Self {
        self.typed.narrate = Some(narrate);
        self
    }

    /// Declares that no server runs the rules that the model checks. `cargo verify` then leaves it out of
    /// the protocol's row.
    pub fn unserved(self) -> Self {
        Self { served: false, ..self }
    }

    /// Declares that the `always` property of this name tests something only in states that satisfy
    /// `reached`. If no state does, the property is *not exercised*, and the check fails. A property may have
    /// several triggers, and each must be reached.
    pub fn trigger(
        mut self,
        property: &'static str,
        reached: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        let reached = self.register(reached);
        self.checks.triggers.insert((self.name(property), reached));
        self
    }

    /// Declares that the bounds exclude the triggers of these properties. They are still evaluated, but
    /// the verdict does not claim them, and [`Spec::properties`] omits them.
    pub fn disclaim(mut self, properties: impl IntoIterator<Item = &'static str>) -> Self {
        self.checks.disclaimed.extend(properties);
        self
    }

    /// Treats each initial state as a configuration of its own, in which every `sometimes` property must
    /// hold somewhere.
    pub fn separate_starts(mut self) -> Self {
        self.typed.separates_starts = true;
        self
    }

    /// Explores one of all states that have the same `representative`. No action and no property may tell
    /// such states apart. The check tests that on random runs, and is undecided if it finds an exception.
    ///
    /// A cycle of representatives need not be fair, so a check of a property that assumes fairness ignores the symmetry.
    pub fn symmetry(mut self, representative: fn(&M::State) -> M::State) -> Self {
        self.typed.representative = Some(representative);
        self
    }

    /// Adds an invariant, which must hold in every state.
    pub fn always(
        self,
        name: &'static str,
        holds: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.add(name, Expectation::Always, Box::new(holds))
    }

    /// Demands that some state satisfies `holds`. Use it to show that the bounds let something happen.
    pub fn sometimes(
        self,
        name: &'static str,
        holds: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.add(name, Expectation::Sometimes, Box::new(holds))
    }

    /// Adds a property of steps, like `[][A]_vars` in TLA+. Every step that changes the state must satisfy `holds`,
    /// which gets the state before, the action and the state after.
    pub fn always_step(
        mut self,
        name: &'static str,
        holds: impl Fn(&M, &M::State, &M::Action, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.checks.rules.push(self.name(name));
        self.typed.rules.push(Rule {
            judge: Box::new(move |model, before, action, after| {
                Some(holds(model, before, action, after))
            }),
            initially: None,
            project: None,
            abstract_steps: None,
        });
        self
    }

    /// Adds the property [`DEADLOCK`](super::DEADLOCK): every state satisfies `is_final`, or has a [reliable](Self::reliable) step.
    /// As in TLC, a step that changes nothing counts, so an action that must wait should have no next state.
    /// After several calls, a state without such a step must satisfy every `is_final`.
    pub fn deadlock_free(
        mut self,
        is_final: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.finals.push(Box::new(is_final));
        self
    }

    /// Adds a liveness property: in every fair run, each state that satisfies `from` satisfies `to`, or is
    /// followed by one that does. A counterexample ends in a cycle, or in a state where the run may stop.
    pub fn leads_to(
        mut self,
        name: &'static str,
        from: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
        to: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        let from = Some(self.register(from));
        self.demand(name, Demand::LeadsTo, from, Box::new(to))
    }

    /// Demands that every fair run reaches a state that satisfies `holds`: `<>P` in TLA+.
    pub fn eventually(
        self,
        name: &'static str,
        holds: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.demand(name, Demand::Eventually, None, Box::new(holds))
    }

    /// Demands that every fair run satisfies `holds` again and again: `[]<>P` in TLA+.
    pub fn always_eventually(
        self,
        name: &'static str,
        holds: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.demand(name, Demand::LeadsTo, None, Box::new(holds))
    }

    /// Demands that every fair run satisfies `holds` from some point on: `<>[]P` in TLA+.
    pub fn eventually_always(
        self,
        name: &'static str,
        holds: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.demand(name, Demand::Stabilizes, None, Box::new(holds))
    }

    /// Adds properties once for each process. Those that `add` calls `TURN` get the names `TURN[0]`, `TURN[1]` and so on.
    pub fn for_each<I: Debug>(
        mut self,
        processes: impl IntoIterator<Item = I>,
        add: impl Fn(Self, I) -> Self,
    ) -> Self {
        let outer = self.suffix.clone();
        for process in processes {
            self.suffix = format!("{outer}[{process:?}]");
            self = add(self, process);
        }
        Self { suffix: outer, ..self }
    }

    /// Says which runs are fair, for the liveness properties other than [`Self::goal`]. By default a run is fair
    /// unless it stops while an action could change the state.
    pub fn fairness(
        mut self,
        fairness: impl Fn(&M::Action) -> Fairness + Send + Sync + 'static,
    ) -> Self {
        self.typed.fairness = Some(Box::new(fairness));
        self
    }

    /// Adds a weaker liveness property: from every state, a state that satisfies `reached` is reachable.
    /// It finds traps, but no livelock. Each goal of a model is judged by itself.
    pub fn goal(
        mut self,
        name: &'static str,
        reached: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        let goal = (self.name(name), self.register(reached));
        self.goals.push(goal);
        self
    }

    /// Requires the goals only of states that satisfy `judged`. Use it to exempt states that have
    /// exhausted a bound.
    ///
    /// # Panics
    ///
    /// On a second call, because one condition applies to all goals.
    pub fn judged(
        mut self,
        judged: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> Self {
        assert!(
            self.judged.is_none(),
            "{}: call `judged` once; it applies to all goals",
            self.name
        );
        Self { judged: Some(self.register(judged)), ..self }
    }

    /// Allows only actions that satisfy `reliable` on the way to the goal, and out of a deadlock. Use it to exclude
    /// faults.
    pub fn reliable(mut self, reliable: fn(&M::Action) -> bool) -> Self {
        self.typed.reliable = reliable;
        self
    }

    /// Finishes the entry.
    ///
    /// # Panics
    ///
    /// If there are more than 64 properties of states, of steps or of liveness; if a trigger names no `always`
    /// property; or if a disclaimed property has no trigger.
    #[must_use]
    pub fn build(self) -> Spec {
        let Self { name, question, subject, bounds, tier, states, expected, nodes, served, .. } =
            self;
        let Self { goals, finals, judged, mut checks, added, mut typed, .. } = self;
        let Self { pinned_at, remake, .. } = self;
        let (mut bounds, mut nodes) = (bounds, nodes);
        if let Some(depth) = checks.depth_max {
            bounds = format!("{bounds}{}depth {depth}", if bounds.is_empty() { "" } else { ", " });
        }
        if nodes == 1 && typed.narrate.is_none() && actors::are_of_actors::<M::Action>() {
            typed.actors = typed.model.init_states().first().and_then(|it| actors::count(it));
            (nodes, checks.has_actors) = (typed.actors.unwrap_or(1), typed.actors.is_some());
        }
        let goal = goals.first().map(|it| it.0);
        checks.deadlock = (!finals.is_empty()).then(|| {
            typed.register(Box::new(move |model, state| finals.iter().all(|it| it(model, state))))
        });
        checks.is_symmetric = typed.representative.is_some();
        checks.is_described = typed.describe.is_some() || typed.narrate.is_some();
        let own = typed.model.properties().into_iter().enumerate();
        let properties = own.map(|(number, it)| (it.name, it.expectation, number)).chain(added);
        let model = Erased { properties: properties.collect(), inner: Arc::new(typed) };
        let eventually = |(to, name)| Liveness {
            name,
            demand: Demand::Eventually,
            from: None,
            to,
            needs_pending: true,
        };
        checks.liveness.extend(model.named(&Expectation::Eventually).map(eventually));
        let reachable = |(name, to)| Liveness {
            name,
            demand: Demand::Reachable,
            from: judged,
            to,
            needs_pending: true,
        };
        checks.liveness.splice(..0, goals.into_iter().map(reachable));
        let most = model.properties.len().max(checks.rules.len()).max(checks.liveness.len());
        assert!(
            most <= PROPERTIES_MAX,
            "{name}: more than {PROPERTIES_MAX} properties of one kind"
        );
        for (property, _) in &checks.triggers {
            let is_known = model.named(&Expectation::Always).any(|it| it.1 == *property);
            assert!(is_known, "{name}: a trigger names {property}, which is no `always` property");
        }
        for property in &checks.disclaimed {
            let has_trigger = checks.triggers.iter().any(|it| it.0 == *property);
            assert!(has_trigger, "{name}: {property} is disclaimed, but has no trigger");
        }
        Spec {
            name,
            question,
            subject,
            bounds,
            tier,
            states,
            expected,
            nodes,
            goal,
            model,
            served,
            checks,
            journal: None,
            pinned_at,
            remake,
        }
    }

    fn register(
        &mut self,
        predicate: impl Fn(&M, &M::State) -> bool + Send + Sync + 'static,
    ) -> usize {
        self.typed.register(Box::new(predicate))
    }

    /// The name of a property that is added now. Reports hold `&'static str`, so a name with a suffix is leaked.
    pub(super) fn name(&self, name: &'static str) -> &'static str {
        if self.suffix.is_empty() { name } else { format!("{name}{}", self.suffix).leak() }
    }

    fn add(mut self, name: &'static str, kind: Expectation, holds: Predicate<M>) -> Self {
        self.added.push((self.name(name), kind, self.typed.register(holds)));
        self
    }

    fn demand(
        mut self,
        name: &'static str,
        demand: Demand,
        from: Option<usize>,
        to: Predicate<M>,
    ) -> Self {
        let (name, to) = (self.name(name), self.typed.register(to));
        // `[]<>P` and `<>[]P` judge every state, so they say something also if P never fails.
        let needs_pending = from.is_some() || demand == Demand::Eventually;
        self.checks.liveness.push(Liveness { name, demand, from, to, needs_pending });
        self
    }
}
