//! Tests the hot-partition demonstration, and the bound on admission under crashes.

use ringleader_protocols::admission::Mode;
use ringleader_sim::admission::{Scenario, Story, run};

#[test]
fn each_generation_admits_more_of_a_hot_partition() {
    let story = Story::run(0);
    assert!(story.is_within_bound(), "{story}");
    let expected = [(190, 390), (190, 390), (590, 1_090), (590, 1_790), (590, 1_790)];
    for ((mode, outcome), (first, second)) in story.generations.iter().zip(expected) {
        assert!(outcome.admitted_rate(30..60).abs_diff(first) <= 2, "{mode}\n{story}");
        assert!(outcome.admitted_rate(90..120).abs_diff(second) <= 5, "{mode}\n{story}");
        assert_eq!(outcome.splits.is_empty(), *mode < Mode::Split, "{mode}");
    }
    let totals = story.generations.each_ref().map(|(_, outcome)| outcome.admitted_rate(0..120));
    assert!(totals.is_sorted_by(|older, newer| older < newer), "{totals:?}");
    assert_eq!(story.html().matches("<svg").count(), 6);
}

#[test]
fn crashes_neither_exceed_the_bound_nor_starve_the_table() {
    let mut closest = 0;
    for seed in 0..4 {
        for mode in [Mode::Burst, Mode::Split, Mode::Global] {
            let outcome = run(&Scenario::crashes(seed), mode, seed);
            assert!(outcome.is_within_bound(), "seed {seed}, {mode}: {outcome:?}");
            assert!(outcome.admitted_rate(0..60) > 80, "seed {seed}, {mode}: {outcome:?}");
            closest = closest.max(100 * outcome.excess / outcome.bound);
        }
    }
    assert!(closest >= 60, "no run came near the bound: {closest} %");
}
