//! Gives the traces of stateright's `ActorModel` a column for each actor.
//!
//! A [`Spec`](super::Spec) takes any model, so it knows actors only by the `Debug` forms of their states and actions.

use ringleader_trace::Step;
use std::fmt::Debug;

/// A longer message does not fit over the arrow between two neighbouring columns.
const LABEL_MAX: usize = 30;

/// Whether these are the actions of an `ActorModel`.
pub(super) fn are_of_actors<Action>() -> bool {
    let name = std::any::type_name::<Action>();
    name.starts_with("stateright::") && name.contains("ActorModelAction<")
}

/// How many actors a state has.
pub(super) fn count(state: &dyn Debug) -> Option<u8> {
    let text = format!("{state:?}");
    let (flags, _) = text.rsplit_once(", crashed: [")?.1.split_once(']')?;
    u8::try_from(flags.split(',').count()).ok()
}

/// An action as a step of one of so many actors. Returns `None` if the action names some other actor.
pub(super) fn step(action: &dyn Debug, actors: u8) -> Option<Step> {
    let text = format!("{action:?}");
    let id = |text| take_id(text).filter(|it| it.0 < actors);
    let (node, rest) = id(&text)?;
    let local = |node, what| Some(Step { node, from: None, what, notes: Vec::new() });
    match text.split([' ', '(']).next()? {
        "Deliver" => {
            let (to, rest) = id(rest)?;
            let what = rest.strip_prefix(", msg: ")?.strip_suffix(" }")?.to_owned();
            let notes = (what.chars().count() > LABEL_MAX).then(|| format!("gets {what}"));
            Some(Step { node: to, from: Some(node), what, notes: notes.into_iter().collect() })
        }
        "Drop" => {
            let (to, rest) = id(rest)?;
            local(
                to,
                format!("lost: {} from {node}", rest.strip_prefix(", msg: ")?.strip_suffix(" })")?),
            )
        }
        "Timeout" => {
            local(node, format!("timeout: {}", rest.strip_prefix(", ")?.strip_suffix(')')?))
        }
        "Crash" => local(node, "crashes".to_owned()),
        "Recover" => local(node, "recovers".to_owned()),
        "SelectRandom" => {
            let (key, choice) = rest.strip_prefix(", key: ")?.split_once(", random: ")?;
            local(node, format!("chooses {} for {key}", choice.strip_suffix(" }")?))
        }
        _ => None,
    }
}

/// Rewrites a note on what a step of `node` has changed, so that it fits the node's column. A message that enters the
/// network becomes a send, and one that leaves it needs no note, because the step itself names it.
pub(super) fn rewrite(change: String, node: u8) -> Option<String> {
    if let Some(own) = change.strip_prefix(&format!("actor_states[{node}]")) {
        return Some(own.strip_prefix('.').map_or_else(|| format!("state{own}"), str::to_owned));
    }
    let Some((before, envelope)) =
        change.strip_prefix("network").and_then(|it| it.split_once("Envelope { src: "))
    else {
        return Some(change);
    };
    // A network that duplicates is a set, and one that does not counts the copies of each message.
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

/// The first actor that a text names, and the text after that name.
fn take_id(text: &str) -> Option<(u8, &str)> {
    let (number, rest) = text.split_once("Id(")?.1.split_once(')')?;
    Some((number.parse().ok()?, rest))
}
