//! Implements the command line's interface for a [`WorldSpec`].

use super::WorldSpec;
use crate::check::swarm::Walker;
use crate::check::{panics, safety};
use crate::report::counterexample::describe_start;
use crate::report::explorer::Explorer;
use crate::report::origin::for_invariants;
use crate::report::replay::{Matching, follow, replay};
use crate::world::node::Fsync;
use crate::world::protocol::{Bounded, Kind};
use crate::world::{ACTION_KINDS, NO_HALT, PROPERTIES_MAX, World};
use ringleader_core::machine::Machine;
use ringleader_engine::check::{
    Listed, Options, Progress, ReplayError, Replayed, Report, Verdict, Vocabulary,
};
use ringleader_engine::search::panics::{NO_PANIC, NO_PROPERTY_PANIC};
use ringleader_engine::search::{RandomWalk, WalkReport};
use ringleader_engine::spec::Parameter;
use ringleader_engine::{Parameters, Tier};
use ringleader_trace::{Trace, VERSION};
use stateright::Model;
use std::any::type_name;
use std::net::SocketAddr;
use std::panic::Location;

impl<P: Bounded> WorldSpec<P> {
    /// Returns this model with the numbers of crashes and stops that the user has chosen.
    fn with_parameters(&self, parameters: &mut Parameters) -> Self {
        let mut spec = self.clone();
        spec.bounds.crashes = parameters.get("crashes", self.bounds.crashes, 0..=u8::MAX);
        // A search for traps has no adjustable `stops`, because its goal is written for the model's
        // own number of stops.
        if self.goal.is_none() {
            spec.stops =
                parameters.get("stops", self.stops, 0..=self.protocol.nodes().max(self.stops));
        }
        spec
    }

    /// Creates a world that evaluates a trace's property, and as many other invariants as fit.
    /// Unless it `is_reduced`, it keeps every message and all state.
    fn world_for_replay(&self, trace: &Trace, is_reduced: bool) -> World<P> {
        let mut spec = self.clone();
        if !is_reduced {
            (spec.bounds.collect, spec.kept.is_untidy) = (false, true);
            spec.protocol = spec.protocol.untidy();
        }
        let (mut world, mut properties) = (spec.world_with(false), self.of_states());
        if properties.len() > PROPERTIES_MAX {
            properties.sort_by_key(|it| (it.name != trace.property, it.kind != Kind::Always));
            properties.truncate(PROPERTIES_MAX);
            world.set_properties(properties);
        }
        world
    }
}

