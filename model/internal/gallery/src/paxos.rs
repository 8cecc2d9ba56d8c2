//! Single-decree Paxos with three acceptors and two values, after Lamport, "Paxos Made Simple" (2001).
//!
//! No message is ever removed, so any may arrive late or again. Leaders have no state of their own: what a leader
//! knows follows from the messages of its ballot.

use ringleader_engine::spec::Builder;
use ringleader_engine::{Model, Property, Spec, Tier};
use std::collections::BTreeSet;

const ACCEPTORS: u8 = 3;
const QUORUMS: [[u8; 2]; 3] = [[0, 1], [0, 2], [1, 2]];
const VALUES: [char; 2] = ['x', 'y'];

/// The protocol.
#[derive(Clone)]
pub struct Paxos {
    /// How many ballots there are.
    pub ballots: u8,
    /// Whether an acceptor that votes in a ballot also promises to ignore lower ones. The paper can be read without
    /// that rule, as Marc Brooker reports in "The Bug in Paxos Made Simple" (2021).
    pub vote_is_promise: bool,
}

/// A ballot and a value.
type Proposal = (u8, char);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Acceptor {
    promised: Option<u8>,
    vote: Option<Proposal>,
}

/// The messages of the phases 1a, 1b, 2a and 2b.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names are those of the paper")]
pub enum Message {
    Prepare { ballot: u8 },
    Promise { by: u8, ballot: u8, vote: Option<Proposal> },
    Accept { proposal: Proposal },
    Accepted { by: u8, proposal: Proposal },
}
use Message::{Accept, Accepted, Prepare, Promise};

/// The acceptors, and all messages that were sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    acceptors: [Acceptor; ACCEPTORS as usize],
    sent: BTreeSet<Message>,
}

impl State {
    /// Returns the values for which a quorum has voted in one ballot.
    fn chosen(&self) -> BTreeSet<char> {
        let has_quorum = |&proposal: &Proposal| {
            QUORUMS
                .iter()
                .any(|it| it.iter().all(|&by| self.sent.contains(&Accepted { by, proposal })))
        };
        self.proposals().filter(has_quorum).map(|it| it.1).collect()
    }

    fn proposals(&self) -> impl Iterator<Item = Proposal> {
        self.sent
            .iter()
            .filter_map(|it| if let Accept { proposal } = it { Some(*proposal) } else { None })
    }

    /// Returns the vote that an acceptor reported in its promise for a ballot. The iterator is
    /// empty if the acceptor has not made that promise.
    fn report(&self, acceptor: u8, wanted: u8) -> impl Iterator<Item = Option<Proposal>> {
        self.sent.iter().filter_map(move |it| match *it {
            Promise { by, ballot, vote } if (by, ballot) == (acceptor, wanted) => Some(vote),
            Prepare { .. } | Promise { .. } | Accept { .. } | Accepted { .. } => None,
        })
    }

    /// Returns whether a quorum has promised this ballot, and the latest vote that it reported, if
    /// any, was for this value.
    fn may_propose(&self, (ballot, value): Proposal) -> bool {
        QUORUMS.iter().any(|&[one, other]| {
            let mut reports = self.report(one, ballot).zip(self.report(other, ballot));
            reports.any(|(one, other)| one.max(other).is_none_or(|it| it.1 == value))
        })
    }
}

/// An action is named by the message that it sends.
impl Model for Paxos {
    type State = State;
    type Action = Message;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Message>) {
        for ballot in 0..self.ballots {
            actions.push(Prepare { ballot });
            let proposed = state.proposals().find(|it| it.0 == ballot);
            let open =
                VALUES.map(|value| (ballot, value)).into_iter().filter(|_| proposed.is_none());
            actions.extend(
                open.filter(|&it| state.may_propose(it)).map(|proposal| Accept { proposal }),
            );
            for (by, &Acceptor { promised, vote }) in (0..).zip(&state.acceptors) {
                if state.sent.contains(&Prepare { ballot }) && promised < Some(ballot) {
                    actions.push(Promise { by, ballot, vote });
                }
                let proposed = proposed.filter(|_| promised <= Some(ballot));
                actions.extend(proposed.map(|proposal| Accepted { by, proposal }));
            }
        }
    }

    fn next_state(&self, state: &State, message: Message) -> Option<State> {
        let mut next = state.clone();
        next.sent.insert(message);
        match message {
            Promise { by, ballot, .. } => next.acceptors[usize::from(by)].promised = Some(ballot),
            Accepted { by, proposal } => {
                let acceptor = &mut next.acceptors[usize::from(by)];
                acceptor.vote = Some(proposal);
                if self.vote_is_promise {
                    acceptor.promised = Some(proposal.0);
                }
            }
            Prepare { .. } | Accept { .. } => {}
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("AGREEMENT", |_, it: &State| it.chosen().len() <= 1),
            Property::sometimes("rival proposals", |_, it: &State| {
                VALUES.iter().all(|&value| it.proposals().any(|it| it.1 == value))
            }),
        ]
    }
}

/// The problem that Paxos solves: the set of chosen values begins empty, and gains one value once.
struct Consensus;

impl Model for Consensus {
    type State = BTreeSet<char>;
    type Action = char;

    fn init_states(&self) -> Vec<BTreeSet<char>> {
        vec![BTreeSet::new()]
    }

    fn actions(&self, _: &BTreeSet<char>, actions: &mut Vec<char>) {
        actions.extend(VALUES);
    }

    fn next_state(&self, chosen: &BTreeSet<char>, value: char) -> Option<BTreeSet<char>> {
        chosen.is_empty().then(|| [value].into())
    }
}

fn spec(name: &'static str, question: &'static str, paxos: Paxos) -> Builder<Paxos> {
    let bounds = format!("3 acceptors, 2 values, {} ballots", paxos.ballots);
    Spec::new(name, question, paxos).subject("Paxos").bounds(bounds).refines(
        "CONSENSUS",
        Consensus,
        |_, it| it.chosen(),
    )
}

/// Checks that Paxos implements consensus. TLC finds the same number of states in Lamport's
/// specification.
#[must_use]
pub fn safe() -> Spec {
    spec("paxos", "whether only one value is chosen", Paxos { ballots: 2, vote_is_promise: true })
        .states(3_921)
        .build()
}

/// Shows the bug that occurs if a vote does not imply a promise. An acceptor that has voted in a
/// ballot without having promised it can later vote in a lower ballot, and so forget its vote for
/// the chosen value.
#[must_use]
pub fn made_simple() -> Spec {
    spec(
        "paxos-made-simple",
        "the same if a vote is no promise",
        Paxos { ballots: 3, vote_is_promise: false },
    )
    .expect("CONSENSUS")
    .tier(Tier::Standard)
    .build()
}
