//! An alias for `simulate dynamo`, under its earlier name.

#[path = "simulate/dynamo.rs"]
mod dynamo;

use clap::Parser;

/// Simulates Dynamo mode, as `simulate dynamo` does. Exits with 1 if a guarantee or a bound does not hold.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: dynamo::Command,
}

fn main() -> anyhow::Result<()> {
    dynamo::run(Arguments::parse().command)
}
