//! The program `simulate`, with the retired simulation of one Raft group, which runs if there is no subcommand.

mod output;

use anyhow::Result;
use ringleader_sim::command::batch::run_seeds;
use ringleader_sim::command::{
    self, Arguments, DEFAULT_FAULTS, DEFAULT_OPERATIONS, HOLDS, VIOLATED, VOID, program,
};
use ringleader_sim::{Plan, Report, Size, Sum, is_violated, run_and_tell, run_seed, shrink};
use ringleader_trace::diagram;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// A batch with at least this many seeds must inject every kind of fault.
const EVERY_FAULT_SEEDS: u64 = 500;

#[cfg(feature = "server")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    command::simulate(run)
}

/// The combined result of many seeds.
pub(crate) struct Batch {
    pub(crate) sum: Sum,
    pub(crate) failed: Vec<Report>,
    pub(crate) undecided: Vec<Report>,
    pub(crate) elapsed: Duration,
    pub(crate) threads: usize,
}

impl Batch {
    pub(crate) fn run(
        first: u64,
        seeds: u64,
        size: Size,
        threads: NonZeroUsize,
        keep_going: bool,
    ) -> Self {
        let start = Instant::now();
        let is_last = |report: &Report| is_violated(report) && !keep_going;
        let reports =
            run_seeds(first..first + seeds, threads, |seed| run_seed(seed, size), is_last);
        let mut sum = Sum::default();
        for report in &reports {
            sum.add(report);
        }
        let (failed, rest): (Vec<_>, Vec<_>) =
            reports.into_iter().filter(|it| it.violation.is_some()).partition(is_violated);
        let (elapsed, threads) = (start.elapsed(), threads.get());
        Self { sum, failed, undecided: rest, elapsed, threads }
    }
}

/// Runs the seeds, prints the verdict, and returns the exit code.
fn run(arguments: &Arguments) -> Result<u8> {
    debug_assert_eq!(
        Size::default(),
        Size { operations: DEFAULT_OPERATIONS, faults: DEFAULT_FAULTS }
    );
    let size = Size { operations: arguments.operations, faults: arguments.faults };
    let batch =
        Batch::run(arguments.seed, arguments.seeds, size, arguments.threads, arguments.keep_going);
    let story = match batch.failed.first() {
        Some(report) => Some(story_of(arguments, report.seed, size)?),
        None if arguments.story => {
            let (_, trace) =
                run_and_tell(&Plan::of_seed(arguments.seed, size), arguments.story_steps);
            Some(output::Story { plan: None, diagram: diagram::text(&trace) })
        }
        None => None,
    };
    let missing: Vec<_> = if batch.sum.seeds >= EVERY_FAULT_SEEDS {
        batch.sum.faults.missing().collect()
    } else {
        Vec::new()
    };
    let code = if !batch.failed.is_empty() {
        VIOLATED
    } else if !missing.is_empty() || !batch.undecided.is_empty() {
        VOID
    } else {
        HOLDS
    };
    let replay = |seed| replay(arguments, seed);
    if arguments.json {
        output::json(&batch, &missing, story.as_ref(), &replay)?;
    } else {
        output::text(&batch, &missing, story.as_ref(), &replay)?;
    }
    Ok(code)
}

/// The command that runs one seed again.
fn replay(arguments: &Arguments, seed: u64) -> String {
    let unless = |name: &str, value: u32, usual: u32| {
        if value == usual { String::new() } else { format!(" --{name} {value}") }
    };
    let operations = unless("operations", arguments.operations, DEFAULT_OPERATIONS);
    let faults = unless("faults", arguments.faults, DEFAULT_FAULTS);
    let program = program();
    format!("{program} --seed {seed} --seeds 1{operations}{faults}")
}

/// Shrinks a failing run and draws it.
fn story_of(arguments: &Arguments, seed: u64, size: Size) -> Result<output::Story> {
    eprintln!("seed {seed} fails; shrinking it");
    let (plan, report) = shrink(&Plan::of_seed(seed, size), arguments.shrink_runs);
    debug_assert!(is_violated(&report), "a shrunk plan fails as the whole one did");
    let (_, trace) = run_and_tell(&plan, arguments.story_steps);
    if let Some(path) = &arguments.trace {
        let (_, whole) = run_and_tell(&plan, usize::MAX);
        std::fs::write(path, whole.to_json())?;
    }
    Ok(output::Story { plan: Some(plan), diagram: diagram::text(&trace) })
}
