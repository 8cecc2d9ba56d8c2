//! `simulate`: runs seeds, and draws the first one that fails.

mod batch;
mod dynamo;
mod output;
mod server;

use anyhow::{Context, Result, ensure};
use batch::Batch;
use clap::{CommandFactory, Parser};
use ringleader_sim::server::Preset;
use ringleader_sim::{Plan, Size, admission, is_violated, run_and_tell, shrink};
use ringleader_trace::diagram;
use std::collections::BTreeMap;
use std::io::Write;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// As expected.
const HOLDS: u8 = 0;
/// A promise is broken.
const VIOLATED: u8 = 1;
/// Arguments that cannot be used.
const UNUSABLE: u8 = 2;
/// No violation, but a run was undecided or a kind of fault never occurred.
const VOID: u8 = 3;

/// A batch this large must have seen every kind of fault.
const EVERY_FAULT_SEEDS: u64 = 500;

/// Run whole servers, or one Raft group with its storage, on a simulated network, disks and clocks. Each
/// seed injects faults, lets the cluster recover, and checks the client history.
#[derive(Parser)]
#[command(
    name = "simulate",
    version,
    args_conflicts_with_subcommands = true,
    after_help = "Examples:
  simulate server --seeds 300 --threads 2      whole servers
  simulate                                     100 seeds of one Raft group
  simulate --seeds 10000 --threads 2
  simulate --seed 4711 --seeds 1               one seed; a failing seed prints this line
  simulate --seed 4711 --seeds 1 --story       also draw its last steps, even if it passes
  simulate --seeds 1000 --operations 200 --json
  simulate --hot-partition story.html          five generations of admission control

Exit codes: 0 everything holds, 1 a check failed, 2 bad arguments, 3 undecided, or a large batch
never reached a kind of fault or a rare event, 101 an internal error."
)]
struct Arguments {
    #[command(subcommand)]
    other: Option<Other>,
    /// The first seed.
    #[arg(long, default_value_t = 0, value_name = "S")]
    seed: u64,
    /// How many consecutive seeds to run.
    #[arg(long, default_value_t = 100, value_name = "N")]
    seeds: u64,
    /// Client operations per run.
    #[arg(long, default_value_t = Size::default().operations, value_name = "N")]
    operations: u32,
    /// The minimum number of planned faults per run.
    #[arg(long, default_value_t = Size::default().faults, value_name = "N")]
    faults: u32,
    /// How many threads to use. The result does not depend on it.
    #[arg(long, default_value = "1", value_name = "N")]
    threads: NonZeroUsize,
    /// Continue after a failing seed, and count how many fail.
    #[arg(long)]
    keep_going: bool,
    /// Draw the last steps of the first seed, even if it passes.
    #[arg(long)]
    story: bool,
    /// How many steps to draw.
    #[arg(long, default_value_t = 60, value_name = "N")]
    story_steps: usize,
    /// The most runs to spend on shrinking a failing plan.
    #[arg(long, default_value_t = 300, value_name = "N")]
    shrink_runs: u32,
    /// Write the full trace of the failing seed to this file.
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Replay the hot-partition story through five generations of admission control, and draw offered
    /// against admitted load in this HTML file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "operations", "faults", "story", "trace"])]
    hot_partition: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Print a shell completion script and exit.
    #[arg(long, value_name = "SHELL", exclusive = true)]
    completions: Option<clap_complete::Shell>,
}

/// Simulations other than that of one group.
#[derive(clap::Subcommand)]
enum Other {
    /// Simulate whole nodes and routers, through the whole API and under every fault.
    Server(server::Arguments),
    /// The same as `server --preset hosts`.
    Hosts(server::Arguments),
    /// Simulate Dynamo mode. Exits with 1 if a guarantee or a bound does not hold.
    #[command(subcommand)]
    Dynamo(dynamo::Command),
}

/// How the user has started this program.
fn program() -> &'static str {
    // The alias exists only in a checkout, where cargo starts this program.
    let is_alias =
        std::env::var_os("CARGO_PKG_NAME").is_some_and(|it| it == env!("CARGO_PKG_NAME"));
    if is_alias { "cargo sim" } else { "simulate" }
}

