//! Runs a plan, and shrinks one that fails.

use super::plan::{Latency, Network, Plan, Size};
use super::report::Report;
use super::trace::Recorder;
use super::world::World;
use crate::shrinking::drop_parts;
use crate::violation::{UNDECIDED, Violation};
use ringleader_storage::engine::caught;
use ringleader_trace::Trace;

/// Runs the plan of a seed.
#[must_use]
pub fn run_seed(seed: u64, size: Size) -> Report {
    run(&Plan::of_seed(seed, size))
}

/// Runs a plan to its end or to the first violation. A panic counts as a violation.
#[must_use]
pub fn run(plan: &Plan) -> Report {
    run_world(plan, None).0
}

/// Runs a plan and returns a trace of its last steps.
#[must_use]
pub fn run_and_tell(plan: &Plan, steps_max: usize) -> (Report, Trace) {
    let (report, recorder) = run_world(plan, Some(Recorder::default()));
    let property = match &report.violation {
        Some(Violation { check, detail }) => format!("{check} is violated: {detail}"),
        None => "nothing is violated".to_owned(),
    };
    let trace = recorder.trace(plan.seed, plan.nodes + plan.spares, &property, steps_max);
    (report, trace)
}

fn run_world(plan: &Plan, recorder: Option<Recorder>) -> (Report, Recorder) {
    let mut world = World::new(plan, recorder);
    let ended = caught(|| world.run());
    let violation = match ended {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(said) => Some(Violation::new("PANIC", said)),
    };
    let (mut report, recorder) = (world.report(violation), world.recorder.take());
    let closed = caught(|| {
        // Closing the storage still writes to the disk. It is enough to test that on one node, so
        // kill the others.
        for node in world.nodes.iter_mut().skip(1) {
            node.end();
        }
        drop(world);
    });
    if let Err(said) = closed {
        report.violation.get_or_insert(Violation::new("PANIC", said));
    }
    (report, recorder.unwrap_or_default())
}

/// Returns whether a report shows a violation, as opposed to a checker that gave up.
#[must_use]
pub fn is_violated(report: &Report) -> bool {
    report.violation.as_ref().is_some_and(|it| it.check != UNDECIDED)
}

/// Removes faults and operations from a failing plan, in at most `runs_max` runs. The result
/// violates the same property.
#[must_use]
pub fn shrink(plan: &Plan, runs_max: u32) -> (Plan, Report) {
    let first = run(plan);
    let Some(check) = first.violation.as_ref().map(|it| it.check.clone()) else {
        return (plan.clone(), first);
    };
    let mut shrinker = Shrinker { check, best: plan.clone(), report: first, runs_left: runs_max };
    shrinker.simplify_network();
    loop {
        let before = (shrinker.best.faults.len(), shrinker.best.operations.len());
        let mut best = shrinker.best.clone();
        let mut accepts =
            |plan: &Plan| (shrinker.runs_left > 0).then(|| shrinker.accepts(plan.clone()));
        drop_parts(&mut best, |plan| &mut plan.faults, &mut accepts);
        drop_parts(&mut best, |plan| &mut plan.operations, &mut accepts);
        let after = (shrinker.best.faults.len(), shrinker.best.operations.len());
        if before == after || shrinker.runs_left == 0 {
            return (shrinker.best, shrinker.report);
        }
    }
}

struct Shrinker {
    check: String,
    best: Plan,
    report: Report,
    runs_left: u32,
}

impl Shrinker {
    /// Keeps a plan as the smallest so far if it violates the same property.
    fn accepts(&mut self, plan: Plan) -> bool {
        if self.runs_left == 0 {
            return false;
        }
        self.runs_left -= 1;
        let report = run(&plan);
        let same = report.violation.as_ref().is_some_and(|it| it.check == self.check);
        if same {
            (self.best, self.report) = (plan, report);
        }
        same
    }

    fn simplify_network(&mut self) {
        let change: [fn(&mut Network); 5] = [
            |network| network.corrupt = 0,
            |network| network.duplicate = 0,
            |network| network.reorder = 0,
            |network| network.loss = 0,
            |network| network.delay = Latency { least: 100, jitter: 0 },
        ];
        for simpler in change {
            let mut plan = self.best.clone();
            simpler(&mut plan.network);
            if plan != self.best {
                self.accepts(plan);
            }
        }
    }
}
