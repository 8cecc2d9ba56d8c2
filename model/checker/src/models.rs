//! The catalog of all models of all protocols, by tier, behind one object-safe trait.

use crate::check::safety::{self, Options, Progress, Report};
use crate::check::specs;
use crate::engine::{RandomWalk, WalkReport};
use crate::protocols::group::catalog::ladder;
use crate::protocols::{Entry, group, quorum};
use crate::report::counterexample::{ReplayError, Replayed, replay};
use crate::report::explorer::Explorer;
use crate::world::protocol::Bounded;
use ringleader_specs::{Spec, Tier};
use ringleader_trace::Trace;
use stateright::Model;
use std::net::SocketAddr;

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
}

impl<P: Bounded> Listed for Entry<P> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn question(&self) -> &'static str {
        self.question
    }

    fn subject(&self) -> &'static str {
        self.protocol.subject()
    }

    fn is_served(&self) -> bool {
        self.protocol.is_served()
    }

    fn disclaimed(&self) -> Vec<&'static str> {
        Self::disclaimed(self)
    }

    fn describe_bounds(&self) -> String {
        Self::describe_bounds(self)
    }

    fn properties(&self) -> Vec<&'static str> {
        Self::properties(self)
    }

    fn expected(&self) -> Option<&'static str> {
        self.expected
    }

    fn pinned(&self) -> usize {
        self.pinned
    }

    fn nodes(&self) -> u8 {
        self.protocol.nodes()
    }

    fn judges_states(&self, property: &str) -> bool {
        self.world().property_names().iter().any(|(name, _)| *name == property)
    }

    fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report {
        Self::check(self, property, options, progress)
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        safety::random_walk(self.name, &self.world(), how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        replay(&self.world_with_names(), trace)
    }

    fn explore(&self, address: SocketAddr) {
        let _ = Explorer(self.world_with_names()).checker().serve(address);
    }
}

impl Listed for Spec {
    fn name(&self) -> &'static str {
        self.name
    }

    fn question(&self) -> &'static str {
        self.question
    }

    fn subject(&self) -> &'static str {
        self.subject
    }

    fn is_served(&self) -> bool {
        self.served
    }

    fn disclaimed(&self) -> Vec<&'static str> {
        Self::disclaimed(self)
    }

    fn describe_bounds(&self) -> String {
        self.bounds.clone()
    }

    fn properties(&self) -> Vec<&'static str> {
        Self::properties(self)
    }

    fn expected(&self) -> Option<&'static str> {
        self.expected
    }

    fn pinned(&self) -> usize {
        self.states
    }

    fn nodes(&self) -> u8 {
        self.nodes
    }

    fn judges_states(&self, property: &str) -> bool {
        !self.is_liveness(property)
    }

    fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report {
        specs::check(self, property, &options, progress)
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        specs::random_walk(self, how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        specs::replay(self, trace)
    }

    fn explore(&self, address: SocketAddr) {
        let _ = self.model.clone().checker().serve(address);
    }
}

/// Every model that has a name: those that hold, and those that must not.
#[must_use]
pub fn all() -> Vec<Box<dyn Listed>> {
    [quick(), standard(), deep()].into_iter().flatten().collect()
}

/// The models of the `quick` tier, in the order in which they are run.
#[must_use]
pub fn quick() -> Vec<Box<dyn Listed>> {
    let holding = listed(group::catalog::quick()).chain(listed(quorum::catalog::quick()));
    let holding = holding.chain(listed(ladder::quick())).chain(hand_written(Tier::Quick));
    holding.chain(listed(quorum::catalog::refuted())).collect()
}

/// The models of the `standard` tier: minutes.
#[must_use]
pub fn standard() -> Vec<Box<dyn Listed>> {
    let others = listed(quorum::catalog::standard()).chain(listed(group::catalog::standard()));
    others.chain(listed(ladder::standard())).chain(hand_written(Tier::Standard)).collect()
}

/// The models of the `deep` tier: hours. Those never explored to the end come last: they may use up the memory.
#[must_use]
pub fn deep() -> Vec<Box<dyn Listed>> {
    let mut models: Vec<_> = listed(group::catalog::deep()).chain(listed(ladder::deep())).collect();
    models.extend(hand_written(Tier::Deep));
    models.sort_by_key(|it| it.pinned() == 0);
    models
}

/// The models that hold, have this property, and fewer states than the model called `than`: by name, the
/// smallest first. None if no model is called so.
#[must_use]
pub fn smaller(than: &str, property: &str) -> Vec<&'static str> {
    let mut models = all();
    let states = models.iter().find(|it| it.name() == than).map_or(0, |it| it.pinned());
    // A model that must fail, or was never explored to the end, has no count.
    models.retain(|it| (1..states).contains(&it.pinned()) && it.properties().contains(&property));
    models.sort_by_key(|it| it.pinned());
    models.iter().map(|it| it.name()).collect()
}

fn listed<P: Bounded>(entries: Vec<Entry<P>>) -> impl Iterator<Item = Box<dyn Listed>> {
    entries.into_iter().map(|entry| Box::new(entry) as Box<dyn Listed>)
}

fn hand_written(tier: Tier) -> impl Iterator<Item = Box<dyn Listed>> {
    let specs = ringleader_specs::all().into_iter().filter(move |spec| spec.tier == tier);
    specs.map(|spec| Box::new(spec) as Box<dyn Listed>)
}
