//! [`Adjustable`]: a model whose bounds can be set on the command line.

use super::{Listed, Options, Progress, ReplayError, Replayed, Report, Vocabulary};
use crate::Tier;
use crate::search::{RandomWalk, WalkReport};
use crate::spec::{Parameter, Parameters, Remake};
use ringleader_trace::Trace;
use std::net::SocketAddr;
use std::panic::Location;
use std::sync::Arc;

/// A model whose bounds the command line can change, as `check --set limit=9` does here:
///
/// ```
/// # use ringleader_engine::{Adjustable, Model, Spec};
/// # struct Counter { limit: u8 }
/// # impl Model for Counter {
/// #     type State = u8;
/// #     type Action = ();
/// #     fn init_states(&self) -> Vec<u8> { vec![0] }
/// #     fn actions(&self, _: &u8, actions: &mut Vec<()>) { actions.push(()) }
/// #     fn next_state(&self, count: &u8, (): ()) -> Option<u8> { Some((count + 1) % self.limit) }
/// # }
/// let counter = Adjustable::new(|bounds| {
///     let limit = bounds.get("limit", 3, 1..=100);
///     Spec::new("counter", "whether the count stays small", Counter { limit })
///         .bounds(format!("a limit of {limit}"))
///         .always("SMALL", |model, count| *count < model.limit)
///         .build()
/// });
/// ```
#[non_exhaustive]
pub struct Adjustable {
    /// The model with its default bounds.
    model: Box<dyn Listed>,
    parameters: Vec<Parameter>,
    remake: Remake<Box<dyn Listed>>,
}

impl Adjustable {
    /// Creates an adjustable model. `make` builds the model, and reads each of its bounds with
    /// [`Parameters::get`].
    ///
    /// # Panics
    ///
    /// If the default of a bound lies outside its range.
    pub fn new<L: Listed + 'static>(
        make: impl Fn(&mut Parameters) -> L + Send + Sync + 'static,
    ) -> Self {
        Self::of(Arc::new(move |parameters| Box::new(make(parameters))))
    }

    pub(super) fn of(remake: Remake<Box<dyn Listed>>) -> Self {
        let mut defaults = Parameters::default();
        let (model, parameters) = (remake(&mut defaults), defaults.read());
        if let Err(error) = defaults.finish() {
            panic!("{}: {error}", model.name());
        }
        Self { model, parameters, remake }
    }
}

/// Defines methods that delegate to the model with the default bounds.
macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> $result { self.model.$name($($argument),*) })*
    };
}

impl Listed for Adjustable {
    delegate! {
        fn name() -> &'static str;
        fn question() -> &'static str;
        fn subject() -> &'static str;
        fn is_served() -> bool;
        fn is_sampled() -> bool;
        fn disclaimed() -> Vec<&'static str>;
        fn built_in() -> Vec<&'static str>;
        fn situations() -> Vec<&'static str>;
        fn tier() -> Tier;
        fn has_one_state_space() -> bool;
        fn initial_state(trace: &Trace) -> Vec<String>;
        fn how_to_excuse(unreached: &[&str]) -> Option<String>;
        fn describe_bounds() -> String;
        fn properties() -> Vec<&'static str>;
        fn expected() -> Option<&'static str>;
        fn pinned() -> usize;
        fn pinned_at() -> Option<&'static Location<'static>>;
        fn nodes() -> u8;
        fn judges_states(property: &str) -> bool;
        fn check(options: &Options<'_>, progress: &mut dyn FnMut(Progress)) -> Report;
        fn roam(how: RandomWalk, progress: &mut dyn FnMut(u64)) -> (WalkReport, Option<(&'static str, Trace)>);
        fn replay(trace: &Trace) -> Result<Replayed, ReplayError>;
        fn is_example(trace: &Trace) -> bool;
        fn locate(trace: &Trace, steps: usize) -> Result<Vec<usize>, ReplayError>;
        fn vocabulary() -> Option<Vocabulary>;
        fn explore(address: SocketAddr) -> ();
    }

    fn parameters(&self) -> Vec<Parameter> {
        let is_new = |it: &Parameter| self.parameters.iter().all(|own| own.name != it.name);
        self.parameters
            .iter()
            .cloned()
            .chain(self.model.parameters().into_iter().filter(is_new))
            .collect()
    }

    fn adjusted(&self, choices: &[(String, u64)]) -> Result<Box<dyn Listed>, String> {
        let mut parameters = Parameters::new(choices);
        let model = (self.remake)(&mut parameters);
        let others = parameters.finish()?;
        if others.is_empty() { Ok(model) } else { model.adjusted(&others) }
    }
}
