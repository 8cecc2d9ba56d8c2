//! Takes the needless steps out of a counterexample that a reduced search has found.

use crate::report::replay::{Matching, follow, violated};
use crate::world::World;
use crate::world::protocol::Protocol;
use ringleader_trace::{Step, Trace};

/// A trace that violates the same invariant in `named`, a world without symmetry, and that no longer does if any one step
/// is left out. The notes of its steps are still those of the longer trace.
pub(crate) fn trace<P: Protocol>(named: &World<P>, trace: &Trace) -> Trace {
    let violates = |steps: &[Step]| {
        let runs = follow(named, steps, Matching::ByName).unwrap_or_default();
        runs.iter()
            .any(|run| violated(named, &run.last).is_ok_and(|it| it.contains(&&*trace.property)))
    };
    let mut steps = trace.steps.clone();
    loop {
        let length = steps.len();
        // A late step goes first, because it may be all that an earlier one is needed for.
        for at in (0..length).rev() {
            let shorter = [&steps[..at], &steps[at + 1..]].concat();
            if violates(&shorter) {
                steps = shorter;
            }
        }
        if steps.len() == length {
            return Trace { steps, ..trace.clone() };
        }
    }
}
