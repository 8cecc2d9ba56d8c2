//! A catalog entry for any stateright model: its name, its bounds and its expected result.
//!
//! The model needs no change. Its `always`, `sometimes` and `eventually` properties are checked, the
//! last also on cycles. The entry may add triggers, further liveness properties, fairness and symmetry.
//!
//! ```
//! use ringleader_specs::Spec;
//! use stateright::{Model, Property};
//!
//! struct Counter;
//!
//! impl Model for Counter {
//!     type State = u8;
//!     type Action = u8;
//!     fn init_states(&self) -> Vec<u8> { vec![0] }
//!     fn actions(&self, _: &u8, actions: &mut Vec<u8>) { actions.extend([1, 2]) }
//!     fn next_state(&self, sum: &u8, step: u8) -> Option<u8> { Some((sum + step) % 5) }
//!     fn properties(&self) -> Vec<Property<Self>> {
//!         vec![Property::always("SMALL", |_, sum| *sum < 5)]
//!     }
//! }
//!
//! Spec::new("counter", "whether the sum stays small", Counter)
//!     .bounds("5 values")
//!     .goal("RETURNS", |_, sum| *sum == 0)
//!     .leads_to("WRAPS", |_, sum| *sum == 4, |_, sum| *sum < 2)
//!     .states(5)
//!     .build()
//!     .assert();
//! ```

mod checks;
mod coverage;
mod erased;
mod fairness;
mod fingerprint;
mod graph;
mod reference;
mod replay;
mod resume;
mod search;
#[cfg(test)]
mod tests;

pub use erased::{Action, Erased, State};
pub use fairness::Fairness;
pub(crate) use fingerprint::fingerprint;
pub use resume::ResumeError;
pub use search::{Ending, Outcome, Search, Settings};

use checks::{Checks, Demand, Liveness};
use erased::{PROPERTIES_MAX, Typed};
use ringleader_trace::diagram;
use stateright::{Expectation, Model};
use std::fmt::Debug;
use std::hash::Hash;

/// When a model is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tier {
    /// For every change: seconds.
    Quick,
    /// After a change to a protocol: minutes.
    Standard,
    /// Hours.
    Deep,
}

