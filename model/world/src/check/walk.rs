//! Records random executions of a world as the calls that its state machines received. Another
//! driver of the same machine can repeat the calls and compare the results.

use crate::world::World;
use crate::world::node::{Call, Node};
use crate::world::protocol::Protocol;
use ringleader_core::ids::ReplicaId;
use ringleader_engine::search::random::Random;
use stateright::Model;

/// Takes a random run of up to `steps` steps, and returns its calls in order, each with the node
/// whose machine was called. The same seed gives the same run.
///
/// Symmetry reduction must be off (`symmetry` in [`crate::world::Bounds`]), so that each machine
/// keeps its id for the whole run.
///
/// # Panics
///
/// If the world uses symmetry reduction.
pub fn walk<P: Protocol>(world: &World<P>, seed: u64, steps: usize) -> Vec<(ReplicaId, Call<P>)> {
    assert!(!world.bounds().symmetry, "in a world without names there is no one to follow");
    let protocol = world.protocol();
    let mut calls = Vec::new();
    for id in (0..protocol.nodes()).map(ReplicaId) {
        calls.extend(Node::start_noting(protocol, id).1.into_iter().map(|call| (id, call)));
    }
    let mut random = Random::new(seed);
    let mut state = world.init_states().remove(0);
    let mut actions = Vec::new();
    for _ in 0..steps {
        world.actions(&state, &mut actions);
        let mut next = None;
        while next.is_none() && !actions.is_empty() {
            let action = actions.swap_remove(random.below(actions.len()));
            next = world.next_state(&state, action.clone()).map(|next| (action, next));
        }
        let Some((action, next)) = next else { break };
        let fsync = world.fsync_of(&state, &action);
        for (id, what) in world.node_events(&state, &action) {
            let node = world.nodes_of(&state)[usize::from(id.0)];
            let noted = node.after_noting(protocol, &what, fsync).2;
            calls.extend(noted.into_iter().map(|call| (id, call)));
        }
        state = next;
        actions.clear();
    }
    calls
}
