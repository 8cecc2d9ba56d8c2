//! The requests and faults of a run, drawn before it begins, so that each can be taken out alone.

use super::Settings;
use crate::clock::{RATE_MAX, RATE_MIN};
use crate::random::Random;
use ringleader_core::ids::{ReplicaId, RequestId};

/// One side of a network partition is a byte of node bits.
const NODES_MAX: u8 = 8;

/// Something that is done to a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Planned {
    pub(super) at: u64,
    pub(super) node: ReplicaId,
    pub(super) act: Act,
}

/// What is done, and for how long.
#[derive(Clone, Copy, Debug)]
pub(super) enum Act {
    Request(RequestId),
    Cut { cut: Cut, span: u64 },
    Pause { span: u64 },
    Crash { span: u64 },
    ClockRate(u64),
}

/// Which links of a node are cut.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cut {
    /// It and the nodes whose bits are set reach only each other.
    Apart { with: u8 },
    /// One node does not hear it.
    OneWay { to: ReplicaId },
}

/// The rate of a clock. Leases break at the extremes.
pub(super) fn rate(random: &mut Random) -> u64 {
    let between = random.between(RATE_MIN, RATE_MAX);
    random.pick(&[RATE_MIN, between, RATE_MAX])
}

/// The schedule of a seed, by time.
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