fn main() -> ExitCode {
    match Arguments::parse().run() {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("simulate: {error:#}");
            ExitCode::from(UNUSABLE)
        }
    }
}

impl Arguments {
    fn run(&self) -> Result<u8> {
        if let Some(shell) = self.completions {
            // Through a buffer, because `generate` panics on a write error.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Self::command(), "simulate", &mut script);
            std::io::stdout().write_all(&script)?;
            return Ok(HOLDS);
        }
        if let Some(Other::Server(arguments)) = &self.other {
            return arguments.run(Preset::All);
        }
        if let Some(Other::Hosts(arguments)) = &self.other {
            return arguments.run(Preset::Hosts);
        }
        if let Some(Other::Dynamo(command)) = &self.other {
            let ran =
                dynamo::run(command.clone()).inspect_err(|error| eprintln!("simulate: {error:#}"));
            return Ok(if ran.is_ok() { HOLDS } else { VIOLATED });
        }
        if let Some(path) = &self.hot_partition {
            return self.replay_hot_partition(path);
        }
        ensure!(self.seeds > 0, "--seeds 0: at least one seed is needed");
        ensure!(self.operations > 0, "--operations 0: at least one operation is needed");
        let last = self.seed.checked_add(self.seeds);
        ensure!(
            last.is_some(),
            "--seed {} --seeds {}: beyond the last seed",
            self.seed,
            self.seeds
        );
        let size = Size { operations: self.operations, faults: self.faults };
        let batch = Batch::run(self.seed, self.seeds, size, self.threads, self.keep_going);
        let story = match batch.failed.first() {
            Some(report) => Some(self.story_of(report.seed, size)?),
            None if self.story => {
                let (_, trace) = run_and_tell(&Plan::of_seed(self.seed, size), self.story_steps);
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
        let replay = |seed| self.replay(seed);
        if self.json {
            output::json(&batch, &missing, story.as_ref(), &replay)?;
        } else {
            output::text(&batch, &missing, story.as_ref(), &replay)?;
        }
        Ok(code)
    }

    fn replay_hot_partition(&self, path: &Path) -> Result<u8> {
        let story = admission::Story::run(self.seed);
        std::fs::write(path, story.html())
            .with_context(|| format!("cannot write {}", path.display()))?;
        let mut out = std::io::stdout();
        if self.json {
            let runs = story.generations.iter().map(|(mode, outcome)| (mode.name(), outcome));
            let runs: BTreeMap<_, _> = runs.chain([("crashes", &story.crashes)]).collect();
            writeln!(out, "{}", serde_json::to_string(&runs)?)?;
        } else {
            writeln!(out, "{story}wrote {}", path.display())?;
        }
        Ok(if story.is_within_bound() { HOLDS } else { VIOLATED })
    }

    /// The command that runs one seed again.
    fn replay(&self, seed: u64) -> String {
        let usual = Size::default();
        let unless = |name: &str, value: u32, usual: u32| {
            if value == usual { String::new() } else { format!(" --{name} {value}") }
        };
        let operations = unless("operations", self.operations, usual.operations);
        let faults = unless("faults", self.faults, usual.faults);
        let program = program();
        format!("{program} --seed {seed} --seeds 1{operations}{faults}")
    }

    /// Shrinks a failing run and draws it.
    fn story_of(&self, seed: u64, size: Size) -> Result<output::Story> {
        eprintln!("seed {seed} fails; shrinking it");
        let (plan, report) = shrink(&Plan::of_seed(seed, size), self.shrink_runs);
        debug_assert!(is_violated(&report), "a shrunk plan fails as the whole one did");
        let (_, trace) = run_and_tell(&plan, self.story_steps);
        if let Some(path) = &self.trace {
            let (_, whole) = run_and_tell(&plan, usize::MAX);
            std::fs::write(path, whole.to_json())?;
        }
        Ok(output::Story { plan: Some(plan), diagram: diagram::text(&trace) })
    }
}
