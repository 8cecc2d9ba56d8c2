//! Takes a node out of its cluster, as an operator does with `ringleader drain`.

use super::connection::Connections;
use super::machine::{Ending, Machine, Role, Sequel};
use super::plan::FOUNDERS;
use super::supervisor;
use super::world::{World, sleep_ms};
use crate::random::Random;
use std::rc::Rc;

/// Begins to drain a node, which may be dead. A new node takes its place if too few would be left.
pub(super) fn replace(world: &Rc<World>, machine: &Rc<Machine>) {
    if machine.is_draining.replace(true) {
        return;
    }
    if world.nodes().iter().filter(|it| !it.is_draining.get()).count()
        < FOUNDERS + usize::from(world.setup.has_log_replica)
    {
        supervisor::start(world, Role::Joiner);
    }
    world.drains.update(|it| it + 1);
    tokio::task::spawn_local(drain(Rc::clone(world), Rc::clone(machine)));
}

/// Waits until the node is removed, and switches its machine off.
async fn drain(world: Rc<World>, machine: Rc<Machine>) {
    let mut connections = Connections::new(&world, "operator".to_owned());
    let mut random = Random::fork(world.setup.seed, 5);
    let mut begun = None;
    loop {
        sleep_ms(300).await;
        // A node with a new disk may have a new id.
        let (id, machines) = (machine.id.get().expect("the node has run").0, world.machines());
        let at = machines[random.index(machines.len())].number;
        if begun != Some(id) {
            let path = format!("/ringleader/drain?node={id}");
            begun = connections
                .http(at, ("POST", &path), &[], b"")
                .await
                .filter(|it| it.status == 200)
                .map(|_| id);
        } else if let Some(reply) =
            connections.http(at, ("GET", "/ringleader/cluster"), &[], b"").await
            && let Some(nodes) = reply.body["nodes"].as_array()
            && nodes.iter().any(|it| it["id"] == id && it["state"] == "removed")
        {
            break;
        }
    }
    world.record.step(machine.number, || "is drained".to_owned());
    while !machine.is_retired.get() {
        machine.end(Ending::PowerLoss, 0, Sequel::Retire);
        sleep_ms(50).await;
    }
    world.record.count("operator: finished drain");
    world.drains.update(|it| it - 1);
}
