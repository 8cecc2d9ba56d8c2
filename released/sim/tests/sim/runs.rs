//! Whole runs: a seed is deterministic, a batch passes and covers every fault, and a plan that must fail
//! is detected and shrunk.

use ringleader_sim::plan::{Fault, MS, Planned, Target};
use ringleader_sim::{FaultKind, Plan, Size, Sum, run, run_and_tell, run_seed, shrink};
use ringleader_trace::{Trace, diagram};

const SMALL: Size = Size { operations: 120, faults: 6 };

/// Returns a plan that must fail. One of only two logs is damaged, so no quorum can be healed.
fn hopeless(seed: u64) -> Plan {
    let mut plan = Plan::of_seed(seed, SMALL);
    (plan.nodes, plan.spares) = (2, 0);
    let end = plan.operations.last().map_or(0, |last| last.at);
    let kill = |at| Planned { at, fault: Fault::Kill { node: Target::Leader, span: 100 * MS } };
    plan.faults = vec![kill(end / 3), kill(end / 2)];
    plan.faults.push(Planned { at: end, fault: Fault::LogDamage { node: 0 } });
    plan
}

#[test]
fn the_same_seed_is_the_same_run_whether_or_not_it_is_told() {
    for seed in [1, 2, 3, 11] {
        let (first, second) = (run_seed(seed, SMALL), run_seed(seed, SMALL));
        assert_eq!(first, second, "cargo sim --seed {seed} --seeds 1 --operations 120 --faults 6");
        let (told, trace) = run_and_tell(&Plan::of_seed(seed, SMALL), 100);
        assert_eq!(told.digest, first.digest);
        assert_eq!(trace.steps.len(), 100);
        assert_eq!(Trace::from_json(&trace.to_json()).ok(), Some(trace));
        assert_ne!(run_seed(seed + 100, SMALL).digest, first.digest);
    }
}

#[test]
fn a_batch_of_seeds_holds_and_most_faults_came() {
    let mut sum = Sum::default();
    for seed in 0..150 {
        let report = run_seed(seed, SMALL);
        let replay = format!("cargo sim --seed {seed} --seeds 1 --operations 120 --faults 6");
        assert_eq!(report.violation, None, "{replay}");
        sum.add(&report);
    }
    assert!(sum.operations_least >= 120 && sum.terms > 300, "{sum:?}");
    // `cargo sim --seeds 500` requires that every kind of fault occurs.
    assert!(sum.trims > 20 && sum.snapshots > 4 && sum.changes > 40, "{sum:?}");
    assert!(sum.repairs > 4 && sum.pulls > 4, "{sum:?}");
    let missing: Vec<FaultKind> = sum.faults.missing().collect();
    assert!(missing.is_empty(), "{missing:?} never had an effect");
}

#[test]
fn a_plan_that_cannot_hold_becomes_a_short_story() {
    let plan = hopeless(5);
    let report = run(&plan);
    let check = report.violation.map(|it| it.check);
    assert_eq!(check.as_deref(), Some("PANIC"), "one of two logs is damaged");
    let (small, report) = shrink(&plan, 300);
    assert_eq!(report.violation.map(|it| it.check), check);
    assert!(small.operations.len() <= plan.operations.len() / 4, "{}", small.operations.len());
    assert!(matches!(small.faults[..], [Planned { fault: Fault::LogDamage { .. }, .. }]));
    let (_, trace) = run_and_tell(&small, 40);
    let story = diagram::text(&trace);
    assert!(story.contains("refuses to start"), "{story}");
    assert!(story.ends_with("a plan damages one log at most\n"), "{story}");
}

#[test]
fn a_target_that_leads_is_hit() {
    let mut plan = Plan::of_seed(9, SMALL);
    let kill = |at| Planned { at, fault: Fault::Kill { node: Target::Leader, span: 400 * MS } };
    for operation in &mut plan.operations {
        operation.at *= 10;
    }
    plan.faults = (0..4_u64).map(|number| kill((1000 + number * 2500) * MS)).collect();
    let report = run(&plan);
    assert_eq!(report.violation, None);
    assert!(report.faults[FaultKind::Kill] >= 3 && report.terms >= 4, "{report:?}");
}

#[test]
fn a_tree_that_one_bit_takes_back_by_a_checkpoint_is_refused_and_nothing_is_lost() {
    let plan = Plan::of_seed(2_043_945, Size { operations: 600, faults: 8 });
    assert_eq!(run(&plan).violation, None);
}
