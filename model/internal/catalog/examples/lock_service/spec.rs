//! Why a grant waits for the disk, as a hand-written model.

use ringleader_world::engine::{Model, Property, Spec};

struct Restart {
    waits_for_disk: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    /// Whether the disk knows that the server has started.
    is_counted: bool,
    /// Whether the server knows that a lease may be running.
    is_lent: bool,
    holders: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Action {
    Flush,
    Grant,
    Crash,
    Expire,
}

impl Model for Restart {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Flush, Action::Crash, Action::Expire]);
        if !state.is_lent && state.holders < 2 && (state.is_counted || !self.waits_for_disk) {
            actions.push(Action::Grant);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        Some(match action {
            Action::Flush => State { is_counted: true, ..*state },
            Action::Grant => State { is_lent: true, holders: state.holders + 1, ..*state },
            Action::Crash => State { is_lent: state.is_counted, ..*state },
            Action::Expire => State { is_lent: false, holders: 0, ..*state },
        })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("ONE-HOLDER", |_, state: &State| state.holders <= 1),
            Property::sometimes("a grant", |_, state: &State| state.holders == 1),
        ]
    }
}

#[test]
fn a_grant_must_wait_for_the_disk() {
    let question = "whether a crash can lend the lock twice";
    let spec = |waits_for_disk| Spec::new("restart", question, Restart { waits_for_disk });
    spec(true).states(4).build().assert();
    spec(false).expect("ONE-HOLDER").build().assert();
}
