//! Tests of the cluster's clock, for cases that its models do not reach.

use ringleader_protocols::clock::{Clock, Reading, STEP_HOLD_MS};

const DAY_MS: i64 = 86_400_000;

/// Returns a clock that has jumped two days ahead at moment 0, and is in the hold-down period for
/// that gap.
fn doubting() -> Clock {
    Clock::after_outage(Clock::new(0).read(0), 2 * DAY_MS, 0)
}

#[test]
fn a_hold_down_period_that_an_earlier_release_began_does_not_run_out() {
    let stored = Reading { doubt: Some((0, 60_000)), ..doubting().read(0) };
    let mut clock = Clock::resume(stored, 0);
    clock.align(&[clock, clock], 2 * DAY_MS, 400 * DAY_MS);
    clock.observe(2 * DAY_MS, 400 * DAY_MS);
    assert_eq!(clock.held_gap(), Some(2 * DAY_MS));
}

#[test]
fn a_second_gap_is_held_with_the_first_and_is_known_by_itself() {
    let mut clock = Clock::after_outage(doubting().read(0), 3 * DAY_MS, 0);
    assert_eq!(Clock::resume(clock.read(7), 7), clock);
    assert_eq!((clock.held_gap(), clock.last_gap()), (Some(3 * DAY_MS), Some(DAY_MS)));
    // A short outage is no gap of its own.
    clock = Clock::after_outage(clock.read(0), 3 * DAY_MS + 9_000, 0);
    assert_eq!(clock.last_gap(), Some(DAY_MS + 9_000));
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
