//! Converts the beginning of a trace between the two searches of a world, so that either can go on from it.

use crate::runs::TIMELY;
use ringleader_trace::{COPY, STOP, Step};

/// The name of the step in which a node crashes.
pub(crate) const CRASHES: &str = "crashes and restarts";

/// Returns the steps as the search for invariants takes them. Its network keeps every message unless it `is_ordered`.
pub(crate) fn for_invariants(steps: &[Step], is_ordered: bool) -> Vec<Step> {
    let mut plain = Vec::new();
    let is_loss = |it: &Step| !is_ordered && it.from.is_none() && it.what.starts_with("lost: ");
    for step in steps.iter().filter(|it| it.what != TIMELY && !is_loss(it)) {
        if !step.what.ends_with("before that has any effect") {
            plain.push(Step { what: step.message().to_owned(), ..step.clone() });
        }
        if let Some((_, is_stop)) = step.interrupted().filter(|it| it.0 != STOP) {
            let what = if is_stop { STOP } else { CRASHES }.to_owned();
            plain.push(Step { node: step.node, from: None, what, notes: Vec::new() });
        }
    }
    plain
}

/// Returns the steps of a search for invariants as the search for properties of runs takes them. There, a message stays
/// in the network only if a copy of it arrives.
pub(crate) fn for_runs(steps: &[Step]) -> Vec<Step> {
    let mut steps = steps.to_vec();
    for at in 0..steps.len() {
        let name = |it: &Step| (it.node, it.from, it.what.clone());
        if steps[at].from.is_some() && steps[at + 1..].iter().any(|it| name(it) == name(&steps[at]))
        {
            steps[at].what.push_str(COPY);
        }
    }
    steps
}
