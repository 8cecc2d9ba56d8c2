//! Checks, samples and replays the hand-written models of [`ringleader_specs`].

use super::safety::{self, CENTURY, Engine, Options, Progress, Report, Resource, Verdict};
use crate::engine::fingerprint::{Width, collision_odds};
use crate::engine::random::Random;
use crate::engine::{
    Checkpoint, CheckpointError, RandomWalk, WalkReport, checkpoint, resident_bytes,
};
use crate::report::counterexample::{ReplayError, Replayed, show};
use ringleader_specs::Spec;
use ringleader_specs::spec::{Action, Ending, Outcome, Settings, State};
use ringleader_trace::Trace;
use stateright::Model;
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
    if options.width != Width::Narrow {
        return safety::unusable("this model does not support --wide");
    }
    let (started, before) = (Instant::now(), safety::cpu_time());
    let mut settings = Settings::default();
    (settings.property, settings.threads, settings.symmetry) =
        (property, options.threads, options.symmetry);
    let (outcome, out_of) = match options.engine {
        Engine::Own => match search(spec, settings, options, progress) {
            Ok(ended) => ended,
            Err(error) => return safety::unusable(&error.to_string()),
        },
        Engine::Stateright => {
            let limit = options.time_limit.map(|it| it.min(CENTURY));
            (spec.check_with_stateright(settings, limit), Resource::Time)
        }
    };
    let verdict = match outcome.ending {
        Ending::Holds => Verdict::Holds,
        Ending::Violated { property, trace } => Verdict::Violated { property, trace },
        Ending::Vacuous { missing } => Verdict::Vacuous { missing },
        Ending::Stopped | _ => Verdict::Incomplete { out_of },
    };
    Report {
        states: outcome.states,
        transitions: outcome.transitions,
        depth: outcome.depth,
        elapsed: started.elapsed(),
        cpu: safety::cpu_since(before),
        verdict,
        coverage: outcome.coverage,
        bytes_max: None,
        collision_odds: Some(collision_odds(outcome.states as u64, Width::Narrow)),
    }
}

/// Runs the built-in search within the limits, from and to its checkpoint. If it was stopped, it ran out of
/// the returned resource.
fn search(
    spec: &Spec,
    settings: Settings<'_>,
    options: &Options,
    progress: &mut dyn FnMut(Progress),
) -> Result<(Outcome, Resource), CheckpointError> {
    let names = if settings.symmetry { "" } else { "; with names" };
    let identity = format!("{}: {}; {:?}{names}", spec.name, spec.bounds, settings.property);
    let file = options.checkpoint.clone().map(|at| Checkpoint { identity, ..at });
    let _alone = file.as_ref().map(checkpoint::lock).transpose()?;
    let (started, mut search) = (Instant::now(), spec.search(settings));
    if let Some(at) = &file
        && let Some(saved) = checkpoint::read_bytes(at)?
    {
        let foreign =
            |_| CheckpointError::Damaged(at.path.clone(), "a state does not belong to this model");
        search.resume(&saved).map_err(foreign)?;
    }
    let mut reported = started;
    loop {
        let (mut out_of, mut resumed) = (None, None);
        let outcome = search.run(&mut |states, depth| {
            // At least one batch runs between two checkpoints.
            let is_due = resumed
                .zip(file.as_ref())
                .is_some_and(|(since, at): (Instant, _)| since.elapsed() > at.every);
            let is_first = resumed.is_none();
            resumed.get_or_insert_with(Instant::now);
            if is_first || reported.elapsed() > REPORT_EVERY {
                reported = Instant::now();
                progress(Progress { states, depth });
                let is_full =
                    options.memory_bytes_max.is_some_and(|max| resident_bytes() > Some(max));
                out_of = is_full.then_some(Resource::Memory);
            }
            let is_late = options.time_limit.is_some_and(|limit| started.elapsed() > limit);
            out_of = out_of.or(is_late.then_some(Resource::Time));
            out_of.is_none() && !is_due
        });
        let is_stopped = matches!(outcome.ending, Ending::Stopped);
        match &file {
            Some(at) if is_stopped => checkpoint::write_bytes(at, &search.save())?,
            Some(at) => checkpoint::remove(at),
            None => {}
        }
        if !is_stopped || out_of.is_some() {
            return Ok((outcome, out_of.unwrap_or(Resource::Time)));
        }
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

/// Takes the steps of a trace again, from every initial state that allows them. The property of a lasso counts
/// as violated if the lasso still closes and is fair.
///
/// # Errors
///
/// When a step names something that cannot happen there.
pub fn replay(spec: &Spec, trace: &Trace) -> Result<Replayed, ReplayError> {
    let mut states = spec.model.init_states();
    let (stem, cycle) = trace.lasso().unwrap_or((&trace.steps, &[]));
    for (number, wanted) in stem.iter().chain(cycle).enumerate() {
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
    let refuted = |name: &&str| *name == trace.property && spec.is_refuted_by(trace);
    violated.extend(spec.properties().into_iter().filter(refuted));
    violated.sort_unstable();
    violated.dedup();
    Ok(Replayed { trace: trace.clone(), violated })
}
