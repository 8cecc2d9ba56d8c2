//! Checks, samples and replays a [`Spec`].

use super::{
    Answer, CENTURY, Engine, Listed, Options, Progress, Query, ReplayError, Replayed, Report,
    Resource, Verdict, cpu_since, cpu_time, show,
};
use crate::search::fingerprint::{Width, collision_odds};
use crate::search::random::Random;
use crate::search::{self, RandomWalk, WalkReport};
use crate::spec::{
    Ending, Limited, NO_PANIC, Outcome, Parameter, Parameters, Settings, Spec, Tier,
};
use ringleader_trace::Trace;
use stateright::{Expectation, Model};
use std::net::SocketAddr;
use std::panic::Location;
use std::time::{Duration, Instant};

/// How often the progress of a random walk is reported.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// The maximum number of steps in one random walk.
const WALK_STEPS_MAX: usize = 1_000;

/// Explores a model. If `property` is given, checks only that property.
pub fn check(
    spec: &Spec,
    property: Option<&str>,
    options: &Options,
    progress: &mut dyn FnMut(Progress),
) -> Report {
    spec.answer(&Query::new(property, options.clone()), progress).report
}

fn by_own_engine(
    spec: &Spec,
    settings: Settings<'_>,
    options: &Options,
    progress: &mut dyn FnMut(Progress),
) -> Answer {
    let mut how = options.settings();
    if let Some(at) = &mut how.checkpoint {
        let Settings { property, symmetry, depth_max, by_debug, .. } = settings;
        let names = if symmetry { "" } else { "; symmetry off" };
        let forms = if by_debug { "; by `Debug`" } else { "" };
        let depth = depth_max.map(|it| format!("; to depth {it}")).unwrap_or_default();
        at.identity = format!("{}: {}; {property:?}{names}{forms}{depth}", spec.name, spec.bounds);
    }
    let mut show = |it: search::Progress| {
        progress(Progress {
            states: usize::try_from(it.states).unwrap_or(usize::MAX),
            depth: it.depth,
        });
    };
    match spec.search_within(settings, &how, &mut show) {
        Ok(Limited { outcome, out_of, elapsed, bytes_max }) => {
            let mut answer = answer(outcome, out_of.unwrap_or(Resource::Time), settings.width);
            (answer.report.elapsed, answer.report.bytes_max) = (elapsed, Some(bytes_max));
            answer
        }
        Err(error) => Verdict::Unusable { why: error.to_string() }.into(),
    }
}

/// Converts the outcome of a search into a report. `out_of` is the resource to report if the search
/// was stopped.
fn answer(outcome: Outcome, out_of: Resource, width: Width) -> Answer {
    let Outcome { states, transitions, depth, ending, coverage, notes } = outcome;
    let verdict = match ending {
        Ending::Holds => Verdict::Holds,
        Ending::Violated { property, trace } => Verdict::Violated { property, trace },
        Ending::Vacuous { missing } => Verdict::Vacuous { missing },
        Ending::Undecided { why } => Verdict::undecided(&why),
        Ending::Stopped => Verdict::Incomplete { out_of },
    };
    let collision_odds = Some(collision_odds(states as u64, width));
    let report =
        Report { states, transitions, depth, coverage, collision_odds, ..Report::empty(verdict) };
    Answer { report, notes }
}

/// Walks through a model at random, on one thread, until a state or a step violates a property.
pub fn random_walk(
    spec: &Spec,
    how: RandomWalk,
    progress: &mut dyn FnMut(u64),
) -> (WalkReport, Option<(&'static str, Trace)>) {
    let mut report = WalkReport { steps: 0, walks: 0, longest: 0, violated: None };
    let mut reported = Instant::now();
    while report.steps < how.steps
        && let Some(walk) = spec.walk(&mut Random::nth(how.seed, report.walks), WALK_STEPS_MAX)
    {
        report.walks += 1;
        report.steps += walk.steps().max(1) as u64;
        report.longest = report.longest.max(walk.steps() as u64);
        if let Some(&property) = walk.violated.first() {
            return (report, Some((property, spec.narrate_walk(property, &walk))));
        }
        if reported.elapsed() > REPORT_EVERY {
            reported = Instant::now();
            progress(report.steps);
        }
    }
    (report, None)
}

/// Replays the steps of a trace from every initial state that allows them. If the trace is a lasso,
/// its property counts as violated if the cycle still closes and is fair.
///
/// # Errors
///
/// If a step is not possible at its position in the trace.
pub fn replay(spec: &Spec, trace: &Trace) -> Result<Replayed, ReplayError> {
    let rerun = spec.rerun(trace).map_err(|(at, possible)| ReplayError {
        step: at + 1,
        wanted: trace.steps.get(at).map_or_else(|| "an initial state".to_owned(), show),
        possible: possible.iter().map(show).collect(),
    })?;
    Ok(Replayed { trace: rerun.trace, violated: rerun.violated })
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

    fn built_in(&self) -> Vec<&'static str> {
        vec![NO_PANIC]
    }

    fn tier(&self) -> Tier {
        self.tier
    }

    fn has_one_state_space(&self) -> bool {
        !self.has_partial_symmetry()
    }

    fn initial_state(&self, trace: &Trace) -> Vec<String> {
        self.rerun(trace).map(|it| it.initial).unwrap_or_default()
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
        check(self, property, &options, progress)
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        random_walk(self, how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        replay(self, trace)
    }

    fn explore(&self, address: SocketAddr) {
        let _ = self.model.clone().checker().serve(address);
    }

    fn answer(&self, query: &Query<'_>, progress: &mut dyn FnMut(Progress)) -> Answer {
        let before = cpu_time();
        let Query {
            property,
            ref options,
            depth_max,
            ref ignored,
            is_example,
            distrusts_hash: by_debug,
            added_reductions: _,
            removed_reductions: _,
        } = *query;
        let Options { threads, symmetry, width, .. } = *options;
        let settings = Settings {
            property,
            threads,
            symmetry,
            width,
            depth_max,
            by_debug,
            ignored,
            is_example,
        };
        let mut answer = if options.engine == Engine::Own || is_example || by_debug {
            by_own_engine(self, settings, options, progress)
        } else {
            let (started, limit) = (Instant::now(), options.time_limit.map(|it| it.min(CENTURY)));
            let mut answer =
                answer(self.check_with_stateright(settings, limit), Resource::Time, Width::Narrow);
            answer.report.elapsed = started.elapsed();
            answer
        };
        answer.report.cpu = cpu_since(before);
        answer
    }

    fn situations(&self) -> Vec<&'static str> {
        self.model.named(&Expectation::Sometimes).map(|it| it.1).collect()
    }

    fn is_example(&self, trace: &Trace) -> bool {
        self.rerun(trace).is_ok_and(|it| it.is_example)
    }

    fn parameters(&self) -> Vec<Parameter> {
        let mut parameters = Parameters::default();
        drop(self.remake.as_ref().map(|remake| remake(&mut parameters)));
        parameters.read()
    }

    fn adjusted(&self, choices: &[(String, u64)]) -> Result<Box<dyn Listed>, String> {
        let mut parameters = Parameters::new(choices);
        let mut spec =
            self.remake.as_ref().map_or_else(|| self.clone(), |remake| remake(&mut parameters));
        parameters.finish_all()?;
        (spec.expected, spec.served) = (self.expected, self.served);
        Ok(Box::new(spec))
    }

    fn pinned_at(&self) -> Option<&'static Location<'static>> {
        self.pinned_at
    }
}
