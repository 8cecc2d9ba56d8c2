//! The command line: one module for each subcommand.

mod config;
mod dev;
pub(crate) mod flight;
mod members;
mod repair;
mod serve;
mod status;

use crate::exit::Failure;
use clap::{Parser, Subcommand};

/// A replicated key-value database that speaks the `DynamoDB` API.
#[derive(Debug, Parser)]
#[command(name = "ringleader", version, arg_required_else_help = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one node of a group.
    Serve(serve::Arguments),
    /// Run a whole cluster on this machine, each node a process.
    Dev(dev::Arguments),
    /// Check a node's configuration and print it as it is in effect.
    Config(config::Arguments),
    /// Say where the replica of a node stands.
    Status(status::Arguments),
    /// Add a replica to the group, or take one out of it.
    Members(members::Arguments),
    /// Make the damaged or lost store of a node anew, from its peers.
    Repair(repair::Arguments),
    /// Go once more through what a replica was told last, step by step.
    Flight(flight::Arguments),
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
    }
}
