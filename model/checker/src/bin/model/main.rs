//! `model`: checks the protocol models, replays counterexamples and runs mutation tests.

mod check;
mod explore;
mod list;
mod mutants;
mod output;
mod quorum;
mod random;
mod replay;

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// Model-check Ringleader's protocols within stated bounds. `model list` says which models check
/// code that the server runs.
#[derive(Parser)]
#[command(
    name = "model",
    version,
    after_help = "Examples:
  model list
  model check
  model check replication reads --json
  model check r3-t3-c2-x1 --checkpoint search.bin --max-memory 8G
  model random r5-t2-c2-x1 --steps 10000000
  model check textbook && model replay target/model/textbook.trace --html trace.html
  model explore even
  model mutants ack-before-fsync
  model quorum --copies 2

Exit codes: 0 as expected, 1 a property is violated or not exercised (for mutants: one survived,
or with --smallest a smaller model kills it), 2 bad arguments or input, 3 undecided (out of time or
memory), 101 a build failed."
)]
struct Arguments {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Subcommand)]
enum Subcommands {
    /// List the models of each tier with their purpose, bounds, state count and properties.
    List(list::List),
    /// Explore models exhaustively, and draw the shortest counterexample to an unexpected violation.
    Check(check::Check),
    /// Take random walks through a model that is too large to explore exhaustively.
    Random(random::Random),
    /// Step through a model in the browser. Symmetry reduction is off, so it may have more states than listed.
    Explore(explore::Explore),
    /// Replay a recorded trace and draw it. Exits with 1 if the violation occurs.
    Replay(replay::Replay),
    /// Run mutation tests: break one rule at a time, and check that each mutant is killed. Needs a source checkout.
    Mutants(mutants::Mutants),
    /// Print the strongest guarantee of each (N, R, W) quorum: strict and sloppy, with and without read repair.
    Quorum(quorum::QuorumTable),
    /// Print a shell completion script.
    Completions {
        /// The shell to write the script for.
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    if matches!(command, Subcommands::Check(_) | Subcommands::Random(_)) {
        ask_for_huge_pages();
    }
    let result = match command {
        Subcommands::List(command) => command.run(),
        Subcommands::Check(command) => command.run(),
        Subcommands::Random(command) => command.run(),
        Subcommands::Explore(command) => command.run(),
        Subcommands::Replay(command) => command.run(),
        Subcommands::Mutants(command) => command.run(),
        Subcommands::Quorum(command) => command.run(),
        Subcommands::Completions { shell } => completions(shell),
    };
    result.unwrap_or_else(|error| {
        output::remark(&format!("model: {error:#}\n"));
        ExitCode::from(output::UNUSABLE)
    })
}

fn completions(shell: Shell) -> anyhow::Result<ExitCode> {
    // Through a buffer, because `generate` panics on a write error.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Arguments::command(), "model", &mut script);
    output::say(&String::from_utf8_lossy(&script))?;
    Ok(ExitCode::SUCCESS)
}

/// A search accesses its tables at random, and runs up to a third faster on huge pages. glibc reads that
/// setting only at startup, so the program re-executes itself with it, unless the user has set the variable.
fn ask_for_huge_pages() {
    const TUNABLES: &str = "GLIBC_TUNABLES";
    if cfg!(target_env = "gnu")
        && std::env::var_os(TUNABLES).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        let mut anew = Command::new(program);
        anew.args(std::env::args_os().skip(1)).env(TUNABLES, "glibc.malloc.hugetlb=1");
        // If that fails, it goes on as it is.
        let _ = anew.exec();
    }
}
