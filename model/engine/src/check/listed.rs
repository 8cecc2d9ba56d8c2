//! The trait by which the command line knows a model, and the results of a replay.

use super::{Answer, Options, Progress, Query, Report, Verdict};
use crate::Tier;
use crate::search::{RandomWalk, WalkReport};
use crate::spec::Parameter;
use ringleader_trace::{Step, Trace};
use std::net::SocketAddr;
use std::panic::Location;

/// A model by name, without its types.
pub trait Listed {
    /// Its name.
    fn name(&self) -> &'static str;
    /// The question it answers.
    fn question(&self) -> &'static str;
    /// The protocol under which summaries count it: election, replication or split, for example.
    fn subject(&self) -> &'static str {
        "other"
    }
    /// Whether the server runs the rules that it checks.
    fn is_served(&self) -> bool {
        false
    }
    /// The properties that it evaluates but does not claim, because its bounds exclude their triggers.
    fn disclaimed(&self) -> Vec<&'static str> {
        Vec::new()
    }
    /// The properties that the checker adds to every model of its kind.
    fn built_in(&self) -> Vec<&'static str> {
        Vec::new()
    }
    /// When it is checked, unless its catalog says otherwise.
    fn tier(&self) -> Tier {
        Tier::Quick
    }
    /// Whether a search for one property alone visits the same states as the search for all of them.
    fn has_one_state_space(&self) -> bool {
        true
    }
    /// Describes the state in which a trace of this model begins, in a few lines.
    fn initial_state(&self, _trace: &Trace) -> Vec<String> {
        Vec::new()
    }
    /// Says how to declare that these things, which never happened, cannot happen in this model.
    fn how_to_excuse(&self, _unreached: &[&str]) -> Option<String> {
        None
    }
    /// Its bounds in one line.
    fn describe_bounds(&self) -> String;
    /// The names of what must hold and be exercised.
    fn properties(&self) -> Vec<&'static str>;
    /// The property that must fail, if the model shows what goes wrong without a rule.
    fn expected(&self) -> Option<&'static str>;
    /// How many states it has; 0 where a violation ends the search early.
    fn pinned(&self) -> usize;
    /// How many nodes its traces have.
    fn nodes(&self) -> u8;
    /// Whether this property is about single states, so that a trace's last state shows it.
    fn judges_states(&self, property: &str) -> bool;
    /// Explores it. With `property`, looks for a violation of that one alone.
    fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report;
    /// Walks through it at random; a walk to a state that breaks a property, if there was one.
    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>);
    /// Takes the steps of a trace again.
    ///
    /// # Errors
    ///
    /// When a step names something that cannot happen there.
    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError>;
    /// Serves stateright's explorer at `address`, states told apart by names, until the process
    /// ends.
    ///
    /// # Panics
    ///
    /// If the address cannot be used.
    fn explore(&self, address: SocketAddr);

    // The remaining methods are for the command line. They are no part of the stable interface.

    /// Explores it with the options that [`Self::check`] lacks.
    #[doc(hidden)]
    fn answer(&self, query: &Query<'_>, progress: &mut dyn FnMut(Progress)) -> Answer {
        if query.is_plain() {
            return self.check(query.property, query.options.clone(), progress).into();
        }
        let why =
            "this kind of model takes none of --max-depth, --all-violations and --distrust-hash";
        Verdict::Unusable { why: why.to_owned() }.into()
    }
    /// The names of its `sometimes` properties.
    #[doc(hidden)]
    fn situations(&self) -> Vec<&'static str> {
        Vec::new()
    }
    /// Whether the steps of a trace lead to a state that satisfies its property, which is one of [`Self::situations`].
    #[doc(hidden)]
    fn is_example(&self, _trace: &Trace) -> bool {
        false
    }
    /// The bounds that [`Self::adjusted`] can change.
    #[doc(hidden)]
    fn parameters(&self) -> Vec<Parameter> {
        Vec::new()
    }
    /// The same model with other bounds. It keeps its name and its pinned count, although that no longer applies.
    ///
    /// # Errors
    ///
    /// If the model has no such bound, or does not accept its value.
    #[doc(hidden)]
    fn adjusted(&self, _choices: &[(String, u64)]) -> Result<Box<dyn Listed>, String> {
        Err("its bounds cannot be changed".to_owned())
    }
    /// The call in the source that pins its number of states.
    #[doc(hidden)]
    fn pinned_at(&self) -> Option<&'static Location<'static>> {
        None
    }
}

/// Why a trace cannot be replayed.
#[derive(Debug)]
pub struct ReplayError {
    /// The step, counted from 1.
    pub step: usize,
    /// What the trace says happens.
    pub wanted: String,
    /// What could happen instead.
    pub possible: Vec<String>,
}

impl std::fmt::Display for ReplayError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { step, wanted, possible } = self;
        write!(f, "step {step}: {wanted:?} cannot happen here; possible: {}", possible.join("; "))
    }
}

impl std::error::Error for ReplayError {}

/// What a replay led to.
pub struct Replayed {
    /// The same steps, described anew: what follows from each is worked out, not read from the file.
    pub trace: Trace,
    /// The properties that the last state, the last step or the lasso violates.
    pub violated: Vec<&'static str>,
}

/// A step in one line, with the node to which it happens.
#[doc(hidden)]
#[must_use]
pub fn show(step: &Step) -> String {
    match step.from {
        Some(from) => format!("{from} to {}: {}", step.node, step.what),
        None => format!("node {}: {}", step.node, step.what),
    }
}
