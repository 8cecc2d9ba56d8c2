//! Runs the control plane's planner on a simulated cluster, and prints its balance and its costs.
//!
//! ```text
//! cargo run --release -p ringleader-group-state --example control_plane -- 1000 100000
//! ```
//!
//! One partition on three nodes splits until there are as many as asked for. Then a node dies, and then
//! a tenth more nodes join. The exit code is 1 if the placement ends unbalanced.

mod cluster;
#[cfg(test)]
mod tests;

use cluster::{Cluster, HEAL_AFTER, SECOND, TABLE, size};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::keyspace::range::Token;
use std::process::ExitCode;

fn main() -> ExitCode {
    let numbers: Result<Vec<u32>, _> = std::env::args().skip(1).map(|it| it.parse()).collect();
    let Ok(&[nodes @ (6..), partitions @ (1..)]) = numbers.as_deref() else {
        eprintln!("usage: control_plane NODES PARTITIONS, with at least 6 nodes and 1 partition");
        return ExitCode::from(2);
    };
    let mut cluster = Cluster::new(&vec![100; nodes as usize], partitions);
    let mut is_balanced = phase(&mut cluster, "growth", |it| format!("{} s", it.settle()));
    let routes: usize = cluster.planner.routes(TABLE, None, Token(0)).map(|it| size(&it)).sum();
    let records: usize = cluster.planner.state().groups.values().map(size).sum();
    println!("map: {routes} bytes of routes, {records} bytes of group records\n");
    is_balanced &= phase(&mut cluster, "idle", |it| {
        it.run_for(60 * SECOND);
        "60 s".to_owned()
    });
    is_balanced &= phase(&mut cluster, "a node dies", |it| {
        it.kill(NodeId(0));
        it.run_for(HEAL_AFTER);
        let voters = it.run_until(|it| it.short_of_three(false) == 0);
        let copies = voters + it.run_until(|it| it.short_of_three(true) == 0);
        it.settle();
        format!("three voters {voters} s and three copies {copies} s after the decision")
    });
    is_balanced &= phase(&mut cluster, "a tenth more nodes join", |it| {
        (0..nodes.div_ceil(10)).for_each(|_| it.add_node(100));
        format!("{} s", it.settle())
    });
    ExitCode::from(u8::from(!is_balanced))
}

/// Runs one phase and prints its figures. Returns whether the placement is balanced afterwards.
fn phase(cluster: &mut Cluster, name: &str, run: impl FnOnce(&mut Cluster) -> String) -> bool {
    let started = cluster.now;
    cluster.costs = cluster::Costs::default();
    let outcome = run(cluster);
    let (costs, seconds) = (cluster.costs, (cluster.now - started) / SECOND);
    let loads = (0..).zip(cluster.loads()).filter(|it| !cluster.down.contains(&NodeId(it.0)));
    let (copies, leaders): (Vec<usize>, Vec<usize>) = loads.map(|it| it.1).unzip();
    let span = |all: &[usize]| {
        all.iter().fold((usize::MAX, 0), |span, &it| (span.0.min(it), span.1.max(it)))
    };
    let (copies, leaders, misplaced) = (span(&copies), span(&leaders), cluster.misplaced());
    let rate = |bytes: usize| bytes as u64 / seconds;
    println!(
        "{name}: {outcome}; {} partitions, {} copies made, {} leaders moved, {} to a dead node",
        cluster.groups.len(),
        costs.copies,
        costs.transfers,
        costs.lost_transfers
    );
    println!(
        "  per node: {} to {} replicas, {} to {} leaders; {misplaced} partitions not in three zones",
        copies.0, copies.1, leaders.0, leaders.1
    );
    println!(
        "  per second: {} bytes of reports, {} of orders, {} of log; {} us of planning\n",
        rate(costs.report_bytes),
        rate(costs.order_bytes),
        rate(costs.log_bytes),
        costs.planning.as_micros() / u128::from(seconds)
    );
    // Each zone holds one replica of every partition, so nodes of a smaller zone hold more.
    let zones = ["a", "b", "c"].map(|zone| {
        let nodes = (0..).zip(cluster.loads()).zip(&cluster.zones).filter(|it| it.1 == zone);
        let running = nodes.filter(|it| !cluster.down.contains(&NodeId(it.0.0)));
        span(&running.map(|it| it.0.1.0).collect::<Vec<_>>())
    });
    misplaced == 0 && zones.iter().all(|(least, most)| most - least <= 1)
}
