//! A catalog entry for any stateright model: its name, its bounds and its expected result.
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
//!     .states(5)
//!     .build()
//!     .assert();
//! ```

mod erased;
mod search;
#[cfg(test)]
mod tests;

pub(crate) use erased::fingerprint;
pub use erased::{Action, Erased, State};
pub use search::{Ending, Outcome};

use erased::Typed;
use ringleader_trace::diagram;
use stateright::{Expectation, Model};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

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
    /// The name of the liveness property, if there is one.
    pub goal: Option<&'static str>,
    /// The model.
    pub model: Erased,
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
    goal: Option<&'static str>,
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

    /// Adds a liveness property: from every state, a state that satisfies `reached` is reachable.
    pub fn goal(mut self, name: &'static str, reached: fn(&M, &M::State) -> bool) -> Self {
        self.typed.reached = reached;
        Self { goal: Some(name), ..self }
    }

    /// Requires the goal only of states that satisfy `judged`. Use it to exempt states that have
    /// exhausted a bound.
    pub fn judged(mut self, judged: fn(&M, &M::State) -> bool) -> Self {
        self.typed.judged = judged;
        self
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
    /// If the model has more than 32 properties, or an `eventually` property: use [`Self::goal`].
    #[must_use]
    pub fn build(self) -> Spec {
        let Self { name, question, subject, bounds, tier, states, expected, nodes, goal, typed } =
            self;
        let model = Erased::new(Arc::new(typed));
        Spec { name, question, subject, bounds, tier, states, expected, nodes, goal, model }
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
            goal: None,
            typed: Typed::new(model),
        }
    }

    /// The names of the properties that must hold, the liveness property last.
    #[must_use]
    pub fn properties(&self) -> Vec<&'static str> {
        let names = self.model.named(&Expectation::Always).map(|(_, name)| name);
        names.chain(self.goal).collect()
    }

    /// Checks the model on one thread and prints its size: for unit tests.
    ///
    /// # Panics
    ///
    /// With the counterexample if a property fails; if an expected counterexample is not found; if a
    /// `sometimes` property never holds; or if the number of states is not the pinned one.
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
            Ending::Vacuous { missing } => panic!("{name} never reaches {missing:?}"),
            Ending::Stopped => unreachable!("the search has no limit"),
        }
    }
}
