//! Two-phase commit, exactly as in Lamport's TLA+ specification (Gray & Lamport, "Consensus on
//! Transaction Commit", 2006, section 3), whose state counts are well known.
//!
//! The network is a set of messages. A resource manager may abort on its own until it has prepared.

use ringleader_checker::packed::Packed;
use stateright::{Model, Property};

/// The model, with the given number of resource managers.
pub(crate) struct TwoPhaseCommit {
    pub(crate) managers: u8,
}

/// The state of a resource manager. States are ordered so that managers can be sorted for symmetry
/// reduction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Manager {
    Working,
    Prepared,
    Committed,
    Aborted,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Coordinator {
    Waiting,
    Committed,
    Aborted,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    coordinator: Coordinator,
    /// Whether the commit message and the abort message have been sent, in that order.
    announced: [bool; 2],
    /// For each manager: its state, whether it has reported that it is prepared, and whether the
    /// coordinator has received that report.
    managers: Vec<(Manager, bool, bool)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Hear(usize),
    Commit,
    Abort,
    Prepare(usize),
    GiveUp(usize),
    ObeyCommit(usize),
    ObeyAbort(usize),
}

/// Returns the representative of a state. Managers are interchangeable, so it sorts them.
pub(crate) fn sorted(state: &State) -> State {
    let mut state = state.clone();
    state.managers.sort_unstable();
    state
}

/// Returns the number of states that a sorted state represents, which is the number of distinct
/// permutations of its managers.
pub(crate) fn orbit_size(state: &State) -> u64 {
    let factorial = |n: usize| (1..=n as u64).product::<u64>();
    let groups = state.managers.chunk_by(|a, b| a == b);
    groups.fold(factorial(state.managers.len()), |size, group| size / factorial(group.len()))
}

impl Model for TwoPhaseCommit {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let managers = vec![(Manager::Working, false, false); usize::from(self.managers)];
        vec![State { coordinator: Coordinator::Waiting, announced: [false; 2], managers }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let waits = state.coordinator == Coordinator::Waiting;
        if waits && state.managers.iter().all(|(_, _, heard)| *heard) {
            actions.push(Action::Commit);
        }
        if waits {
            actions.push(Action::Abort);
        }
        for (manager, (does, said, _)) in state.managers.iter().enumerate() {
            if waits && *said {
                actions.push(Action::Hear(manager));
            }
            if *does == Manager::Working {
                actions.extend([Action::Prepare(manager), Action::GiveUp(manager)]);
            }
            if state.announced[0] {
                actions.push(Action::ObeyCommit(manager));
            }
            if state.announced[1] {
                actions.push(Action::ObeyAbort(manager));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Hear(manager) => next.managers[manager].2 = true,
            Action::Commit => {
                next.coordinator = Coordinator::Committed;
                next.announced[0] = true;
            }
            Action::Abort => {
                next.coordinator = Coordinator::Aborted;
                next.announced[1] = true;
            }
            Action::Prepare(manager) => {
                next.managers[manager].0 = Manager::Prepared;
                next.managers[manager].1 = true;
            }
            Action::GiveUp(manager) | Action::ObeyAbort(manager) => {
                next.managers[manager].0 = Manager::Aborted;
            }
            Action::ObeyCommit(manager) => next.managers[manager].0 = Manager::Committed,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::sometimes("all commit", |_, state: &State| {
                state.managers.iter().all(|it| it.0 == Manager::Committed)
            }),
            Property::sometimes("all abort", |_, state: &State| {
                state.managers.iter().all(|it| it.0 == Manager::Aborted)
            }),
            Property::always("nobody aborts what another commits", |_, state: &State| {
                let does = |what| state.managers.iter().any(|it| it.0 == what);
                !(does(Manager::Committed) && does(Manager::Aborted))
            }),
        ]
    }
}

impl Packed for State {
    fn pack(&self, bytes: &mut Vec<u8>) {
        let [commit, abort] = self.announced.map(u8::from);
        bytes.push(self.coordinator as u8 | commit << 2 | abort << 3);
        let byte = |(does, said, heard): &(Manager, bool, bool)| {
            *does as u8 | u8::from(*said) << 2 | u8::from(*heard) << 3
        };
        bytes.extend(self.managers.iter().map(byte));
    }

    fn unpack(bytes: &[u8]) -> Option<Self> {
        let (&first, rest) = bytes.split_first()?;
        let flags = |byte: u8| [byte & 4 != 0, byte & 8 != 0];
        let coordinator = match first & 3 {
            0 => Coordinator::Waiting,
            1 => Coordinator::Committed,
            2 => Coordinator::Aborted,
            _ => return None,
        };
        let manager = |&byte: &u8| {
            let [said, heard] = flags(byte);
            let does = [Manager::Working, Manager::Prepared, Manager::Committed, Manager::Aborted];
            (does[usize::from(byte & 3)], said, heard)
        };
        let managers = rest.iter().map(manager).collect();
        Some(Self { coordinator, announced: flags(first), managers })
    }
}
