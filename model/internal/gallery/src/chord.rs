//! The ring maintenance of Chord, after Stoica and others, "Chord: A Scalable Peer-to-peer Lookup Service for Internet
//! Applications" (2001), with successor lists of length two.
//!
//! Pamela Zave showed in "Using Lightweight Modeling to Understand Chord" (2012) that the protocol is correct while
//! nodes only join, but that failures can break the ring beyond repair. As in her model, a node reads another's state
//! in one step, failures are detected perfectly, and no failure leaves a member without a live successor.

use ringleader_engine::spec::Builder;
use ringleader_engine::{Fairness, Model, Property, Spec};

/// The protocol. A node's number is its place on the circle of identifiers.
#[derive(Clone)]
pub struct Chord {
    /// How many identifiers there are.
    pub nodes: u8,
    /// How many failures there may be.
    pub failures: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Member {
    first: u8,
    second: Option<u8>,
    predecessor: Option<u8>,
}

/// The members by identifier. A node that has failed may join again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    members: Vec<Option<Member>>,
    failures: u8,
}

/// A step of the node with this identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The first node joins between the second node and that node's successor. Its identifier must
    /// lie between theirs.
    Join(u8, u8),
    /// Adopts its successor's predecessor if that is closer, and notifies its successor.
    Stabilize(u8),
    /// Copies its successor's successor into the second place of its list.
    Reconcile(u8),
    /// Forgets a predecessor or a first successor that has failed.
    Forget(u8),
    /// Stops without notice.
    Fail(u8),
}

/// Returns whether `node` lies strictly between `from` and `to`, clockwise. If `from` equals `to`,
/// the interval is the rest of the circle.
fn between(from: u8, node: u8, to: u8) -> bool {
    if from < to { from < node && node < to } else { from < node || node < to }
}

impl State {
    fn get(&self, node: u8) -> Option<Member> {
        self.members[usize::from(node)]
    }

    fn edit(&mut self, node: u8) -> Option<&mut Member> {
        self.members[usize::from(node)].as_mut()
    }

    fn live(&self) -> impl Iterator<Item = u8> + Clone {
        (0..).zip(&self.members).filter(|it| it.1.is_some()).map(|it| it.0)
    }

    /// Returns the first live node in a member's successor list.
    fn successor(&self, node: u8) -> Option<u8> {
        let Member { first, second, .. } = self.get(node)?;
        [first].into_iter().chain(second).find(|&it| self.get(it).is_some())
    }

    fn reaches(&self, from: u8, to: u8) -> bool {
        let path = std::iter::successors(self.successor(from), |&it| self.successor(it));
        path.take(self.members.len()).any(|it| it == to)
    }

    fn has_one_ring(&self) -> bool {
        let ring = self.live().filter(|&it| self.reaches(it, it));
        ring.clone().next().is_some_and(|first| ring.into_iter().all(|it| self.reaches(first, it)))
    }

    /// Returns whether each member points to the next member on the circle, and that member points
    /// back to it.
    fn is_ideal(&self) -> bool {
        self.live().zip(self.live().cycle().skip(1)).all(|(node, next)| {
            self.get(node).is_some_and(|it| it.first == next)
                && self.get(next).is_some_and(|it| it.predecessor == Some(node))
        })
    }
}

impl Model for Chord {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut members = vec![None; self.nodes.into()];
        members[0] = Some(Member { first: 0, second: None, predecessor: None });
        vec![State { members, failures: 0 }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for node in 0..self.nodes {
            if state.get(node).is_none() {
                actions.extend(state.live().map(|known| Action::Join(node, known)));
                continue;
            }
            actions.extend([
                Action::Stabilize(node),
                Action::Reconcile(node),
                Action::Forget(node),
            ]);
            actions.extend((state.failures < self.failures).then_some(Action::Fail(node)));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut next, is_live) = (state.clone(), |node: &u8| state.get(*node).is_some());
        match action {
            Action::Join(node, known) => {
                let first = Some(state.get(known)?.first)
                    .filter(|it| is_live(it) && between(known, node, *it))?;
                next.members[usize::from(node)] =
                    Some(Member { first, second: None, predecessor: None });
            }
            Action::Stabilize(node) => {
                let old = state.get(node)?.first;
                let closer =
                    state.get(old)?.predecessor.filter(|it| is_live(it) && between(node, *it, old));
                let first = closer.unwrap_or(old);
                next.edit(node)?.first = first;
                let notified = &mut next.edit(first)?.predecessor;
                if notified.is_none_or(|it| between(it, node, first)) {
                    *notified = Some(node);
                }
            }
            Action::Reconcile(node) => {
                next.edit(node)?.second = Some(state.get(state.get(node)?.first)?.first);
            }
            Action::Forget(node) => {
                let member = next.edit(node)?;
                member.predecessor = member.predecessor.filter(is_live);
                if !is_live(&member.first) {
                    member.first = member.second.take()?;
                }
            }
            Action::Fail(node) => {
                (next.members[usize::from(node)], next.failures) = (None, state.failures + 1);
                let is_survivable = next.live().next().is_some()
                    && next.live().all(|it| next.successor(it).is_some());
                return is_survivable.then_some(next);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("ONE-RING", |_, it: &State| it.has_one_ring())]
    }
}

fn spec(name: &'static str, question: &'static str, nodes: u8, failures: u8) -> Builder<Chord> {
    let bounds = format!("{nodes} identifiers, failures: {failures}");
    Spec::new(name, question, Chord { nodes, failures }).subject("Chord").bounds(bounds)
}

/// Checks that if nodes only join, there is always one ring, and maintenance eventually makes it
/// ideal and keeps it so.
#[must_use]
pub fn converges() -> Spec {
    spec("chord-joins", "whether the ring becomes ideal while nodes only join", 4, 0)
        .eventually_always("IDEAL", |_, it| it.is_ideal())
        .fairness(|action| match action {
            Action::Stabilize(_) | Action::Reconcile(_) | Action::Forget(_) => {
                Fairness::weak(action)
            }
            Action::Join(..) | Action::Fail(_) => Fairness::NONE,
        })
        .states(3_583)
        .build()
}

/// Shows that after failures, outdated second successors can split the ring in two.
#[must_use]
pub fn splits() -> Spec {
    spec("chord", "whether there is always one ring although nodes fail", 4, 2)
        .expect("ONE-RING")
        .build()
}
