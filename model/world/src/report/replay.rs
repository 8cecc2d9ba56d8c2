//! Replays a trace by matching the names of its steps.

use super::counterexample::{explain, name, tell};
use crate::world::protocol::{Kind, Protocol};
use crate::world::{Action, State, World};
use ringleader_engine::check::{ReplayError, Replayed};
use ringleader_engine::search::panics::{
    EVALUATING_PROPERTIES, LISTING_ACTIONS, NO_PANIC, NO_PROPERTY_PANIC, Panic, caught,
};
use ringleader_trace::{Step, Trace};
use rustc_hash::FxHashSet;
use stateright::Model;

/// The only step of a trace in which a node panics when it first starts.
pub(crate) const STARTING: &str = "the nodes start";
/// The maximum number of alternative runs that a replay follows for the same steps.
const WAYS_MAX: usize = 10_000;

/// One run that matches the steps of a trace. The properties of its states are not evaluated.
#[derive(Clone)]
pub(crate) struct Run {
    /// Each action, with the state before it.
    pub(crate) steps: Vec<(State, Action)>,
    pub(crate) last: State,
    /// Whether the last action panics. `last` is then the state before it.
    pub(crate) has_panicked: bool,
}

/// How closely a delivery must match its step in the trace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Matching {
    ByName,
    /// If no message matches the step's name, any message on the same link may be delivered. A
    /// world that forgets messages replaces some by their [gist](Protocol::gist), which never
    /// appears in a world that forgets nothing.
    OrByLink,
}

/// Returns the runs that match these steps. There are several if different actions have the same
/// name.
pub(crate) fn follow<P: Protocol>(
    world: &World<P>,
    steps: &[Step],
    matching: Matching,
) -> Result<Vec<Run>, ReplayError> {
    let mut runs = vec![Run { steps: Vec::new(), last: world.started(), has_panicked: false }];
    for (number, wanted) in steps.iter().enumerate() {
        let (mut longer, mut possible, mut seen) = (Vec::new(), Vec::new(), FxHashSet::default());
        for run in runs.into_iter().filter(|it| !it.has_panicked) {
            let mut actions = Vec::new();
            // If listing the actions panics, treat the state as having none.
            let _ = caught(|| world.actions(&run.last, &mut actions));
            if !world.has_all_rates && wanted.what.starts_with("clocks") {
                actions.extend(caught(|| world.drifts(&run.last)).unwrap_or_default());
            }
            actions.extend(world.can_lose_all().then_some(Action::LoseAll));
            let names: Vec<_> = actions.iter().map(|it| name(world, &run.last, it)).collect();
            let is_placed = |it: &Step| (it.node, it.from) == (wanted.node, wanted.from);
            let is_named = |it: &Step| is_placed(it) && it.what == wanted.what;
            let is_loose = matching == Matching::OrByLink
                && wanted.from.is_some()
                && !names.iter().any(is_named);
            let fitting = actions
                .into_iter()
                .zip(&names)
                .filter(|(_, it)| is_named(it) || is_loose && is_placed(it));
            for (action, _) in fitting {
                let next = caught(|| world.moved(&run.last, &action));
                let (has_panicked, last) =
                    (next.is_err(), next.ok().flatten().unwrap_or_else(|| run.last.clone()));
                if longer.len() < WAYS_MAX && seen.insert((last.clone(), has_panicked)) {
                    longer.push(Run {
                        steps: [&run.steps[..], &[(run.last.clone(), action)]].concat(),
                        last,
                        has_panicked,
                    });
                }
            }
            if possible.is_empty() {
                possible = names.iter().map(Step::to_string).collect();
            }
        }
        if longer.is_empty() {
            return Err(ReplayError { step: number + 1, wanted: wanted.to_string(), possible });
        }
        runs = longer;
    }
    Ok(runs)
}

/// Returns the invariants that a state violates, or the panic if a property panics there.
pub(crate) fn violated<P: Protocol>(
    world: &World<P>,
    state: &State,
) -> Result<Vec<&'static str>, Panic> {
    let state = caught(|| world.judged(state.clone()))?;
    let named = world.property_names().iter().enumerate();
    let broken =
        named.filter(|(bit, (_, kind))| *kind == Kind::Always && !world.holds(&state, *bit));
    Ok(broken.map(|(_, (name, _))| *name).collect())
}

/// Builds the last step of a trace whose panic happens outside any action.
pub(crate) fn panicking(what: &str, panic: &Panic) -> Step {
    Step { node: 0, from: None, what: what.to_owned(), notes: panic.notes() }
}

/// Replays the steps of a trace.
///
/// # Errors
///
/// If a step is not possible at its position in the trace.
pub fn replay<P: Protocol>(world: &World<P>, trace: &Trace) -> Result<Replayed, ReplayError> {
    let replayed = |steps, violated| Replayed { trace: Trace { steps, ..trace.clone() }, violated };
    if let Err(panic) = caught(|| world.started()) {
        return Ok(replayed(vec![panicking(STARTING, &panic)], vec![NO_PANIC]));
    }
    let is_no_action =
        |it: &&Step| [STARTING, LISTING_ACTIONS, EVALUATING_PROPERTIES].contains(&it.what.as_str());
    let ending = trace.steps.last().filter(is_no_action);
    let steps = &trace.steps[..trace.steps.len() - usize::from(ending.is_some())];
    let judge = |run: Run| {
        let listing =
            ending.and_then(|_| caught(|| world.actions(&run.last, &mut Vec::new())).err());
        let (violated, last) = match (violated(world, &run.last), listing) {
            _ if run.has_panicked => (vec![NO_PANIC], None),
            (Err(panic), _) => {
                (vec![NO_PROPERTY_PANIC], Some(panicking(EVALUATING_PROPERTIES, &panic)))
            }
            (Ok(_), Some(panic)) => (vec![NO_PANIC], Some(panicking(LISTING_ACTIONS, &panic))),
            (Ok(violated), None) => (violated, None),
        };
        (run, violated, last)
    };
    let judged = follow(world, steps, Matching::ByName)?.into_iter().map(judge);
    let Some((run, violated, last)) =
        judged.min_by_key(|it| !it.1.contains(&trace.property.as_str()))
    else {
        unreachable!("there is a way to take the steps, or an error")
    };
    let steps = run.steps.iter().map(|(state, action)| tell(world, state, action));
    let mut steps: Vec<_> = steps.chain(last).collect();
    explain(world, (&run.last, &trace.property), &mut steps);
    Ok(replayed(steps, violated))
}
