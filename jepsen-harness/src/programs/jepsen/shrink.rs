//! `jepsen shrink`: repeats a failing run with fewer workloads, fewer faults and less time, to find
//! a smaller run that still fails.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use crate::command::{self, Failure, UNUSABLE, VOID};
use crate::progress::Progress;
use crate::shrink::{Candidate, shrink};
use crate::verdict::Verdict;
use clap::{Args, value_parser};
use serde_json::json;

use super::system::{System, command_line};
use super::{Expected, RunArguments, fault_list, recorded, words};

#[derive(Args)]
#[command(
    after_help = "Exit codes: 0 the result is printed, 2 bad arguments, 3 the run did not fail again."
)]
pub(super) struct Arguments {
    /// The run's number in `jepsen list`, or its directory.
    run: String,
    /// The maximum number of runs that the search may make.
    #[arg(long, default_value_t = 24, value_parser = value_parser!(u64).range(1..=10_000))]
    max_runs: u64,
    /// How many runs a candidate gets before it counts as passing.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..=100))]
    attempts: u64,
    /// The number of extra runs, with new seeds, that measure how often the result fails.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u64).range(1..=1_000))]
    confirm: u64,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
}

struct Reruns {
    original: RunArguments,
    directory: PathBuf,
    progress: Progress,
    count: u64,
    /// The checks that the original run violates. A violation of any other check is a different
    /// bug, and does not count.
    violated: BTreeSet<String>,
    /// The command and the directory of the last run that failed.
    last_failure: (String, PathBuf),
}

impl Reruns {
    async fn fails(&mut self, candidate: &Candidate, seed_offset: u64) -> Result<bool, Failure> {
        let arguments = RunArguments {
            workload: Some(candidate.workloads.join(",")),
            faults: Some(fault_list(&candidate.faults)),
            seconds: candidate.seconds,
            expect: Expected::Holds,
            ..self.original.clone()
        };
        self.count += 1;
        let (seed, directory) =
            (arguments.seed.wrapping_add(seed_offset), self.directory.join(self.count.to_string()));
        let system = System::of(&arguments, || Ok(()))?;
        let rows = match system.run(&arguments, seed, &directory, &|_| {}).await {
            Ok(outcome) => outcome.rows,
            Err(failure) if failure.code == VOID && self.count > 1 => Vec::new(),
            Err(failure) => return Err(failure),
        };
        // With several workloads, each check's name is prefixed with its workload. Strip the
        // prefix, because a candidate may have only one workload.
        let violated = rows.iter().filter(|row| row.verdict == Verdict::Violated);
        let violated: BTreeSet<String> =
            violated.filter_map(|row| row.part.rsplit(": ").next()).map(str::to_owned).collect();
        if self.violated.is_empty() {
            self.violated.clone_from(&violated);
        }
        let fails = !self.violated.is_disjoint(&violated);
        let outcome = if fails { "fails" } else { "does not fail" };
        self.progress.say(&format!(
            "run {}: {}, seed {seed}: {outcome}",
            self.count,
            describe(candidate)
        ));
        if fails {
            self.last_failure = (command_line(&words(&arguments, &system, seed)), directory);
        } else {
            fs::remove_dir_all(&directory).map_err(|it| Failure::with(VOID)(it.into()))?;
        }
        Ok(fails)
    }
}

fn describe(Candidate { workloads, faults, seconds, .. }: &Candidate) -> String {
    format!("workload {}, faults {}, {seconds} s", workloads.join(","), fault_list(faults))
}

pub(super) async fn run(arguments: Arguments) -> Result<u8, Failure> {
    let Arguments { run, max_runs, attempts, confirm, json } = arguments;
    let (directory, original) = recorded(&run)?;
    let (workloads, faults) = System::of(&original, || Ok(()))?.names();
    let first = Candidate::new(workloads, faults, original.seconds);
    let directory = directory.join("shrink");
    if directory.exists() {
        fs::remove_dir_all(&directory).map_err(|it| Failure::with(UNUSABLE)(it.into()))?;
    }
    let (progress, violated, last_failure) =
        (Progress::start(), BTreeSet::new(), Default::default());
    let mut reruns = Reruns { original, directory, progress, count: 0, violated, last_failure };
    // Start with the recorded seed, which is the most likely to fail.
    while !reruns.fails(&first, 0).await? {
        if reruns.count >= attempts.min(max_runs) {
            let error = anyhow::anyhow!(
                "the run did not fail again in {} attempts; raise --attempts",
                reruns.count
            );
            return Err(Failure { code: VOID, error });
        }
    }
    let left = max_runs - reruns.count;
    let shrunk =
        shrink(first.clone(), attempts, left, async |it, attempt| reruns.fails(it, attempt).await)
            .await?;
    let (searched, smallest, mut failures) = (reruns.count, &shrunk.smallest, 0);
    // Measure the failure rate with new seeds. The search's own runs were selected because they
    // failed, so they would bias it.
    for number in 0..confirm {
        failures += u64::from(reruns.fails(smallest, attempts + number).await?);
    }
    let (command, directory) = &reruns.last_failure;
    let text = if json {
        let document = json!({
            "version": 1, "workloads": smallest.workloads, "faults": smallest.faults, "seconds": smallest.seconds,
            "search_runs": searched, "complete": shrunk.is_complete, "violated": reruns.violated,
            "reproduced": failures, "confirming_runs": confirm, "command": command, "run": directory,
        });
        format!("{document}\n")
    } else {
        let limit =
            if shrunk.is_complete { "" } else { "; a larger --max-runs may shrink it further" };
        format!(
            "from: {}\nto:   {}\nthe search made {searched} runs{limit}\nreproduced in {failures} of {confirm} runs \
             with new seeds\n  {command}\n  report: {}\n",
            describe(&first),
            describe(smallest),
            directory.join("report.html").display()
        )
    };
    command::print(&text, 0).map(|()| 0)
}
