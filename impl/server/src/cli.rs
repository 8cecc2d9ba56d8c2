//! The command line: one module for each subcommand.

mod config;
mod dev;
mod endpoint;
pub(crate) mod flight;
mod members;
mod repair;
mod serve;
mod status;

use crate::exit::Failure;
use clap::{CommandFactory, Parser, Subcommand};
use std::io::Write as _;

#[derive(Debug, Parser)]
#[command(name = "ringleader", version, arg_required_else_help = true)]
#[command(about = "A replicated key-value database that speaks the DynamoDB API")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node of a cluster.
    Serve(serve::Arguments),
    /// Run a whole cluster on this machine, each node a process.
    Dev(dev::Arguments),
    /// Check a node's configuration and print the settings in effect.
    Config(config::Arguments),
    /// Show the role, term and log position of each replica of some nodes.
    Status(status::Arguments),
    /// Add a replica to the cluster, or remove one.
    Members(members::Arguments),
    /// Rebuild a node's damaged or lost store from its peers.
    Repair(repair::Arguments),
    /// Replay a replica's flight recording.
    Flight(flight::Arguments),
    /// Print a completion script for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// Runs the subcommand that the arguments name.
pub(crate) fn run() -> Result<(), Failure> {
    match Arguments::parse().command {
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Dev(arguments) => dev::run(&arguments),
        Command::Config(arguments) => config::run(&arguments),
        Command::Status(arguments) => status::run(&arguments),
        Command::Members(arguments) => members::run(&arguments),
        Command::Repair(arguments) => repair::run(&arguments),
        Command::Flight(arguments) => flight::run(&arguments),
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "ringleader", &mut script);
            // Whoever reads may have seen enough.
            let _ = std::io::stdout().write_all(&script);
            Ok(())
        }
    }
}