/// One model in the catalog.
#[derive(Clone)]
#[non_exhaustive]
pub struct Spec {
    /// Its name on the command line and in mutants.
    pub name: &'static str,
    /// The question that it answers.
    pub question: &'static str,
    /// The protocol under which summaries count it.
    pub subject: &'static str,
    /// Its bounds in one line.
    pub bounds: String,
    /// When it is checked.
    pub tier: Tier,
    /// How many states it has; 0 if they were not counted.
    pub states: usize,
    /// The property that must fail, if the model shows what goes wrong without a rule.
    pub expected: Option<&'static str>,
    /// How many nodes its traces show.
    pub nodes: u8,
    /// The name of its [goal](Builder::goal), if it has one.
    pub goal: Option<&'static str>,
    /// The model.
    pub model: Erased,
    /// Whether the server runs the rules that it checks.
    pub served: bool,
    checks: Checks,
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
    expected: Option<&'static str>,
    nodes: u8,
    served: bool,
    goal: Option<(&'static str, usize)>,
    judged: Option<usize>,
    checks: Checks,
    typed: Typed<M>,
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

    /// Pins the number of states, so that an unintended change to the protocol is noticed.
    pub fn states(self, states: usize) -> Self {
        Self { states, ..self }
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

    /// Shows the state in traces, after each step that changes its description.
    pub fn describe(mut self, describe: fn(&M, &M::State) -> String) -> Self {
        self.typed.describe = Some(describe);
        self
    }

    /// Declares that no server runs the rules that the model checks. `cargo verify` then leaves it out of
    /// the protocol's row.
    pub fn unserved(self) -> Self {
        Self { served: false, ..self }
    }

    /// Declares that the `always` property of this name tests something only in states that satisfy
    /// `reached`. If no state does, the property is *not exercised*, and the check fails.
    pub fn trigger(mut self, property: &'static str, reached: fn(&M, &M::State) -> bool) -> Self {
        self.checks.triggers.insert(property, self.typed.register(reached));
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
    /// such states apart.
    pub fn symmetry(mut self, representative: fn(&M::State) -> M::State) -> Self {
        self.typed.representative = Some(representative);
        self
    }

    /// Adds a liveness property: in every fair run, each state that satisfies `from` satisfies `to`, or is
    /// followed by one that does. A counterexample ends in a cycle, or in a state where the run may stop.
    pub fn leads_to(
        mut self,
        name: &'static str,
        from: fn(&M, &M::State) -> bool,
        to: fn(&M, &M::State) -> bool,
    ) -> Self {
        let (from, to) = (Some(self.typed.register(from)), self.typed.register(to));
        self.checks.liveness.push(Liveness { name, demand: Demand::LeadsTo, from, to });
        self
    }

    /// Says which runs are fair, for [`Self::leads_to`] and the model's `eventually` properties. By
    /// default a run is fair unless it stops while an action could change the state.
    pub fn fairness(mut self, fairness: fn(&M::Action) -> Fairness) -> Self {
        self.typed.fairness = fairness;
        self
    }

    /// Adds a weaker liveness property: from every state, a state that satisfies `reached` is reachable.
    /// It finds traps, but no livelock.
    pub fn goal(mut self, name: &'static str, reached: fn(&M, &M::State) -> bool) -> Self {
        Self { goal: Some((name, self.typed.register(reached))), ..self }
    }

    /// Requires the goal only of states that satisfy `judged`. Use it to exempt states that have
    /// exhausted a bound.
    pub fn judged(mut self, judged: fn(&M, &M::State) -> bool) -> Self {
        Self { judged: Some(self.typed.register(judged)), ..self }
    }

    /// Allows only actions that satisfy `reliable` on the way to the goal. Use it to exclude faults.
    pub fn reliable(mut self, reliable: fn(&M::Action) -> bool) -> Self {
        self.typed.reliable = reliable;
        self
    }

    /// Finishes the entry.
    ///
    /// # Panics
    ///
    /// If the model has more than 32 properties; if a trigger names no `always` property, or a disclaimed
    /// property has no trigger; or if symmetry is combined with a property that assumes fairness.
    #[must_use]
    pub fn build(self) -> Spec {
        let Self { name, question, subject, bounds, tier, states, expected, nodes, served, .. } =
            self;
        let Self { goal, judged, mut checks, typed, .. } = self;
        let is_symmetric = typed.representative.is_some();
        let model = Erased::new(typed);
        let eventually = |(to, name)| Liveness { name, demand: Demand::Eventually, from: None, to };
        checks.liveness.extend(model.named(&Expectation::Eventually).map(eventually));
        assert!(
            !is_symmetric || checks.liveness.is_empty(),
            "{name}: a cycle of representatives need not be fair, so check liveness without symmetry"
        );
        let reachable = |(name, to)| Liveness { name, demand: Demand::Reachable, from: judged, to };
        checks.liveness.splice(..0, goal.map(reachable));
        assert!(
            checks.liveness.len() <= PROPERTIES_MAX,
            "{name}: more than 32 liveness properties"
        );
        for property in checks.triggers.keys() {
            let is_known = model.named(&Expectation::Always).any(|it| it.1 == *property);
            assert!(is_known, "{name}: a trigger names {property}, which is no `always` property");
        }
        for property in &checks.disclaimed {
            let has_trigger = checks.triggers.contains_key(property);
            assert!(has_trigger, "{name}: {property} is disclaimed, but has no trigger");
        }
        let goal = goal.map(|it| it.0);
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
        }
    }
}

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
            expected: None,
            nodes: 1,
            served: true,
            goal: None,
            judged: None,
            checks: Checks::default(),
            typed: Typed::new(model),
        }
    }

    /// The names of the properties that must hold and be exercised, the liveness properties last.
    #[must_use]
    pub fn properties(&self) -> Vec<&'static str> {
        let names = self.model.named(&Expectation::Always).map(|(_, name)| name);
        let claimed = names.filter(|name| !self.checks.disclaimed.contains(name));
        claimed.chain(self.checks.liveness.iter().map(|it| it.name)).collect()
    }

    /// The names of the [disclaimed](Builder::disclaim) properties.
    #[must_use]
    pub fn disclaimed(&self) -> Vec<&'static str> {
        self.checks.disclaimed.iter().copied().collect()
    }

    /// Whether a property is about runs, and not about single states.
    #[must_use]
    pub fn is_liveness(&self, property: &str) -> bool {
        self.checks.liveness.iter().any(|it| it.name == property)
    }

    /// Checks the model on one thread and prints its size: for unit tests.
    ///
    /// # Panics
    ///
    /// With the counterexample if a property fails; if an expected counterexample is not found; if a
    /// property is not exercised or a `sometimes` property never holds; or if the number of states is not the pinned one.
    pub fn assert(&self) {
        let name = self.name;
        let Outcome { states, depth, ending, .. } = self.check(None, 1, &mut |_, _| true);
        println!("{name}: {states} states, depth {depth}");
        match ending {
            Ending::Violated { property, .. } if self.expected == Some(property) => {}
            Ending::Violated { property, trace } => {
                panic!("{name}: {property} is violated\n{}", diagram::text(&trace))
            }
            Ending::Holds => {
                assert_eq!(self.expected, None, "{name}: no counterexample was found");
                assert!([0, states].contains(&self.states), "{name} has {states} states");
            }
            Ending::Vacuous { missing } => panic!("{name} never reaches or exercises {missing:?}"),
            Ending::Stopped => unreachable!("the search has no limit"),
        }
    }
}
