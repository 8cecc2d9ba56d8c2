//! Gives the traces of stateright's `ActorModel` a column for each actor.
//!
//! A [`Spec`](super::Spec) accepts any model, so it can identify actors only by parsing the `Debug`
//! output of states and actions.

use ringleader_trace::Step;
use std::fmt::Debug;

/// Returns whether `Action` is the action type of an `ActorModel`.
pub(super) fn are_of_actors<Action>() -> bool {
    let name = std::any::type_name::<Action>();
    name.starts_with("stateright::") && name.contains("ActorModelAction<")
}

/// Returns the number of actors in a state.
pub(super) fn count(state: &dyn Debug) -> Option<u8> {
    let text = format!("{state:?}");
    let (flags, _) = text.rsplit_once(", crashed: [")?.1.split_once(']')?;
    u8::try_from(flags.split(',').count()).ok()
}

/// Converts an action into a trace step. Returns `None` if the action refers to an actor whose id
/// is not below `actors`.
pub(super) fn step(action: &dyn Debug, actors: u8) -> Option<Step> {
    let text = format!("{action:?}");
    let id = |text| take_id(text).filter(|it| it.0 < actors);
    let (node, rest) = id(&text)?;
    let local = |node, what| Some(Step { node, from: None, what, notes: Vec::new() });
    match text.split([' ', '(']).next()? {
        "Deliver" => {
            let (to, rest) = id(rest)?;
            let what = rest.strip_circumfix(", msg: ", " }")?.to_owned();
            Some(Step { node: to, from: Some(node), what, notes: Vec::new() })
        }
        "Drop" => {
            let (to, rest) = id(rest)?;
            local(to, format!("lost: {} from {node}", rest.strip_circumfix(", msg: ", " })")?))
        }
        "Timeout" => local(node, format!("timeout: {}", rest.strip_circumfix(", ", ')')?)),
        "Crash" => local(node, "crashes".to_owned()),
        "Recover" => local(node, "recovers".to_owned()),
        "SelectRandom" => {
            let (key, choice) = rest.strip_prefix(", key: ")?.split_once(", random: ")?;
            local(node, format!("chooses {} for {key}", choice.strip_suffix(" }")?))
        }
        _ => None,
    }
}

/// Rewrites a note about a change made by a step of `node`, so that it fits the node's column. A
/// message that enters the network is described as a send. Returns `None` for a message that leaves
/// the network, because the step itself already names it.
pub(super) fn rewrite(change: String, node: u8) -> Option<String> {
    if let Some(own) = change.strip_prefix(&format!("actor_states[{node}]")) {
        return Some(own.strip_prefix('.').map_or_else(|| format!("state{own}"), str::to_owned));
    }
    let Some((before, envelope)) =
        change.strip_prefix("network").and_then(|it| it.split_once("Envelope { src: "))
    else {
        return Some(change);
    };
    // A duplicating network is a set of messages. A non-duplicating network is a map that counts
    // the copies of each message.
    let (envelope, is_sent) = match envelope.rsplit_once(" }]: ") {
        Some((envelope, counts)) => {
            let (was, is) = counts.split_once(" → ")?;
            (envelope, is.parse::<u64>().ok() > was.parse().ok())
        }
        None => (envelope.strip_suffix(" }").unwrap_or(envelope), before.ends_with("+ ")),
    };
    let (to, rest) = take_id(take_id(envelope)?.1)?;
    is_sent.then(|| format!("sends to {to}: {}", rest.strip_prefix(", msg: ").unwrap_or(rest)))
}

/// Finds the first `Id(n)` in `text`, and returns `n` and the text that follows.
fn take_id(text: &str) -> Option<(u8, &str)> {
    let (number, rest) = text.split_once("Id(")?.1.split_once(')')?;
    Some((number.parse().ok()?, rest))
}
