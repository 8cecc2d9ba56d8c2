//! Chooses the moves of one run of a swarm.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "an event that is not named has no rate of its own"
)]

use super::Swarm;
use super::run::{Local, Move, Run};
use crate::world::clock::Clocks;
use crate::world::node::NodeEvent;
use crate::world::protocol::Protocol;
use ringleader_core::ids::ReplicaId;
use ringleader_engine::search::random::Random;
use rustc_hash::FxBuildHasher;
use std::hash::BuildHasher;
use std::mem::discriminant;

/// A run ends after this many draws in a row that give no move.
const DRAWS_MAX: usize = 1_000;

#[derive(Clone, Copy)]
enum Draw {
    Deliver,
    /// Delivers a message again, which may be long after it was sent.
    Repeat,
    Lose,
    At(Local),
    Time,
    /// Cuts some links and stalls some disks, or ends that.
    Weather,
}

/// The rates of one run, and its present faults.
pub(super) struct Schedule<'s, P: Protocol> {
    swarm: &'s Swarm<P>,
    /// The rate at which each message arrives, and each pending write becomes durable.
    pace: (usize, usize),
    /// The rates of the other draws.
    rates: [(Draw, usize); 9],
    /// The percentage of deliveries that take any message, and not the oldest.
    disorder: usize,
    /// Decides which kinds of messages, timers, requests and chores are rare in this run.
    seed: u64,
    /// The senders and the receivers whose messages to each other wait, as bit masks.
    cuts: [(usize, usize); 2],
    /// The nodes whose writes wait, as a bit mask.
    stalled: usize,
    /// The leader that is cut off, and the number of moves until that ends.
    ambushed: Option<(ReplicaId, usize)>,
    /// The number of messages that had been sent when that leader was cut off. These may still arrive.
    sent_before: usize,
    /// The node that has made the last move, if this run would cut off a leader for that.
    last: Option<ReplicaId>,
}

fn one_of<T: Copy, const N: usize>(random: &mut Random, values: [T; N]) -> T {
    values[random.below(N)]
}

/// Returns a number for the kind of a message, timer, request or chore.
fn kind_of<P: Protocol>(event: &NodeEvent<P>) -> u64 {
    match event {
        NodeEvent::Deliver { message, .. } => FxBuildHasher.hash_one((0, discriminant(message))),
        NodeEvent::Fire(timer) => FxBuildHasher.hash_one((1, timer)),
        NodeEvent::Request { request, .. } => FxBuildHasher.hash_one((2, discriminant(request))),
        NodeEvent::Chore(chore) => FxBuildHasher.hash_one((3, chore)),
        _ => 0,
    }
}

impl<'s, P: Protocol> Schedule<'s, P> {
    pub(super) fn draw(swarm: &'s Swarm<P>, random: &mut Random) -> Self {
        let rates = [
            (Draw::Repeat, one_of(random, [0, 10, 40])),
            (Draw::Lose, one_of(random, [0, 5, 20])),
            (Draw::At(Local::Timer), one_of(random, [50, 100])),
            (Draw::At(Local::Request), one_of(random, [50, 100, 200])),
            (Draw::At(Local::Chore), one_of(random, [50, 200])),
            (Draw::At(Local::Crash), one_of(random, [0, 1, 4])),
            (Draw::At(Local::Pause), one_of(random, [0, 50])),
            (Draw::Time, one_of(random, [20, 60])),
            (Draw::Weather, one_of(random, [0, 2, 5, 10])),
        ];
        Self {
            swarm,
            pace: (one_of(random, [10, 30, 100]), one_of(random, [20, 100, 300])),
            rates,
            disorder: one_of(random, [10, 50, 100]),
            seed: random.below(usize::MAX) as u64,
            cuts: [(0, 0); 2],
            stalled: 0,
            ambushed: None,
            sent_before: 0,
            last: None,
        }
    }

    /// Returns the next move, which gets this number, or `None` if nothing more seems possible.
    pub(super) fn next(
        &mut self,
        run: &mut Run<'_, P>,
        number: usize,
        random: &mut Random,
    ) -> Option<Move<P>> {
        self.lie_in_wait(run, random);
        let is_led = run.nodes.iter().any(|it| (self.swarm.leads)(it) && !self.is_ambushed(it.id));
        let next = (0..DRAWS_MAX).find_map(|_| {
            let next = self.propose(run, number, random)?;
            let (id, event) = &next.events[0];
            let mut chance =
                (self.swarm.chance)(run.protocol, &run.nodes[usize::from(id.0)], event)
                    * self.chance_of_kind(event);
            match event {
                NodeEvent::Pass(_) if is_led => chance /= 3,
                // Its timers would only fill the network, or end its role or its pause before anybody has replaced it.
                NodeEvent::Fire(_) if self.is_ambushed(*id) => chance /= 10,
                NodeEvent::Fire(_) if !is_led => chance *= 3,
                _ => {}
            }
            (random.below(100 * 100) < chance).then_some(next)
        })?;
        let (id, event) = &next.events[0];
        let chances = match event {
            NodeEvent::Request { .. } => [0, 0, 10, 50, 100],
            NodeEvent::Deliver { .. } | NodeEvent::Fire(_) => [0, 0, 0, 3, 30],
            _ => [0; 5],
        };
        let chance = one_of(&mut Random::nth(!self.seed, kind_of(event)), chances);
        self.last = (random.below(100) < chance).then_some(*id);
        Some(next)
    }

