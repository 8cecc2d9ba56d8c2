//! One step of a node of the checker's worlds, as a turn of the mapping. Edges and walks share this.

use super::mapping::{Event, Mapping, Memory, Run};
use anyhow::{Result, ensure};
use ringleader_checker::group::GroupProtocol;
use ringleader_core::ids::{LogEnd, ReplicaId};
use ringleader_core::machine::{Effect, Input};
use ringleader_world::node::{Call, Fsync, Node, Outbox, Stimulus};
use ringleader_world::protocol::Protocol;

pub(super) fn mapping_for(protocol: &GroupProtocol) -> Mapping {
    Mapping::new(protocol.replicas, protocol.first_voters(), LogEnd::default())
}

/// Takes a step of a node, and the abstract actions that account for the step.
pub(super) fn step(
    (mapping, run): (&mut Mapping, &mut Run),
    (protocol, fsync): (&GroupProtocol, Fsync),
    node: &Node<GroupProtocol>,
    stimulus: &Stimulus<GroupProtocol>,
) -> Result<(Node<GroupProtocol>, Outbox<GroupProtocol>)> {
    let (after, outbox, calls) = node.after_in_full(protocol, stimulus, fsync);
    let group = &after.machine;
    let memory = Memory {
        term: group.term(),
        is_leader: group.is_leader(),
        voters: group.voters(),
        end: group.log().end(),
        commit: group.commit(),
    };
    let mut turn = mapping.turn(run, node.id, memory);
    for call in calls {
        let (event, effects) = match call {
            Call::Recover { effects, .. } => (Some(Event::Crashed), effects),
            // A world persists one write at a time.
            Call::Step { input, effects, .. } => {
                (matches!(input, Input::Persisted(_)).then_some(Event::Synced), effects)
            }
            Call::Rebase { .. } => continue,
        };
        event.map_or(Ok(()), |event| turn.event(event))?;
        for effect in effects {
            if let Effect::Write { write, .. } = effect {
                turn.event(Event::Wrote(write.map(&mut u32::from)))?;
            }
        }
    }
    turn.finish()?;
    // A halt changes no abstract state, so it would hide the wrong step that the replica has refused to take.
    ensure!(!group.is_halted(), "it halts, because it has found one of its invariants broken");
    for (to, message) in &outbox.sends {
        turn.check_promise(*to, message)?;
    }
    Ok((after, outbox))
}

pub(super) fn describe(
    protocol: &GroupProtocol,
    id: ReplicaId,
    stimulus: &Stimulus<GroupProtocol>,
) -> String {
    let what = match stimulus {
        Stimulus::Deliver { from, message } => {
            format!("from {}: {}", from.0, protocol.describe_message(message))
        }
        Stimulus::Persist => "its oldest write becomes durable".to_owned(),
        Stimulus::Crash => "crashes and restarts".to_owned(),
        Stimulus::Pass(_) => "time passes".to_owned(),
        Stimulus::Pause => "is paused".to_owned(),
        Stimulus::Cut(_) => "loses links".to_owned(),
        Stimulus::Chore(chore) => protocol.describe_chore(*chore),
        Stimulus::Fire(timer) => protocol.describe_timer(*timer),
        Stimulus::Request { request, .. } => protocol.describe_request(request),
    };
    format!("replica {}: {what}", id.0)
}
