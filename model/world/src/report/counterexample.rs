//! Converts a path of actions into a readable trace.

use super::origin::CRASHES;
use super::sequel::{ignoring, sequel};
use crate::world::node::{Node, NodeEvent};
use crate::world::protocol::Protocol;
use crate::world::{Action, Envelope, State, World};
use ringleader_core::ids::ReplicaId;
use ringleader_engine::changes;
use ringleader_engine::search::panics::caught;
use ringleader_trace::{STOP, Step, Trace, VERSION};

/// The label of an [`Action::Persist`] step in a trace.
const PERSISTS: &str = "its oldest write is durable";
/// The prefix of a step's note that lists a sent message and its receivers.
pub(crate) const SENDS: &str = "sends to ";

/// Converts a path of actions into a trace.
///
/// Under symmetry reduction, the search renames replicas from step to step. The trace undoes this,
/// and uses the names of the first state throughout. It also includes the steps that a
/// [`Reduction`](crate::Reduction) merged into others, so it is a valid run of the unreduced world.
pub fn narrate<P: Protocol>(
    world: &World<P>,
    model: &str,
    property: &str,
    actions: &[Action],
) -> Trace {
    let mut told = world.started();
    let (mut explored, permutation) = world.representative(&told);
    // The permutation that maps the search's state to the state shown in the trace.
    let mut names = world.permutations().after_undoing(0, permutation);
    let mut steps = world.beginning.as_ref().map_or_default(|it| it.1.clone());
    for action in actions {
        let asked = world.renamed_ask((&explored, &told), action, names);
        let renamed = asked.unwrap_or_else(|| world.renamed_action(action, names));
        steps.push(tell(world, &told, &renamed));
        let persist = Step {
            node: renamed.subject().unwrap_or(0),
            from: None,
            what: PERSISTS.to_owned(),
            notes: Vec::new(),
        };
        steps.extend(vec![persist; caught(|| world.spared_steps(&told, &renamed)).unwrap_or(0)]);
        // A step that panics is the last one.
        let Ok(next) = caught(|| world.moved(&explored, action)) else { break };
        let next = next.unwrap_or_else(|| explored.clone());
        let (representative, permutation) = world.representative(&next);
        names = world.permutations().after_undoing(names, permutation);
        told = world.renamed(&representative, names);
        explored = representative;
    }
    let (model, property) = (model.to_owned(), property.to_owned());
    Trace { version: VERSION, model, nodes: world.protocol().nodes(), property, steps }
}

/// Describes the state before a trace's first step, with a line for each node and for each message
/// in flight.
pub(crate) fn describe_start<P: Protocol>(world: &World<P>) -> Vec<String> {
    let (protocol, Ok(state)) = (world.protocol(), caught(|| world.started())) else {
        return Vec::new();
    };
    let node = |node: &Node<P>| {
        let halt = node.violation.map_or_default(|it| format!("; halts: {it}"));
        format!("node {}: {}{halt}", node.id.0, protocol.describe_node(node))
    };
    let message = |Envelope { from, to, message }: Envelope<'_, P>| {
        format!("on its way, {} to {}: {}", from.0, to.0, protocol.describe_message(message))
    };
    world
        .nodes_of(&state)
        .into_iter()
        .map(node)
        .chain(world.network_of(&state).map(message))
        .collect()
}

/// Adds to the last of the steps, which lead to `last`, the protocol's own account of how `property` is violated there.
pub(crate) fn explain<P: Protocol>(
    world: &World<P>,
    (last, property): (&State, &str),
    steps: &mut [Step],
) {
    let lines = caught(|| world.protocol().explain(property, &world.snapshot(last)));
    if let Some(step) = steps.last_mut() {
        step.notes.extend(lines.unwrap_or_default());
    }
}