impl<P: Bounded> Listed for WorldSpec<P> {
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
        let mut triggers = self.protocol.triggers();
        triggers.retain(|it| !it.is_possible);
        self.triggered_by(&triggers)
    }

    fn built_in(&self) -> Vec<&'static str> {
        if self.protocol.reports_halts() { vec![NO_PANIC] } else { vec![NO_HALT, NO_PANIC] }
    }

    fn tier(&self) -> Tier {
        self.tier
    }

    fn has_one_state_space(&self) -> bool {
        self.of_runs.is_empty()
    }

    fn initial_state(&self, _: &Trace) -> Vec<String> {
        describe_start(&self.world_with(false))
    }

    fn how_to_excuse(&self, unreached: &[&str]) -> Option<String> {
        let kinds: Vec<_> = unreached.iter().filter(|it| ACTION_KINDS.contains(it)).collect();
        (!kinds.is_empty())
            .then(|| format!("if the protocol has no such steps, add `.unreachable(&{kinds:?})`"))
    }

    fn describe_bounds(&self) -> String {
        let fsync = match self.bounds.fsync {
            Fsync::OwnStep { pending_max } => format!("up to {pending_max} pending fsyncs"),
            Fsync::OwnStepUntilLastCrash { pending_max } => {
                format!("up to {pending_max} pending fsyncs until the last crash")
            }
            Fsync::Immediate => "instant fsync".to_owned(),
        };
        let crashes = self.bounds.crashes;
        let plural = if crashes == 1 { "" } else { "es" };
        let stops = match self.stops {
            0 => String::new(),
            1 => ", 1 node stops for good".to_owned(),
            stops => format!(", {stops} nodes stop for good"),
        };
        let text =
            format!("{}, {crashes} crash{plural}{stops}, {fsync}", self.protocol.describe_bounds());
        let mut restrictions = self.protocol.restrictions();
        if self.protocol.clocks().lead().0 > 0 && self.protocol.ticks_together() {
            restrictions.push("all clocks tick at the same moments".to_owned());
        }
        if !self.assumptions.is_lossy {
            restrictions.push("no loss for the properties of runs".to_owned());
        }
        if self.assumptions.becomes_timely {
            restrictions.push("messages are timely from some point on".to_owned());
        }
        if self.protocol.clocks().is_prompt() && (crashes > 0 || self.stops > 0) {
            restrictions.push(
                "steps are atomic, and nodes fail only while no message is on its way".to_owned(),
            );
        }
        if restrictions.is_empty() { text } else { format!("{text}; {}", restrictions.join(", ")) }
    }

    fn properties(&self) -> Vec<&'static str> {
        if let Some(goal) = &self.goal {
            return vec![goal.name];
        }
        let disclaimed = self.disclaimed();
        let claimed = self.invariants().into_iter().filter(|name| !disclaimed.contains(name));
        claimed.chain(self.of_runs.iter().map(|it| it.name)).collect()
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
        let is_of_steps = self.of_runs.iter().any(|it| it.name == property && !it.is_liveness);
        is_of_steps
            || [NO_PANIC, NO_PROPERTY_PANIC].contains(&property)
            || self.world_with(false).property_names().iter().any(|it| it.0 == property)
    }

    fn check(&self, options: &Options<'_>, progress: &mut dyn FnMut(Progress)) -> Report {
        let symmetry = options.symmetry && options.from.is_none();
        let options =
            &Options { property: options.property.or(self.expected), symmetry, ..options.clone() };
        if let Err(why) = Self::begin(&mut self.world_with(false), options) {
            return Report::empty(Verdict::Unusable { why });
        }
        panics::explained(self.name, &|| self.world_for(options), || {
            self.audited(options, progress)
        })
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        if let Some(swarm) = &self.swarm {
            let (protocol, bounds, properties) = (&self.protocol, self.bounds, self.of_states());
            let (report, violated) =
                Walker { protocol, bounds, swarm, properties }.roam(how, progress);
            let told = |(property, steps): (&'static str, _)| {
                let (model, nodes) = (self.name.to_owned(), self.nodes());
                let trace =
                    Trace { version: VERSION, model, nodes, property: property.to_owned(), steps };
                (
                    property,
                    self.replay(&trace).expect("a swarm takes only steps of its world").trace,
                )
            };
            return (report, violated.map(told));
        }
        let walks = || safety::random_walk(self.name, &self.world(), how, progress);
        let (of_states, violated) =
            panics::explained_walks(self.name, &|| self.world(), how, walks);
        if violated.is_some() || self.of_runs.iter().all(|it| it.is_liveness) {
            return (of_states, violated);
        }
        self.runs(self.world_with(false)).roam(how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        let of_runs = || self.runs(self.world_with(false)).replay(trace);
        if self.is_of_runs(&trace.property) {
            // The search may have kept more than the protocol's reductions do.
            let whole = || self.runs(self.world_for_replay(trace, false)).replay(trace);
            return of_runs().or_else(|error| whole().map_err(|_| error));
        }
        // The search may have kept more than the protocol's reductions do.
        let shows = |it: &Replayed| it.violated.contains(&trace.property.as_str());
        let mut of_states = replay(&self.world_for_replay(trace, true), trace);
        if !of_states.as_ref().is_ok_and(shows)
            && let Ok(whole) = replay(&self.world_for_replay(trace, false), trace)
            && (shows(&whole) || of_states.is_err())
        {
            of_states = Ok(whole);
        }
        // A panic may have been found by either search, so try both replays.
        if [NO_PANIC, NO_PROPERTY_PANIC].contains(&trace.property.as_str())
            && !of_states.as_ref().is_ok_and(shows)
        {
            return of_runs().ok().filter(shows).map_or(of_states, Ok);
        }
        of_states
    }

    fn explore(&self, address: SocketAddr) {
        let _ = Explorer(self.world_with(false)).checker().serve(address);
    }

    fn locate(&self, trace: &Trace, steps: usize) -> Result<Vec<usize>, ReplayError> {
        let explorer = Explorer(self.world_with(false));
        let steps = for_invariants(&trace.steps[..steps], explorer.0.is_ordered());
        Ok(explorer.places(&follow(&explorer.0, &steps, Matching::ByName)?[0]))
    }

    fn vocabulary(&self) -> Option<Vocabulary> {
        let types = vec![
            ("action ", type_name::<<P::Machine as Machine>::Request>()),
            ("message ", type_name::<<P::Machine as Machine>::Message>()),
            ("timer ", type_name::<<P::Machine as Machine>::Timer>()),
        ];
        self.goal.is_none().then_some(Vocabulary { place: self.place, types })
    }

    fn situations(&self) -> Vec<&'static str> {
        let situations = self.of_states().into_iter().filter(|it| it.kind == Kind::Sometimes);
        let is_sought = |name: &&str| self.goal.is_none() && !self.unreachable.contains(name);
        situations.map(|it| it.name).filter(is_sought).collect()
    }

    fn is_example(&self, trace: &Trace) -> bool {
        let mut world = self.world_with(false);
        world.set_properties(self.never(&trace.property));
        replay(&world, trace).is_ok_and(|it| it.violated.contains(&trace.property.as_str()))
    }

    fn parameters(&self) -> Vec<Parameter> {
        let mut parameters = Parameters::default();
        let _ = self.with_parameters(&mut parameters);
        parameters.read()
    }

    fn adjusted(&self, choices: &[(String, u64)]) -> Result<Box<dyn Listed>, String> {
        let mut parameters = Parameters::new(choices);
        let spec = self.with_parameters(&mut parameters);
        parameters.finish_all()?;
        Ok(Box::new(spec))
    }

    fn pinned_at(&self) -> Option<&'static Location<'static>> {
        self.pinned_at
    }
}
