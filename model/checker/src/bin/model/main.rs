//! `model`: explores the protocols, replays what it finds, and breaks them on purpose.

mod check;
mod explore;
mod mutants;
mod output;
mod quorum;
mod random;
mod replay;

use clap::{Parser, Subcommand};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

/// Explores the protocol machines exhaustively within stated bounds: the same machines that the
/// server runs.
#[derive(Parser)]
#[command(
    name = "model",
    version,
    after_help = "Examples:
  cargo model list
  cargo model check
  cargo model check replication reads --json
  cargo model check r3-t3-c2-x1 --checkpoint target/search --max-memory 8G
  cargo model random r5-t2-c2-x1 --steps 10000000
  cargo model check textbook && cargo model replay target/model/textbook.trace --html trace.html
  cargo model explore even
  cargo model mutants ack-before-fsync
  cargo model mutants ack-before-fsync --smallest
  cargo model quorum --copies 2

Exit codes: 0 as expected, 1 violated (for mutants: a survivor, or with --smallest a smaller model
that notices), 2 unusable arguments or input, 3 undecided (out of time or memory), 101 did not build."
)]
struct Arguments {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Subcommand)]
enum Subcommands {
    /// List the models, tier by tier: what each asks, its bounds, its states.
    List,
    /// Explore models to the end, and draw the shortest counterexample if one is not expected.
    Check(check::Check),
    /// Walk through a model at random, where there are too many states to visit all.
    Random(random::Random),
    /// Walk through a model in the browser, step by step. Without symmetry: it may have more states than listed.
    Explore(explore::Explore),
    /// Take the steps of a recorded trace again, and draw them. Ends with 1 if the violation occurs.
    Replay(replay::Replay),
    /// Break one rule after another, and see the model notice.
    Mutants(mutants::Mutants),
    /// Print the strongest guarantee of every (N, R, W), strict and sloppy, with and without repair.
    Quorum(quorum::QuorumTable),
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    if matches!(command, Subcommands::Check(_) | Subcommands::Random(_)) {
        ask_for_huge_pages();
    }
    let result = match command {
        Subcommands::List => check::list(),
        Subcommands::Check(command) => command.run(),
        Subcommands::Random(command) => command.run(),
        Subcommands::Explore(command) => command.run(),
        Subcommands::Replay(command) => command.run(),
        Subcommands::Mutants(command) => command.run(),
        Subcommands::Quorum(command) => command.run(),
    };
    result.unwrap_or_else(|error| {
        output::remark(&format!("model: {error:#}\n"));
        ExitCode::from(output::UNUSABLE)
    })
}

/// A search reads its tables at random, and finds them up to a third sooner in huge pages. The C library puts
/// its heap there only if it is told so before a program starts: so this one starts anew, in place, unless its
/// user has tuned that library.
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
