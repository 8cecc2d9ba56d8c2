//! Presents a world in stateright's browser explorer, with readable actions and a diagram.

use crate::report::counterexample::{in_words, narrate};
use crate::world::protocol::Protocol;
use crate::world::{Action, Envelope, State, World};
use stateright::{Model, Path, Property};
use std::borrow::Borrow;
use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};

/// A model with the same states and steps as the world, in which each action carries its
/// description. Stateright's explorer formats an action without its state, and an action such as
/// "the second timer" cannot be described on its own.
///
/// Serve it with `Explorer(world).checker().serve(address)`. In a world with symmetry, the names of
/// replicas change from step to step.
pub struct Explorer<P: Protocol>(pub World<P>);

impl<P: Protocol> Explorer<P> {
    /// Describes a state, with a line for each node and for each message in flight.
    fn describe(&self, state: &State) -> String {
        let (world, mut text) = (&self.0, String::new());
        for (id, node) in world.nodes_of(state).into_iter().enumerate() {
            let stopped = if node.has_stopped() { " (stopped)" } else { "" };
            let _ = writeln!(text, "node {id}{stopped}: {}", world.protocol().describe_node(node));
        }
        for Envelope { from, to, message } in world.network_of(state) {
            let says = world.protocol().describe_message(message);
            let _ = writeln!(text, "on its way, {} to {}: {says}", from.0, to.0);
        }
        text
    }

    fn draw(&self, path: Vec<(Action, String)>) -> String {
        let actions: Vec<Action> = path.into_iter().map(|(it, _)| it).collect();
        ringleader_trace::html::svg_so_far(&narrate(&self.0, "", "", &actions))
    }
}

impl<P: Protocol> Model for Explorer<P> {
    type State = State;
    type Action = (Action, String);

    fn init_states(&self) -> Vec<State> {
        self.0.init_states()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Self::Action>) {
        let mut plain = Vec::new();
        self.0.actions(state, &mut plain);
        actions.extend(plain.iter().map(|it| (it.clone(), in_words(&self.0, state, it))));
    }

    fn next_state(&self, state: &State, (action, _): Self::Action) -> Option<State> {
        self.0.next_state(state, action)
    }

    fn format_action(&self, (_, words): &Self::Action) -> String {
        words.clone()
    }

    fn format_step(&self, state: &State, action: Self::Action) -> Option<String> {
        Some(self.describe(&self.next_state(state, action)?))
    }

    fn as_svg(&self, path: Path<State, Self::Action>) -> Option<String> {
        Some(self.draw(path.into_actions()))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.0.properties_of()
    }
}

/// An [`Explorer`] whose states print as readable text. The browser shows a state's `Debug` output,
/// which for a world's own states is only a list of interned ids.
pub(crate) struct Readable<P: Protocol>(pub(crate) Explorer<P>);

/// A state with its description.
#[derive(Clone, PartialEq)]
pub(crate) struct Described(State, String);

impl fmt::Debug for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.1)
    }
}

impl Hash for Described {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash(hasher);
    }
}

impl Borrow<State> for Described {
    fn borrow(&self) -> &State {
        &self.0
    }
}

impl<P: Protocol> Readable<P> {
    fn described(&self, state: State) -> Described {
        let words = self.0.describe(&state);
        Described(state, words)
    }
}

impl<P: Protocol> Model for Readable<P> {
    type State = Described;
    type Action = (Action, String);

    fn init_states(&self) -> Vec<Described> {
        self.0.init_states().into_iter().map(|it| self.described(it)).collect()
    }

    fn actions(&self, state: &Described, actions: &mut Vec<Self::Action>) {
        self.0.actions(&state.0, actions);
    }

    fn next_state(&self, state: &Described, action: Self::Action) -> Option<Described> {
        self.0.next_state(&state.0, action).map(|it| self.described(it))
    }

    fn format_action(&self, action: &Self::Action) -> String {
        self.0.format_action(action)
    }

    fn format_step(&self, state: &Described, action: Self::Action) -> Option<String> {
        self.0.format_step(&state.0, action)
    }

    fn as_svg(&self, path: Path<Described, Self::Action>) -> Option<String> {
        Some(self.0.draw(path.into_actions()))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.0.0.properties_of()
    }
}
