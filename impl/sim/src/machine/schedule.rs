//! The requests and faults of a run. They are drawn before the run begins, so that shrinking can
//! remove each one separately.

use super::Settings;
use crate::clock::{RATE_MAX, RATE_MIN};
use crate::random::Random;
use ringleader_core::ids::{ReplicaId, RequestId};

/// The maximum number of nodes. One side of a network partition is stored as a byte with one bit
/// per node.
const NODES_MAX: u8 = 8;

/// A request or fault that is scheduled for a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Planned {
    pub(super) at: u64,
    pub(super) node: ReplicaId,
    pub(super) act: Act,
}

/// The kind of a scheduled request or fault. `span` is the duration of a fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Request(RequestId),
    Cut { cut: Cut, span: u64 },
    Pause { span: u64 },
    Crash { span: u64 },
    ClockRate(u64),
}

/// The links of a node that a network partition cuts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    /// The node and the nodes whose bits are set in `with` can reach only each other.
    Apart { with: u8 },
    /// The node's messages do not reach the node `to`.
    OneWay { to: ReplicaId },
}

/// Draws the rate of a clock. It favors the extremes, because that is where lease bugs show.
pub(super) fn rate(random: &mut Random) -> u64 {
    let between = random.between(RATE_MIN, RATE_MAX);
    random.pick(&[RATE_MIN, between, RATE_MAX])
}

/// Draws the schedule for a seed, in chronological order.
pub(super) fn draw(seed: u64, settings: &Settings) -> Vec<Planned> {
    let Settings { nodes, outage, .. } = *settings;
    assert!((1..=NODES_MAX).contains(&nodes), "{nodes} nodes, and there may be 1 to {NODES_MAX}");
    let ids: Vec<_> = (0..nodes).map(ReplicaId).collect();
    let random = &mut Random::new(seed);
    let mut acts: Vec<_> =
        (0..settings.requests).map(|id| Act::Request(RequestId(id.into()))).collect();
    for _ in 0..settings.cuts {
        let cuts = [
            Cut::Apart { with: random.draw().to_le_bytes()[0] },
            Cut::OneWay { to: random.pick(&ids) },
        ];
        acts.push(Act::Cut { cut: random.pick(&cuts), span: outage.draw(random) });
    }
    acts.extend((0..settings.pauses).map(|_| Act::Pause { span: outage.draw(random) }));
    acts.extend((0..settings.crashes).map(|_| Act::Crash { span: outage.draw(random) }));
    acts.extend((0..nodes).map(|_| Act::ClockRate(rate(random))));
    let place =
        |act| Planned { at: random.between(0, settings.span), node: random.pick(&ids), act };
    let mut plan: Vec<_> = acts.into_iter().map(place).collect();
    plan.sort_by_key(|planned| planned.at);
    plan
}
