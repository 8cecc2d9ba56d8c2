//! `simulate hosts`: runs seeds of the cluster simulation.

use anyhow::{Result, ensure};
use ringleader_sim::hosts::run_seed;
use std::collections::BTreeMap;
use std::io::Write as _;

/// Simulate a cluster with many groups per node: splits, moves and healing under faults.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The first seed.
    #[arg(long, default_value_t = 0, value_name = "S")]
    seed: u64,
    /// How many seeds to run.
    #[arg(long, default_value_t = 20, value_name = "N")]
    seeds: u64,
    /// Client operations in each run.
    #[arg(long, default_value_t = 400, value_name = "N")]
    operations: u32,
    /// Go on after a seed has failed.
    #[arg(long)]
    keep_going: bool,
    /// Print each fault, each step of the control plane and each new leader.
    #[arg(long)]
    log: bool,
}

/// Returns whether every seed passes.
pub(crate) fn run(arguments: &Arguments) -> Result<bool> {
    let Arguments { seed: first, seeds, operations, keep_going, log } = *arguments;
    ensure!(seeds > 0, "--seeds 0: at least one seed is needed");
    ensure!(
        first.checked_add(seeds).is_some(),
        "--seed {first} --seeds {seeds}: beyond the last seed"
    );
    let mut out = std::io::stdout();
    let (mut counts, mut failed, mut ran) = (BTreeMap::<_, u64>::new(), 0, 0);
    for seed in first..first + seeds {
        let report = run_seed(seed, operations, log.then_some(|line| eprintln!("{line}")));
        ran += 1;
        for (name, count) in report.counts {
            *counts.entry(name).or_default() += count;
        }
        if let Some(violation) = report.violation {
            writeln!(out, "seed {seed}: {} is violated: {}", violation.check, violation.detail)?;
            writeln!(
                out,
                "  replay: simulate hosts --seed {seed} --seeds 1 --operations {operations} --log"
            )?;
            failed += 1;
            if !keep_going {
                break;
            }
        }
    }
    for (name, count) in counts {
        writeln!(out, "{count:>10}  {name}")?;
    }
    writeln!(out, "{} of {ran} seeds pass", ran - failed)?;
    Ok(failed == 0)
}
