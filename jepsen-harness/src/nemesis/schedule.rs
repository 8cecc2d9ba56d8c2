//! The fault schedule, which depends only on the seed.
//!
//! A run is divided into slots of about 3.5 s. In each, the cluster runs undisturbed, one fault is
//! injected and healed, and the cluster recovers. The requested faults take turns in random order, so
//! a run with as many slots as faults injects each of them.

use std::time::Duration;

use crate::generator::Random;
use crate::nemesis::Fault;
use crate::nemesis::catalog::STALLS;

/// One fault of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlannedFault {
    /// When the fault is injected, counted from the start of the load.
    pub(crate) at: Duration,
    /// The fault to inject.
    pub(crate) fault: Fault,
    /// How long the fault lasts.
    pub(crate) hold: Duration,
    /// The randomly chosen victim, for nemeses that do not choose by role.
    pub(crate) node: usize,
}

/// The length of a slot. It is long enough for an undisturbed start, a fault that lasts several
/// election timeouts (300 ms) and a visible recovery. It is short enough for five slots to fit in
/// 20 s of load.
const SLOT_MS: u64 = 3_500;
/// The minimum time from the start of a slot to its fault.
const CALM_MS: u64 = 700;
/// The minimum duration of a fault. A random time of up to `HOLD_SPREAD_MS` is added.
const HOLD_MS: u64 = 1_000;
const HOLD_SPREAD_MS: u64 = 600;
/// The maximum random delay added to the start of a fault.
const START_SPREAD_MS: u64 = 300;
const _: () = assert!(CALM_MS + START_SPREAD_MS + HOLD_MS + HOLD_SPREAD_MS < SLOT_MS);

/// Returns the minimum duration of the load, in whole seconds, that gives each of `faults` faults a
/// slot.
#[must_use]
pub(crate) fn seconds_min(faults: usize) -> u64 {
    (faults as u64).saturating_mul(SLOT_MS).div_ceil(1_000)
}

/// Plans the faults for a load of duration `load`, with one fault per slot. The plan is empty if
/// `faults` is.
#[must_use]
pub(crate) fn plan(
    faults: &[Fault],
    load: Duration,
    nodes: usize,
    random: &mut Random,
) -> Vec<PlannedFault> {
    let mut planned = Vec::new();
    let mut turn: Vec<Fault> = Vec::new();
    let load_ms = u64::try_from(load.as_millis()).unwrap_or(u64::MAX);
    let mut slots = 0..load_ms / SLOT_MS;
    while let Some(slot) = slots.next() {
        if turn.is_empty() {
            turn = faults.to_vec();
            random.shuffle(&mut turn);
        }
        let Some(fault) = turn.pop() else { break };
        // A system needs several seconds to distinguish a stall from a brief slowdown, so a stall
        // also takes the next slot.
        let is_stall = fault.parts().iter().any(|it| STALLS.contains(it));
        let longer_ms = if is_stall && slots.next().is_some() { SLOT_MS } else { 0 };
        let at_ms = slot * SLOT_MS + CALM_MS + random.below(START_SPREAD_MS);
        planned.push(PlannedFault {
            at: Duration::from_millis(at_ms),
            fault,
            hold: Duration::from_millis(HOLD_MS + longer_ms + random.below(HOLD_SPREAD_MS)),
            node: random.index(nodes.max(1)),
        });
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::catalog::faults;

    fn plan_of(faults: &[Fault], seconds: u64, seed: u64) -> Vec<PlannedFault> {
        plan(faults, Duration::from_secs(seconds), 3, &mut Random::new(seed))
    }

    fn all() -> Vec<Fault> {
        faults("all").unwrap()
    }

    /// Returns the names of the planned faults, sorted.
    fn injected(planned: &[PlannedFault]) -> Vec<String> {
        let mut names: Vec<String> = planned.iter().map(|one| one.fault.to_string()).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn the_plan_follows_from_the_seed() {
        assert_eq!(plan_of(&all(), 60, 5), plan_of(&all(), 60, 5));
        assert_ne!(plan_of(&all(), 60, 5), plan_of(&all(), 60, 6));
    }

    #[test]
    fn the_least_number_of_seconds_is_enough_and_one_less_is_not() {
        for count in 1..=all().len() {
            let faults = &all()[..count];
            let seconds = seconds_min(count);
            let mut wanted: Vec<String> = faults.iter().map(Fault::to_string).collect();
            wanted.sort_unstable();
            assert_eq!(injected(&plan_of(faults, seconds, 1)), wanted);
            assert!(plan_of(faults, seconds - 1, 1).len() < count);
        }
        assert_eq!(seconds_min(0), 0);
    }

    #[test]
    fn a_stall_takes_two_slots() {
        let planned = plan_of(&["hung-disk-leader".parse().unwrap()], 14, 1);
        assert_eq!(planned.len(), 2);
        assert!(
            planned[0].hold > Duration::from_secs(4)
                && planned[1].at > planned[0].at + planned[0].hold
        );
    }

    #[test]
    fn faults_do_not_overlap_and_the_last_is_healed_before_the_end() {
        for seed in 0..50 {
            let mut free = Duration::ZERO;
            for planned in plan_of(&all(), 60, seed) {
                assert!(planned.at >= free + Duration::from_millis(CALM_MS));
                assert!(planned.node < 3);
                free = planned.at + planned.hold;
            }
            assert!(free < Duration::from_mins(1));
        }
    }

    #[test]
    fn without_faults_there_are_none() {
        assert_eq!(plan_of(&[], 60, 1), []);
    }
}
