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

/// The first actor that a text names, and the text after that name.
fn take_id(text: &str) -> Option<(u8, &str)> {
    let (number, rest) = text.split_once("Id(")?.1.split_once(')')?;
    Some((number.parse().ok()?, rest))
}
