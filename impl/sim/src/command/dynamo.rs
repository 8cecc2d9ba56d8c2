//! `simulate dynamo`: the simulations of Dynamo mode.

use crate::dynamo;
use anyhow::{Error, Result, ensure};
use ringleader_protocols::dynamo::Gossip;

#[derive(Clone, clap::Subcommand)]
pub(crate) enum Command {
    /// Run a cluster under crashes, network partitions and ring changes.
    Faults {
        /// The first seed.
        #[arg(long, default_value_t = 0)]
        from: u64,
        /// The number of seeds.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
        seeds: u64,
    },
    /// Measure the traffic with which anti-entropy repairs a node.
    Repair {
        /// The number of keys in the table.
        #[arg(long, default_value_t = 1_000_000)]
        keys: u64,
        /// The number of keys that differ between the replicas.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
        differences: u64,
    },
    /// Measure how many gossip rounds a heartbeat needs to reach every node.
    Gossip {
        /// The sizes of the clusters.
        #[arg(default_values_t = [10, 100, 1_000, 5_000], value_parser = clap::value_parser!(u16).range(1..=20_000))]
        nodes: Vec<u16>,
        /// The number of heartbeats to follow for each cluster size.
        #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..))]
        samples: u32,
    },
}

/// Runs one of the simulations. Fails if a guarantee or a bound does not hold.
pub(crate) fn run(command: Command) -> Result<()> {
    match command {
        Command::Faults { from, seeds } => {
            let (mut succeeded, mut failed, mut crashes) = (0, 0, 0);
            for seed in from..from.saturating_add(seeds) {
                let run = dynamo::run(seed).map_err(Error::msg)?;
                (succeeded, failed, crashes) =
                    (succeeded + run.succeeded, failed + run.failed, crashes + run.crashes);
            }
            println!(
                "{seeds} seeds passed: {succeeded} requests succeeded, {failed} failed, {crashes} crashes"
            );
        }
        Command::Repair { keys, differences } => {
            ensure!((1..=keys).contains(&differences), "--differences must be from 1 to --keys");
            let cost = dynamo::repair_cost(keys, differences).map_err(Error::msg)?;
            let share = cost.moved_bytes * 100_000 / cost.data_bytes;
            println!(
                "moved {} of {} bytes: {}.{:03} %",
                cost.moved_bytes,
                cost.data_bytes,
                share / 1_000,
                share % 1_000
            );
        }
        Command::Gossip { nodes, samples } => {
            println!("nodes  median  p99  most  bound");
            for nodes in nodes.into_iter().map(usize::from) {
                let rounds = dynamo::gossip_rounds(nodes, samples as usize);
                let [median, p99, most] =
                    [50, 99, 100].map(|it| rounds[(rounds.len() - 1) * it / 100]);
                let bound = Gossip::convergence_rounds(nodes);
                println!("{nodes:5}  {median:6}  {p99:3}  {most:4}  {bound:5}");
                ensure!(p99 <= bound, "gossip took longer than its bound");
            }
        }
    }
    Ok(())
}
