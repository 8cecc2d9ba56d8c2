//! The `simulate` program. It runs a range of seeds, and draws a diagram of the first seed that
//! fails.

mod batch;
mod dynamo;
mod server;

use crate::admission;
use anyhow::{Context, Result};
use clap::{CommandFactory, Parser};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The exit code when all checks pass.
const HOLDS: u8 = 0;
/// The exit code when a check fails.
const VIOLATED: u8 = 1;
/// The exit code for invalid arguments.
const UNUSABLE: u8 = 2;
/// The exit code when no check failed, but a run was undecided or a kind of fault never occurred.
const VOID: u8 = 3;

/// Run whole servers on a simulated network, disks and clocks. Each
/// seed injects faults, lets the cluster recover, and checks the client history.
#[derive(Parser)]
#[command(
    name = "simulate",
    version,
    args_conflicts_with_subcommands = true,
    arg_required_else_help = true,
    after_help = "Examples:
  simulate server --seeds 300 --threads 2      whole servers
  simulate server --seed 4711 --seeds 1        one seed; a failing seed prints this line
  simulate server --seeds 1 --story            also draw its last steps, even if it passes
  simulate server --preset backups --json
  simulate --hot-partition story.html          five generations of admission control

Exit codes: 0 everything holds, 1 a check failed, 2 bad arguments, 3 undecided, or a large batch
never reached a kind of fault or a rare event, 101 an internal error."
)]
struct Arguments {
    #[command(subcommand)]
    other: Option<Other>,
    /// The seed of `--hot-partition`.
    #[arg(long, default_value_t = 0, value_name = "S", requires = "hot_partition")]
    seed: u64,
    /// Run a hot-partition load under five generations of admission control, and chart the offered
    /// and admitted load in this HTML file.
    #[arg(long, value_name = "FILE")]
    hot_partition: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long, requires = "hot_partition")]
    json: bool,
    /// Print a shell completion script and exit.
    #[arg(long, value_name = "SHELL", exclusive = true)]
    completions: Option<clap_complete::Shell>,
}

/// The simulations that have a subcommand.
#[derive(clap::Subcommand)]
enum Other {
    /// Simulate whole nodes and routers, through the whole API and under every fault.
    Server(server::Arguments),
    /// Simulate Dynamo mode. Exits with 1 if a guarantee or a bound does not hold.
    #[command(subcommand)]
    Dynamo(dynamo::Command),
}

/// Returns the command with which the user started this program.
fn program() -> &'static str {
    // The alias exists only in a checkout, where cargo starts this program.
    let is_alias =
        std::env::var_os("CARGO_PKG_NAME").is_some_and(|it| it == env!("CARGO_PKG_NAME"));
    if is_alias { "cargo sim" } else { "simulate" }
}

/// Runs `simulate` with the arguments of this process.
pub fn simulate() -> ExitCode {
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
            // Generate into a buffer, because `generate` panics on a write error.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Self::command(), "simulate", &mut script);
            std::io::stdout().write_all(&script)?;
            return Ok(HOLDS);
        }
        if let Some(Other::Server(arguments)) = &self.other {
            return arguments.run();
        }
        if let Some(Other::Dynamo(command)) = &self.other {
            let ran =
                dynamo::run(command.clone()).inspect_err(|error| eprintln!("simulate: {error:#}"));
            return Ok(if ran.is_ok() { HOLDS } else { VIOLATED });
        }
        let path = self.hot_partition.as_ref().context("name a simulation, such as `server`")?;
        self.replay_hot_partition(path)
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
}
