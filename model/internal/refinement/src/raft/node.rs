//! Converts one step of a node in the checker's worlds into a turn of the mapping. Both `edges` and
//! `walks` use this module.

use super::mapping::{Event, Mapping, Memory, Run};
use anyhow::Result;
use ringleader_catalog::protocols::group::GroupProtocol;
use ringleader_core::ids::LogEnd;
use ringleader_core::machine::Input;
use ringleader_world::node::{Call, Fsync, Node, NodeEvent, Outbox};

pub(super) fn mapping_for(protocol: &GroupProtocol) -> Mapping {
    Mapping::new(protocol.replicas, protocol.first_voters(), LogEnd::default())
}

/// Takes a step of a node, and the abstract actions that account for the step.
pub(super) fn step(
    (mapping, run): (&mut Mapping, &mut Run),
    (protocol, fsync): (&GroupProtocol, Fsync),
    node: &Node<GroupProtocol>,
    node_event: &NodeEvent<GroupProtocol>,
) -> Result<(Node<GroupProtocol>, Outbox<GroupProtocol>)> {
    let (after, outbox, calls) = node.after_noting(protocol, node_event, fsync);
    // Evaluate the lease by the node's actual clock, even if the machine was given a stale reading.
    let mut turn = mapping.turn(run, node.id, Memory::of(&after.machine, after.now()));
    for call in calls {
        let effects = match call {
            Call::Recover { effects, .. } => turn.event(Event::Crashed).map(|()| effects),
            // A world persists one write at a time.
            Call::Step { input: Input::Persisted(_), effects, .. } => {
                turn.event(Event::Synced).map(|()| effects)
            }
            Call::Step { input, effects, .. } => turn.input(&input).map(|()| effects),
            Call::Rebase { .. } => continue,
        };
        effects?.into_iter().try_for_each(|effect| turn.effect(effect))?;
    }
    turn.finish(&outbox.sends)?;
    Ok((after, outbox))
}
