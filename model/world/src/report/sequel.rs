//! Shows why a trap is one: how the nodes try to go on from it, and which of their messages are ignored.

use super::counterexample::{SENDS, name, tell};
use crate::world::node::{Fsync, Node, NodeEvent};
use crate::world::protocol::Protocol;
use crate::world::{Action, State, World};
use ringleader_core::ids::ReplicaId;
use ringleader_core::machine::Machine;
use ringleader_trace::ASIDE;
use stateright::Model;

/// The maximum number of steps that time may pass before a timer fires, and of deliveries after it.
const STEPS_MAX: usize = 12;

/// Returns why a node would ignore a message, which is an empty string if the protocol gives no reason. Returns `None`
/// if the message would have an effect.
pub(super) fn ignoring<P: Protocol>(
    protocol: &P,
    node: &Node<P>,
    from: ReplicaId,
    message: &<P::Machine as Machine>::Message,
) -> Option<String> {
    let delivery = NodeEvent::Deliver { from, message: message.clone() };
    let (after, out) = node.after(protocol, &delivery, Fsync::OwnStep { pending_max: usize::MAX });
    if after != *node || !out.sends.is_empty() || !out.events.is_empty() {
        return None;
    }
    let why = if node.has_stopped() {
        Some("the node has stopped".to_owned())
    } else if node.deaf_to().contains(from) {
        Some("the link is cut".to_owned())
    } else {
        protocol.why_ignored(node, from, message)
    };
    Some(why.map_or_default(|it| format!(": {it}")))
}

/// Describes one way on from a state, as notes of a trace. Each node in turn times out and gets a request, and all
/// messages arrive.
pub(super) fn sequel<P: Protocol>(world: &World<P>, state: &State) -> Vec<String> {
    let mut sequel = Sequel { world, state: state.clone(), lines: Vec::new() };
    for node in 0..world.protocol().nodes() {
        for _ in 0..STEPS_MAX {
            if sequel.take(|it| matches!(it, Action::Fire(id, _) if *id == node))
                || !sequel.take(|it| matches!(it, Action::Pass(_)))
            {
                break;
            }
        }
        sequel.settle();
        sequel.take(|it| matches!(it, Action::Ask(id, _) if *id == node));
        sequel.settle();
    }
    let heading = if sequel.lines.is_empty() {
        "no timer fires and no request is possible"
    } else {
        "one of the ways on from here:"
    };
    [heading.to_owned()].iter().chain(&sequel.lines).map(|it| format!("{ASIDE}{it}")).collect()
}

struct Sequel<'w, P: Protocol> {
    world: &'w World<P>,
    state: State,
    lines: Vec<String>,
}

impl<P: Protocol> Sequel<'_, P> {
    fn settle(&mut self) {
        let arrives = |it: &Action| matches!(it, Action::Deliver { .. } | Action::Persist(_));
        for _ in 0..STEPS_MAX {
            if !self.take(arrives) {
                return;
            }
        }
    }

    /// Takes and describes the first action of a kind that changes the state. Returns whether there was one.
    fn take(&mut self, is_of_kind: impl Fn(&Action) -> bool) -> bool {
        let (world, mut actions) = (self.world, Vec::new());
        world.actions(&self.state, &mut actions);
        let moved = |action| Some((world.successor(&self.state, &action)?, action));
        let Some((next, action)) = actions.into_iter().filter(is_of_kind).find_map(moved) else {
            return false;
        };
        let state = std::mem::replace(&mut self.state, next);
        let Some((id, event)) = world.node_event(&state, &action) else { return true };
        let (protocol, node) = (world.protocol(), world.nodes_of(&state)[usize::from(id.0)]);
        if matches!(&event, NodeEvent::Deliver { from, message } if ignoring(protocol, node, *from, message).is_some())
        {
            // The step that sent the message has said so.
            return true;
        }
        let notes =
            tell(world, &state, &action).notes.into_iter().filter(|it| !it.starts_with(SENDS));
        let parts = [name(world, &state, &action).to_string()].into_iter().chain(notes);
        self.lines.push(parts.collect::<Vec<_>>().join("; "));
        // A world drops a message that can have no effect, so no later step would show it.
        for (to, message) in node.after(protocol, &event, world.fsync_of(&state, &action)).1.sends {
            let receiver = world.nodes_of(&self.state)[usize::from(to.0)];
            if let Some(why) = ignoring(protocol, receiver, id, &message) {
                let message = protocol.describe_message(&message);
                self.lines.push(format!("{} to {}: {message}; is ignored{why}", id.0, to.0));
            }
        }
        true
    }
}
