//! Removes unnecessary steps from a counterexample that a reduced search has found.

use crate::report::replay::{Matching, follow, violated};
use crate::world::World;
use crate::world::protocol::Protocol;
use ringleader_trace::{Step, Trace};

/// Removes steps from a trace for as long as it still violates the same invariant in `named`, a
/// world without symmetry. No single step of the result can be removed. The notes of the remaining
/// steps are not recomputed.
pub(crate) fn trace<P: Protocol>(named: &World<P>, trace: &Trace) -> Trace {
    let violates = |steps: &[Step]| {
        let runs = follow(named, steps, Matching::ByName).unwrap_or_default();
        runs.iter()
            .any(|run| violated(named, &run.last).is_ok_and(|it| it.contains(&&*trace.property)))
    };
    let mut steps = trace.steps.clone();
    loop {
        let length = steps.len();
        // Try later steps first, because an earlier step may be needed only for a later one.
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