/// Describes an action and its effects as a trace step.
pub(crate) fn tell<P: Protocol>(world: &World<P>, state: &State, action: &Action) -> Step {
    let mut step = name(world, state, action);
    let protocol = world.protocol();
    let next = match caught(|| world.moved(state, action)) {
        Ok(next) => next.unwrap_or_else(|| state.clone()),
        Err(panic) => return Step { notes: panic.notes(), ..step },
    };
    if *action == Action::LoseAll {
        return Step { notes: caught(|| sequel(world, &next)).unwrap_or_default(), ..step };
    }
    let Some((id, node_event)) = world.node_event(state, action) else {
        // Time changes every node. Skip the protocol's own node descriptions, whose changes would
        // mostly be remaining durations that the step already implies.
        for (before, after) in world.nodes_of(state).into_iter().zip(world.nodes_of(&next)) {
            let changes = changed_parts(protocol, before, after).into_iter().flatten();
            step.notes.extend(changes.map(|it| format!("node {}: {it}", before.id.0)));
        }
        return step;
    };
    let before = world.nodes_of(state)[usize::from(id.0)];
    let (after, out) =
        match caught(|| before.after(protocol, &node_event, world.fsync_of(state, action))) {
            Ok(result) => result,
            // This can panic even though `moved` did not, if the world skips steps that panic.
            Err(panic) => return Step { notes: panic.notes(), ..step },
        };
    if let NodeEvent::Deliver { from, message } = &node_event
        && let Ok(Some(why)) = caught(|| ignoring(protocol, before, *from, message))
    {
        step.notes.push(format!("is ignored{why}"));
    }
    let mut sends: Vec<(Vec<u8>, String)> = Vec::new();
    for (to, message) in &out.sends {
        let text = protocol.describe_message(message);
        match sends.iter_mut().find(|(_, known)| *known == text) {
            Some((receivers, _)) if !receivers.contains(&to.0) => receivers.push(to.0),
            Some(_) => {}
            None => sends.push((vec![to.0], text)),
        }
    }
    for (receivers, text) in sends {
        let receivers: Vec<String> = receivers.iter().map(u8::to_string).collect();
        step.notes.push(format!("{SENDS}{}: {text}", receivers.join(", ")));
    }
    step.notes.extend(out.events.iter().filter_map(|event| protocol.describe_event(event)));
    let (was, is) = (protocol.describe_node(before), protocol.describe_node(&after));
    let whole = || (was != is).then(|| format!("= {is}")).into_iter().collect();
    step.notes.extend(changed_parts(protocol, before, &after).unwrap_or_else(whole));
    if before.violation.is_none() && !protocol.reports_halts() {
        step.notes.extend(after.violation.map(|it| format!("halts: {it}")));
    }
    step
}

/// Returns the parts of a machine that a step changed, or `None` if the protocol has its own way of
/// describing nodes.
fn changed_parts<P: Protocol>(
    protocol: &P,
    before: &Node<P>,
    after: &Node<P>,
) -> Option<Vec<String>> {
    let (was, is) = (format!("{:?}", before.machine), format!("{:?}", after.machine));
    (protocol.describe_node(after) == is).then(|| changes::between(&was, &is))
}

/// Returns an action as a trace step without notes. The actions of one state all have different
/// names.
pub(crate) fn name<P: Protocol>(world: &World<P>, state: &State, action: &Action) -> Step {
    if let Action::Lose { from, to } = *action {
        let lost = world
            .doomed(state, from, to)
            .into_iter()
            .map(|it| world.protocol().describe_message(it));
        let what = format!("lost: {} from {from}", lost.collect::<Vec<_>>().join(", "));
        return Step { node: to, from: None, what, notes: Vec::new() };
    }
    let mut step = name_event(world.protocol(), &world.node_events(state, action));
    if matches!(action, Action::Hear { .. }) {
        step.what.insert_str(0, "hears: ");
    }
    step
}

/// Returns the events of one action as a trace step without notes.
pub(crate) fn name_event<P: Protocol>(protocol: &P, events: &[(ReplicaId, NodeEvent<P>)]) -> Step {
    let step = |node: u8, from: Option<u8>, what: String| Step { node, from, what, notes: vec![] };
    let Some((id, node_event)) = events.first().cloned() else {
        return step(0, None, "every message is lost".to_owned());
    };
    match node_event {
        NodeEvent::Deliver { from, message } => {
            step(id.0, Some(from.0), protocol.describe_message(&message))
        }
        NodeEvent::Pass(_) => {
            let advance = |(_, it): &(_, NodeEvent<P>)| {
                if let NodeEvent::Pass(time) = it { Some(time.0.to_string()) } else { None }
            };
            let advances: Vec<String> = events.iter().filter_map(advance).collect();
            step(0, None, format!("clocks + {}", advances.join(", ")))
        }
        NodeEvent::Pause => {
            step(id.0, None, "is paused: what happens next happens late".to_owned())
        }
        NodeEvent::Stop => step(id.0, None, STOP.to_owned()),
        NodeEvent::RunAhead(time) => {
            step(id.0, None, format!("its clock runs ahead by {}", time.0))
        }
        NodeEvent::Detect { peer, is_suspected, is_wrong } => {
            let verb = match (is_suspected, is_wrong) {
                (false, _) => "no longer suspects",
                (true, false) => "suspects",
                (true, true) => "wrongly suspects",
            };
            step(id.0, None, format!("{verb} node {}", peer.0))
        }
        NodeEvent::Cut(from) => {
            let from: Vec<String> = from.iter().map(|id| id.0.to_string()).collect();
            let from = from.join(", ");
            step(id.0, None, format!("the links from {from} to here are cut"))
        }
        NodeEvent::Persist => step(id.0, None, PERSISTS.to_owned()),
        NodeEvent::Crash => step(id.0, None, CRASHES.to_owned()),
        NodeEvent::Chore(chore) => step(id.0, None, protocol.describe_chore(chore)),
        NodeEvent::Fire(timer) => step(id.0, None, protocol.describe_timer(timer)),
        NodeEvent::Request { request, .. } => step(id.0, None, protocol.describe_request(&request)),
    }
}