    fn is_ambushed(&self, id: ReplicaId) -> bool {
        self.ambushed.is_some_and(|it| it.0 == id)
    }

    /// Cuts off a leader that has just acted, or ends such a cut. Its successor may be next.
    fn lie_in_wait(&mut self, run: &Run<'_, P>, random: &mut Random) {
        let leader = self.last.filter(|&id| {
            (self.swarm.leads)(&run.nodes[usize::from(id.0)]) && !self.is_ambushed(id)
        });
        if let Some(id) = leader {
            // Sometimes one peer stays on the leader's side.
            let side =
                1 << id.0 | usize::from(random.below(4) == 0) << random.below(run.nodes.len());
            self.cuts = [(side, !side), (!side, side)];
            self.sent_before = run.sent.len();
            self.ambushed = Some((id, one_of(random, [30, 60, 120, 240])));
        } else if let Some((id, left)) = self.ambushed {
            self.ambushed = left.checked_sub(1).map(|left| (id, left));
            if left == 0 {
                self.cuts = [(0, 0); 2];
            }
        }
    }

    /// Returns the percentage by which this run thins out events of one kind.
    fn chance_of_kind(&self, event: &NodeEvent<P>) -> usize {
        let chances = match event {
            NodeEvent::Deliver { .. } => [100, 100, 100, 100, 100, 5],
            NodeEvent::Fire(_) => [100, 100, 100, 50, 30, 10],
            NodeEvent::Request { .. } => [100, 100, 100, 30, 10, 0],
            NodeEvent::Chore(_) => [100, 100, 100, 100, 20, 1],
            _ => return 100,
        };
        one_of(&mut Random::nth(self.seed, kind_of(event)), chances)
    }

    fn propose(
        &mut self,
        run: &mut Run<'_, P>,
        number: usize,
        random: &mut Random,
    ) -> Option<Move<P>> {
        let is_open = |at: &usize| {
            let (from, to) = (1 << run.sent[*at].from.0, 1 << run.sent[*at].to.0);
            self.cuts.iter().all(|cut| cut.0 & from == 0 || cut.1 & to == 0)
        };
        let arriving = || run.in_flight.iter().copied().filter(is_open);
        let writing = || {
            run.nodes.iter().filter(|it| !it.pending.is_empty() && self.stalled & 1 << it.id.0 == 0)
        };
        let (messages, writers) = (arriving().count(), writing().count());
        let busy = [
            (Draw::Deliver, self.pace.0 * messages),
            (Draw::At(Local::Persist), self.pace.1 * writers),
        ];
        let rates = || busy.iter().chain(&self.rates);
        let mut point = random.below(rates().map(|it| it.1).sum());
        let (draw, _) =
            rates().find(|it| point.checked_sub(it.1).map(|rest| point = rest).is_none())?;
        match *draw {
            Draw::Deliver => {
                let nth =
                    if random.below(100) < self.disorder { random.below(messages) } else { 0 };
                Some(run.sent[arriving().nth(nth)?].delivery(number))
            }
            Draw::Repeat if self.ambushed.is_some() && random.below(2) == 0 => {
                let mut earlier =
                    run.sent[..self.sent_before].iter().rev().filter(|it| self.is_ambushed(it.to));
                Some(earlier.nth(random.below(8))?.delivery(number))
            }
            Draw::Repeat => {
                let back = one_of(random, [8, 40, usize::MAX]).min(run.sent.len());
                let at = run.sent.len().checked_sub(1 + random.below(back.max(1)))?;
                is_open(&at).then(|| run.sent[at].delivery(number))
            }
            Draw::At(kind) => {
                let node = match kind {
                    Local::Persist => writing().nth(random.below(writers))?,
                    _ => &run.nodes[random.below(run.nodes.len())],
                };
                let mut possible = run.possible(node, kind);
                let event = (!possible.is_empty())
                    .then(|| possible.swap_remove(random.below(possible.len())))?;
                Some(Move { number, events: vec![(node.id, event)], sent_by: 0 })
            }
            Draw::Time if run.protocol.clocks() == Clocks::Off => None,
            Draw::Time => Some(run.passing(number, |_| random.below(4) > 0)),
            Draw::Lose => {
                let lost = arriving().nth(random.below(messages.max(1)))?;
                run.in_flight.retain(|&it| it != lost);
                None
            }
            Draw::Weather if self.ambushed.is_some() => None,
            Draw::Weather => {
                self.change_weather(run.nodes.len(), random);
                None
            }
        }
    }

    fn change_weather(&mut self, nodes: usize, random: &mut Random) {
        let (one, some) = (1 << random.below(nodes), random.below(1 << nodes));
        (self.cuts, self.stalled) = match random.below(8) {
            0 | 1 => ([(0, 0); 2], 0),
            2..=4 => ([(one, !one), (!one, one)], 0),
            5 => ([(some, !some), (!some, some)], 0),
            6 => ([(some, !some), (0, 0)], 0),
            _ => ([(0, 0); 2], one),
        };
    }
}
