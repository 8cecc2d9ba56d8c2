//! Replays a counterexample without the reductions of its world, so that a wrong reduction cannot invent a violation.

use super::audit;
use crate::report::counterexample::{explain, tell};
use crate::report::replay::{Matching, Run, follow, violated};
use crate::world::protocol::Protocol;
use crate::world::{Bounds, State, World};
use ringleader_trace::Trace;

/// The reason why a counterexample could not be confirmed.
pub(crate) enum Doubt {
    /// The counterexample does not occur without symmetry reduction.
    Symmetry,
    Other(String),
}

/// Replays a counterexample to an invariant, and returns the trace of the replay.
pub(crate) fn invariant<P: Protocol>(world: &World<P>, trace: &Trace) -> Result<Trace, Doubt> {
    let is_bad = |world: &World<P>, state: &State| {
        violated(world, state).is_ok_and(|it| it.contains(&&*trace.property))
    };
    counterexample(world, trace, &is_bad, &is_bad)
}

/// A predicate that checks whether a state of a world shows the violation.
type IsBad<'b, P> = &'b dyn Fn(&World<P>, &State) -> bool;

/// Replays a counterexample three times: without symmetry, without symmetry or forgetting, and
/// alongside machines that are never rebased. The last state of the first replay must satisfy
/// `is_bad`, and that of the second must satisfy `stays_bad`.
pub(crate) fn counterexample<P: Protocol>(
    world: &World<P>,
    trace: &Trace,
    is_bad: IsBad<'_, P>,
    stays_bad: IsBad<'_, P>,
) -> Result<Trace, Doubt> {
    let (named, property) = (world.with_names(), &trace.property);
    let runs = follow(&named, &trace.steps, Matching::ByName).unwrap_or_default();
    let Some(run) = runs.into_iter().find(|it| is_bad(&named, &it.last)) else {
        return Err(if world.is_symmetric() {
            Doubt::Symmetry
        } else {
            Doubt::Other(format!(
                "the counterexample to {property} does not replay, so the protocol is not deterministic"
            ))
        });
    };
    if world.bounds().collect {
        let whole =
            world.with_bounds(Bounds { symmetry: false, collect: false, ..*world.bounds() });
        // A property may ask whether any message that is left can have an effect, which only forgetting can tell.
        let is_silent = World::<P>::is_silent(&run.last);
        let last = |it: Run| if is_silent { World::<P>::silenced_state(&it.last) } else { it.last };
        let runs = follow(&whole, &trace.steps, Matching::OrByLink).unwrap_or_default();
        if !runs.into_iter().any(|it| stays_bad(&whole, &last(it))) {
            return Err(Doubt::Other(format!(
                "the counterexample to {property} does not occur in a world that forgets nothing, so `gist`, `tidy` or \
                 `forget_promises` is wrong"
            )));
        }
    }
    audit::rebase_along(&named, &run).map_err(Doubt::Other)?;
    let mut steps: Vec<_> =
        run.steps.iter().map(|(state, action)| tell(&named, state, action)).collect();
    explain(&named, (&run.last, property), &mut steps);
    Ok(Trace { steps, ..trace.clone() })
}
