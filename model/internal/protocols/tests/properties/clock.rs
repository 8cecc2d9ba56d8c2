//! Tests of the cluster's clock, for cases that its models do not reach.

use ringleader_protocols::clock::{Clock, STEP_HOLD_MS};

const DAY_MS: i64 = 86_400_000;

/// Returns a clock that has jumped two days ahead at moment 0, and is in the hold-down period for
/// that gap.
fn doubting() -> Clock {
    Clock::after_outage(Clock::new(0).read(0), 2 * DAY_MS, 0)
}

#[test]
fn only_a_majority_ends_a_doubt() {
    for (peer, keeps_doubt) in [(Clock::new(0), true), (doubting(), false)] {
        let mut clock = doubting();
        clock.align(&[peer], 2 * DAY_MS, DAY_MS);
        clock.observe(2 * DAY_MS, DAY_MS);
        assert_eq!((clock.offset(), clock.held_gap().is_some()), (2 * DAY_MS, keeps_doubt));
    }
}

#[test]
fn a_correction_that_overshoots_the_doubted_gap_is_a_step_of_its_own() {
    for (shown, offset) in [(0, 0), (-DAY_MS / 2, 2 * DAY_MS)] {
        let mut clock = doubting();
        clock.observe(shown, 1_000);
        assert_eq!(clock.offset(), offset);
    }
}

#[test]
fn slow_answers_do_not_postpone_a_step() {
    let (mut clocks, shown) = ([Clock::new(0); 2], DAY_MS);
    for now in (0..=STEP_HOLD_MS).step_by(250) {
        for node in 0..2 {
            // A slow answer makes the peer's step seem to have begun 400 ms later.
            let peer = Clock::resume(clocks[1 - node].read(now), now + 400);
            clocks[node].align(&[peer], shown, now);
            clocks[node].observe(shown, now);
        }
    }
    assert!(clocks.iter().all(|it| it.offset() == shown), "{clocks:?}");
}
