//! Presents a world in stateright's browser explorer, with readable actions and a diagram.

use crate::report::counterexample::{name, narrate};
use crate::report::replay::Run;
use crate::world::protocol::Protocol;
use crate::world::{Action, Envelope, State, World};
use stateright::{Model, Path, Property};
use std::borrow::Borrow;
use std::fmt::{self, Write as _};
use std::hash::{Hash, Hasher};

/// A model with the same states and steps as the world, in which each state and each action carries
/// its description. The browser shows a state's `Debug` output, which for a world's own states is
/// only a list of interned ids. It also formats an action without its state, and an action such as
/// "the second timer" cannot be described on its own.
pub(crate) struct Explorer<P: Protocol>(pub(crate) World<P>);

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

impl<P: Protocol> Explorer<P> {
    /// Returns the actions of a state with their names. They are sorted by name, because ids differ between worlds.
    fn offered(&self, state: &State) -> Vec<(Action, String)> {
        let mut plain = Vec::new();
        self.0.actions(state, &mut plain);
        let mut named: Vec<_> =
            plain.iter().map(|it| (it.clone(), name(&self.0, state, it).to_string())).collect();
        named.sort_by(|one, other| one.1.cmp(&other.1));
        named
    }

    /// Returns the position of the initial state, and of each of a run's actions that changes the state.
    pub(crate) fn places(&self, run: &Run) -> Vec<usize> {
        let states = run.steps.iter().skip(1).map(|it| &it.0).chain([&run.last]);
        let changing = run.steps.iter().zip(states).filter(|(step, next)| step.0 != **next);
        let place = |((state, action), _): (&(State, Action), _)| {
            self.offered(state).iter().position(|it| it.0 == *action)
        };
        [0].into_iter().chain(changing.map_while(place)).collect()
    }

    /// Describes a state, with a line for each node and for each message in flight.
    fn described(&self, state: State) -> Described {
        let (world, mut text) = (&self.0, String::new());
        for (id, node) in world.nodes_of(&state).into_iter().enumerate() {
            let stopped = if node.has_stopped() { " (stopped)" } else { "" };
            let _ = writeln!(text, "node {id}{stopped}: {}", world.protocol().describe_node(node));
        }
        for Envelope { from, to, message } in world.network_of(&state) {
            let says = world.protocol().describe_message(message);
            let _ = writeln!(text, "on its way, {} to {}: {says}", from.0, to.0);
        }
        Described(state, text)
    }
}

impl<P: Protocol> Model for Explorer<P> {
    type State = Described;
    type Action = (Action, String);

    fn init_states(&self) -> Vec<Described> {
        self.0.init_states().into_iter().map(|it| self.described(it)).collect()
    }

    fn actions(&self, Described(state, _): &Described, actions: &mut Vec<Self::Action>) {
        actions.extend(self.offered(state));
    }

    fn next_state(&self, state: &Described, (action, _): Self::Action) -> Option<Described> {
        self.0.next_state(&state.0, action).map(|it| self.described(it))
    }

    fn format_action(&self, (_, words): &Self::Action) -> String {
        words.clone()
    }

    fn format_step(&self, state: &Described, action: Self::Action) -> Option<String> {
        Some(self.next_state(state, action)?.1)
    }

    fn as_svg(&self, path: Path<Described, Self::Action>) -> Option<String> {
        let actions: Vec<Action> = path.into_actions().into_iter().map(|(it, _)| it).collect();
        Some(ringleader_trace::html::svg_so_far(&narrate(&self.0, "", "", &actions)))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        self.0.properties_of()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, Context, Process};
    use stateright::Checker;

    /// Node 0 may greet node 1 once.
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    struct Peer(bool);

    impl Process for Peer {
        type Config = ();
        type Message = &'static str;
        type Action = &'static str;
        type Durable = ();

        fn start((): (), _: &mut Context<Self>) -> Self {
            Self(false)
        }

        fn actions(&self, node: &Context<Self>) -> Vec<&'static str> {
            if node.id() == 0 && !self.0 { vec!["greet"] } else { vec![] }
        }

        fn act(&mut self, _: &'static str, node: &mut Context<Self>) {
            self.0 = true;
            node.send(1, "hello");
        }

        fn receive(&mut self, _: u8, _: &'static str, _: &mut Context<Self>) {
            self.0 = true;
        }
    }

    #[test]
    fn the_same_world_is_shown_in_words_and_in_pictures_that_bring_their_style() {
        let spec = Cluster::<Peer>::new(2, ()).spec("", "");
        let spec = spec.sometimes("greeted", |_, it| it.process(1).0);
        let explorer = Explorer(spec.world());
        let (action, state) = explorer.next_steps(&explorer.init_states()[0]).remove(0);
        assert_eq!(explorer.format_action(&action), "node 0: \"greet\"");
        assert!(state.1.contains("on its way, 0 to 1: \"hello\""), "{state:?}");
        let done = explorer.checker().spawn_bfs().join();
        assert_eq!(done.unique_state_count(), 3);
        let path = done.discovery("greeted").unwrap();
        assert!(done.model().as_svg(path).unwrap().contains("<style>"));
    }
}
