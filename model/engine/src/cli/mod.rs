//! The command line for a catalog of models: `list`, `check`, `random`, `explore` and `replay`.
//!
//! [`main!`](crate::main) turns this command line into a complete program. A program with commands
//! of its own flattens [`Command`] into its subcommands, and calls [`Catalog::execute`].

mod bounds;
mod catalog;
mod check;
mod describe;
mod explore;
mod further;
mod junit;
mod list;
mod origin;
pub mod output;
mod random;
mod repin;
mod replay;
mod selection;
mod variants;
mod verdicts;

pub use catalog::Catalog;
pub use further::{Further, Outcome};

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use std::process::ExitCode;

/// Model-check protocols within stated bounds.
#[derive(Parser)]
#[command(
    after_help = "Exit codes: 0 as expected, 1 a property is violated or not exercised, 2 bad arguments or input,
3 undecided or cut (the report says why), 4 every property holds but a pinned number of states has changed,
101 a property panicked."
)]
struct Arguments {
    #[command(subcommand)]
    command: Subcommands,
}

#[derive(Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a program has one command")]
enum Subcommands {
    #[command(flatten)]
    Shared(Command),
    /// Print a shell completion script.
    Completions {
        /// The shell to write the script for.
        shell: Shell,
    },
}

/// The commands that every catalog has.
#[derive(Subcommand)]
#[non_exhaustive]
#[expect(clippy::large_enum_variant, reason = "a program has one command")]
pub enum Command {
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
}

impl Catalog {
    /// Reads the program's arguments, runs the command that they name, and returns the exit code.
    pub fn run(self) -> ExitCode {
        output::exit_code(match Arguments::parse().command {
            Subcommands::Shared(command) => self.execute(command),
            Subcommands::Completions { shell } => output::completions(shell, Arguments::command()),
        })
    }

    /// Runs one command.
    ///
    /// # Errors
    ///
    /// If the arguments or the input cannot be used, or two models have the same name.
    pub fn execute(&self, command: Command) -> anyhow::Result<ExitCode> {
        self.check_names()?;
        match command {
            Command::List(command) => command.run(self),
            Command::Check(command) => command.run(self),
            Command::Random(command) => command.run(self),
            Command::Explore(command) => command.run(self),
            Command::Replay(command) => command.run(self),
        }
    }
}
