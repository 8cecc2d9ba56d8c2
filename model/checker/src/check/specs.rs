//! Checks, samples and replays the hand-written models of [`ringleader_specs`].

use super::safety::{self, Engine, Options, Progress, Report, Resource, Verdict};
use crate::engine::fingerprint::{Width, collision_odds};
use crate::engine::random::Random;
use crate::engine::{RandomWalk, WalkReport, resident_bytes};
use crate::report::counterexample::{ReplayError, Replayed, show};
use ringleader_specs::Spec;
use ringleader_specs::spec::{Action, Ending, State};
use ringleader_trace::Trace;
use stateright::{Checker, HasDiscoveries, Model};
use std::time::{Duration, Instant};

/// How often progress is reported and the memory limit is checked.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// The longest random walk.
const WALK_STEPS_MAX: usize = 1_000;

/// Explores a model. With `property`, looks for a violation of that one alone.
pub fn check(
    spec: &Spec,
    property: Option<&str>,
    options: &Options,
    progress: &mut dyn FnMut(Progress),
) -> Report {
    if options.checkpoint.is_some() || options.width != Width::Narrow {
        return safety::unusable("this model supports neither --checkpoint nor --wide");
    }
    let (started, before) = (Instant::now(), safety::cpu_time());
    let (mut reported, mut out_of) = (started, Resource::Time);
    let outcome = spec.check(property, options.threads, &mut |states, depth| {
        if reported.elapsed() > REPORT_EVERY {
            reported = Instant::now();
            progress(Progress { states, depth });
            if options.memory_bytes_max.is_some_and(|max| resident_bytes() > Some(max)) {
                out_of = Resource::Memory;
                return false;
            }
        }
        options.time_limit.is_none_or(|limit| started.elapsed() <= limit)
    });
    let (mut states, mut transitions) = (outcome.states, outcome.transitions);
    let verdict = match outcome.ending {
        Ending::Holds => Verdict::Holds,
        Ending::Violated { property, trace } => Verdict::Violated { property, trace },
        Ending::Vacuous { missing } => Verdict::Vacuous { missing },
        Ending::Stopped | _ => Verdict::Incomplete { out_of },
    };
    // Stateright decides no goal and finds no shortest trace, so it only repeats the count.
    if options.engine == Engine::Stateright && matches!(verdict, Verdict::Holds) {
        let builder = spec.model.clone().checker().threads(options.threads);
        let checker = builder.finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
        states = checker.unique_state_count();
        transitions = checker.state_count() - spec.model.init_states().len();
    }
    Report {
        states,
        transitions,
        depth: outcome.depth,
        elapsed: started.elapsed(),
        cpu: safety::cpu_since(before),
        verdict,
        coverage: Vec::new(),
        bytes_max: None,
        collision_odds: Some(collision_odds(states as u64, Width::Narrow)),
    }
}

fn actions(spec: &Spec, state: &State) -> Vec<Action> {
    let mut actions = Vec::new();
    spec.model.actions(state, &mut actions);
    actions
}

/// Walks through a model at random, on one thread, until a state violates a property.
pub fn random_walk(
    spec: &Spec,
    how: RandomWalk,
    progress: &mut dyn FnMut(u64),
) -> (WalkReport, Option<(&'static str, Trace)>) {
    let mut report = WalkReport { steps: 0, walks: 0, longest: 0, violated: None };
    let (initial, mut reported) = (spec.model.init_states(), Instant::now());
    while report.steps < how.steps {
        let mut random = Random::nth(how.seed, report.walks);
        let mut state = initial[random.below(initial.len())].clone();
        let mut steps = Vec::new();
        while steps.len() < WALK_STEPS_MAX && spec.model.violated(&state).is_empty() {
            let mut actions = actions(spec, &state);
            if actions.is_empty() {
                break;
            }
            let action = actions.swap_remove(random.below(actions.len()));
            steps.push(action.step);
            state = action.next;
        }
        report.walks += 1;
        report.steps += steps.len().max(1) as u64;
        report.longest = report.longest.max(steps.len() as u64);
        if let Some(&property) = spec.model.violated(&state).first() {
            return (report, Some((property, spec.trace(property, steps))));
        }
        if reported.elapsed() > REPORT_EVERY {
            reported = Instant::now();
            progress(report.steps);
        }
    }
    (report, None)
}

/// Takes the steps of a trace again, from every initial state that allows them.
///
/// # Errors
///
/// When a step names something that cannot happen there.
pub fn replay(spec: &Spec, trace: &Trace) -> Result<Replayed, ReplayError> {
    let mut states = spec.model.init_states();
    for (number, wanted) in trace.steps.iter().enumerate() {
        let possible = states.iter().flat_map(|state| actions(spec, state));
        let (taken, others): (Vec<_>, Vec<_>) =
            possible.partition(|it| show(&it.step) == show(wanted));
        if taken.is_empty() {
            let possible = others.iter().map(|it| show(&it.step)).collect();
            return Err(ReplayError { step: number + 1, wanted: show(wanted), possible });
        }
        states.clear();
        for action in taken {
            if !states.contains(&action.next) {
                states.push(action.next);
            }
        }
    }
    let mut violated: Vec<_> = states.iter().flat_map(|it| spec.model.violated(it)).collect();
    violated.sort_unstable();
    violated.dedup();
    Ok(Replayed { trace: trace.clone(), violated })
}
