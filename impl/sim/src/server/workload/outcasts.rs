//! Sends strong reads of just-written items to *outcasts*, which are nodes that lag or are cut off
//! and so cannot have those writes. The other clients would soon stop using such a node.

use super::{Client, Workload};
use crate::server::world::{World, sleep_ms};
use std::rc::Rc;
use tokio::time::Instant;

/// The client number of the first of the clients that read at outcasts.
const FIRST: usize = 90;

const LOOK_INTERVAL_MS: u64 = 300;

/// Returns the nodes that lag, or that a fault has cut off from most other nodes.
fn outcasts(world: &World) -> Vec<usize> {
    let nodes = world.nodes();
    let is_cut_off = |number| {
        let ways = nodes.iter().map(|it| [[number, it.number], [it.number, number]]);
        2 * ways.filter(|it| it.iter().any(|&way| world.network.is_cut(way))).count() > nodes.len()
    };
    let found =
        nodes.iter().filter(|it| Instant::now() < it.lags_until.get() || is_cut_off(it.number));
    found.map(|it| it.number).collect()
}

impl Workload {
    /// Reads at outcasts until `end_ms`. Uses two clients, because a read without a leader takes
    /// seconds.
    pub(in crate::server) async fn read_at_outcasts(self: Rc<Self>, world: Rc<World>, end_ms: u64) {
        let [first, second] = [0, 1].map(|it| Client::new(&world, Rc::clone(&self), FIRST + it));
        tokio::join!(
            Box::pin(first.visit_outcasts(end_ms)),
            Box::pin(second.visit_outcasts(end_ms))
        );
    }
}

impl Client {
    async fn visit_outcasts(mut self, end_ms: u64) {
        while self.world.record.now_ms() < end_ms && !self.world.setup.spares_nodes {
            let before = outcasts(&self.world);
            self.shared.last_written.take();
            sleep_ms(self.random.between(LOOK_INTERVAL_MS / 2, LOOK_INTERVAL_MS)).await;
            let machine = outcasts(&self.world).into_iter().find(|it| before.contains(it));
            let Some((table, key)) = machine.and(self.shared.last_written.take()) else { continue };
            self.only_machine = machine;
            self.world.record.count("check: a strong read at an outcast");
            match self.random.below(5) {
                0 => drop(self.get_key(&table, key, true).await),
                1 if table.has_local_index => self.scan_local_index(&table).await,
                _ => self.query_key(&table, key, true).await,
            }
        }
    }
}
