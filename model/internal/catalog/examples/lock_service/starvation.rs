//! Whether a client that keeps asking gets the lock, as a hand-written model.

use ringleader_world::engine::spec::Builder;
use ringleader_world::engine::{Fairness, Model, Spec};

pub struct Turns {
    /// Whether the server reserves the next lease for a client that it has refused.
    reserves: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    holder: Option<u8>,
    refused: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Ask(u8),
    Expire,
}

impl Model for Turns {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Ask(1), Action::Ask(2), Action::Expire]);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let Action::Ask(client) = action else { return Some(State { holder: None, ..*state }) };
        let is_other = |it: Option<u8>| it.is_some_and(|it| it != client);
        Some(if is_other(state.holder) {
            State { refused: Some(client), ..*state }
        } else if self.reserves && is_other(state.refused) {
            *state
        } else {
            State { holder: Some(client), refused: None }
        })
    }
}

pub fn turns(reserves: bool) -> Builder<Turns> {
    Spec::new("turns", "whether a client can starve", Turns { reserves })
        .leads_to("TURN", |_, _| true, |_, state| state.holder == Some(2))
        .fairness(|action| Fairness::weak(action))
        .describe(|_, state| format!("holder: {:?}", state.holder))
        .nodes(3, |action| match action {
            Action::Ask(client) => (0, Some(*client)),
            Action::Expire => (0, None),
        })
}

#[test]
fn a_refused_client_must_get_the_next_lease() {
    turns(false).expect("TURN").build().assert();
    turns(true).states(7).build().assert();
}
