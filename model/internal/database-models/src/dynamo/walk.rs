//! Random runs of Dynamo mode, with more nodes, keys, requests and faults than a search can exhaust.
//!
//! Each run draws its own table and its own subset of the features, and some runs have them all. A
//! run with few features gets deeper into each of them (Groce et al., "Swarm Testing", ISSTA 2012).

use super::history::Calls;
use super::scenario::{CLIENTS, Call, Cue, Kind, Scenario, Setting, call, setting};
use super::world::{CLAIMS, Step, World};
use crate::seeded::{Run, Series, pick};
use ringleader_engine::Spec;
use ringleader_engine::search::random::Random;
use ringleader_protocols::dynamo::{Conflicts, Quorums, Timer};
use std::sync::Arc;

const NODES_MAX: u8 = 6;
const STEPS_MAX: usize = 600;

pub(super) fn spec() -> Spec {
    let series = Series {
        name: "dynamo-random",
        subject: "dynamo",
        question: "whether long runs with all features keep every guarantee, and recover",
        bounds: "up to 6 nodes, N up to 4, 4 keys in 2 tables, 16 requests, any faults and ring changes",
        nodes: NODES_MAX,
        runs: 4_000,
    };
    series.spec::<Walk>()
}

fn below(random: &mut Random, bound: u8) -> u8 {
    u8::try_from(random.below(bound.into())).unwrap_or_default()
}

fn one_in(random: &mut Random, count: usize) -> bool {
    random.below(count) == 0
}

fn any_setting(random: &mut Random) -> Setting {
    use Conflicts::{LastWriteWins, LastWriteWinsPerAttribute, Siblings, Strong};
    let kinds =
        [Siblings, Siblings, Siblings, Strong, Strong, LastWriteWins, LastWriteWinsPerAttribute];
    let (conflicts, n) = (kinds[random.below(7)], [1, 2, 2, 2, 3, 3, 3, 4][random.below(8)]);
    let w = 1 + below(random, n).max(below(random, n.min(2)));
    let overlaps = conflicts == Strong || one_in(random, 2);
    let r = if overlaps { n + 1 - w } else { 1 + below(random, n) };
    let mut setting = setting((n, r, w), conflicts, conflicts != Strong && one_in(random, 3));
    setting.0.hints = !one_in(random, 6);
    setting
}

/// Returns quorums that differ from the usual ones. They are invalid, or do not weaken a write.
fn odd_quorums(random: &mut Random, (table, usual): &Setting, kind: Kind) -> Quorums {
    let (mut quorums, is_strong) = (*usual, table.conflicts == Conflicts::Strong);
    match random.below(6) {
        0 => quorums.r = [0, table.n + 1][random.below(2)],
        1 => quorums.w = [0, table.n + 1][random.below(2)],
        2 if is_strong || kind == Kind::Get => quorums.sloppy = true,
        3 if is_strong || kind == Kind::Get => quorums.r = 1,
        4 if is_strong || kind == Kind::Get => quorums.w = 1,
        _ => (quorums.r, quorums.w) = (table.n, table.n),
    }
    quorums
}

fn any_calls(random: &mut Random, nodes: u8, setting: &Setting, has_keys: bool) -> Vec<Call> {
    let clients = if has_keys { CLIENTS } else { 2 + random.below(2) };
    // Often use few coordinators, because requests interfere most when they share one.
    let (first, coordinators) = (below(random, nodes), [1, 2, nodes, nodes][random.below(4)]);
    let (deletes, is_odd) = (random.below(3), one_in(random, 3));
    let any = |_| {
        let kind = match random.below(5 + deletes) {
            0..=2 => Kind::Put,
            3 | 4 => Kind::Get,
            _ => Kind::Delete,
        };
        let via = (first + below(random, coordinators)) % nodes;
        let quorums = (is_odd && one_in(random, 3)).then(|| odd_quorums(random, setting, kind));
        Call { with_context: !one_in(random, 4), quorums, ..call(random.below(clients), kind, via) }
    };
    (0..Calls::BITS).map(any).collect()
}

/// Returns the cues of the features that are on, interleaved at random.
fn any_script(
    random: &mut Random,
    (nodes, write_quorum): (u8, u8),
    mut is_on: impl FnMut(&mut Random) -> bool,
) -> Vec<Cue> {
    let [a, b, c, d, victim] = [(); 5].map(|()| below(random, nodes));
    let mut parts = vec![
        vec![Cue::Down(a), Cue::Up(a)],
        vec![Cue::Down(b), Cue::Down(c)],
        vec![Cue::Suspect(a, b), Cue::Suspect(c, d)],
        vec![Cue::Join(nodes - 1)],
        vec![Cue::Drain(c)],
        vec![Cue::Down(d), Cue::Absent(d), Cue::Up(d)],
        vec![Cue::Absent(b), Cue::Down(b)],
        vec![Cue::CreateTable, Cue::DropTable][..=random.below(2)].to_vec(),
        vec![Cue::Wait; 3],
    ];
    if write_quorum > 1 {
        parts.extend([vec![Cue::Wipe(victim)], vec![Cue::GiveUp(victim), Cue::Up(victim)]]);
    }
    parts.retain(|_| is_on(random));
    let mut script = Vec::new();
    while !parts.is_empty() {
        let part = random.below(parts.len());
        script.push(parts[part].remove(0));
        parts.retain(|it| !it.is_empty());
    }
    script
}

#[derive(Clone)]
struct Walk {
    scenario: Arc<Scenario>,
    world: World,
    /// The background timers that may fire.
    timers: Vec<Timer>,
    /// One in this many packets is delayed, and one in `sync_odds` steps syncs a disk.
    delay_odds: usize,
    sync_odds: usize,
    /// One in this many steps begins something new while packets are in transit.
    haste_odds: usize,
    steps: usize,
}

impl Walk {
    fn network_step(&self, random: &mut Random) -> Option<Step> {
        let (world, scenario) = (&self.world, &self.scenario);
        let at = if one_in(random, 2) { 0 } else { random.below(world.network.len().max(1)) };
        let packet = Arc::clone(world.network.get(at)?);
        if one_in(random, self.delay_odds) {
            return Some(Step::Delay(packet));
        }
        Some(Step::Deliver { packet, again: scenario.duplicates > 0 && one_in(random, 8) })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other timers have no parameter")]
    fn new_step(&self, random: &mut Random) -> Option<Step> {
        let (world, scenario) = (&self.world, &*self.scenario);
        let node = below(random, scenario.nodes);
        let is_changing = world.control.layout.next.is_some();
        match random.below(24) {
            0..=4 => {
                let due = world.due_calls(scenario);
                let number = *due.get(random.below(3) / 2).or(due.first())?;
                Some(Step::Call { via: scenario.calls[number].via, number })
            }
            5 | 6 => {
                let busy = world.ids().filter(|it| world.node(*it).peer.open_requests() > 0);
                pick(random, busy).map(|node| Step::Fire { node, timer: Timer::Retry })
            }
            7 | 8 => {
                let packet = Arc::clone(pick(random, world.late())?);
                Some(Step::Deliver { packet, again: false })
            }
            9 | 10 => {
                // Spread the cues over the calls.
                let calls = world.history.begun.count_ones() as usize + 2;
                let is_due = world.cues * scenario.calls.len() < calls * scenario.script.len();
                world.due_cue(scenario).filter(|_| is_due).map(Step::Cue)
            }
            11..=13 => {
                pick(random, world.ids().filter(|it| world.is_behind(*it))).map(Step::Announce)
            }
            14..=16 => world.planned(scenario).map(|_| Step::Advance),
            17 if is_changing => Some([Step::Spread, Step::Transfer][random.below(2)].clone()),
            18 | 19 if is_changing => Some(Step::Fire { node, timer: Timer::Transfer }),
            17 | 18 if scenario.script.contains(&Cue::Wait) => Some(Step::Collect),
            20 => world.owed(node).map(|timer| Step::Fire { node, timer }),
            _ => {
                let timer = match pick(random, self.timers.iter().copied())? {
                    Timer::Repair(_) => Timer::Repair(random.below(12) as u64),
                    Timer::Gossip(_) => Timer::Gossip(random.below(12) as u64),
                    timer => timer,
                };
                Some(Step::Fire { node, timer })
            }
        }
    }

    fn any_step(&self, random: &mut Random) -> Option<Step> {
        let (world, scenario) = (&self.world, &self.scenario);
        let unsynced = pick(random, world.ids().filter(|it| world.node(*it).synced.is_some()));
        if world.crashes < scenario.crashes && one_in(random, 30) {
            return Some(Step::Crash(unsynced.unwrap_or(below(random, scenario.nodes))));
        }
        if unsynced.is_some() && one_in(random, self.sync_odds) {
            return unsynced.map(Step::Sync);
        }
        let step = if world.network.is_empty() || one_in(random, self.haste_odds) {
            self.new_step(random)
        } else {
            self.network_step(random)
        }?;
        let is_slow = world.pending_reads < scenario.pending_reads && one_in(random, 6);
        Some(if is_slow { Step::Pending(below(random, 3), Box::new(step)) } else { step })
    }
}

const COLLECTED: &str = "a tombstone is collected";
const MOVED: &str = "a write follows a change of the ring";
const REFILLED: &str = "a node loses its data and is refilled";

impl Run for Walk {
    type Step = Step;
    const CLAIMS: &[&'static str] = &CLAIMS;
    const SITUATIONS: &[&'static str] = &[COLLECTED, MOVED, REFILLED];

    fn start(random: &mut Random) -> Self {
        let setting = any_setting(random);
        let nodes = (setting.0.n + 1 + below(random, 2)).min(NODES_MAX);
        let odds = [1, 2, 3, 3, 4, 4, 6, 6][random.below(8)];
        let is_on = |random: &mut Random| one_in(random, odds);
        let script = any_script(random, (nodes, setting.0.w), is_on);
        let has_keys = is_on(random) || script.contains(&Cue::CreateTable);
        let calls = any_calls(random, nodes, &setting, has_keys);
        let mut count = |most: u8| if is_on(random) { most } else { 0 };
        let scenario = Scenario {
            script,
            // The walk orders the packets itself, and needs only the restricted network's queue.
            deviations: Some(0),
            crashes: count(8),
            duplicates: count(u8::MAX),
            pending_reads: count(u8::MAX),
            is_tight: count(1) > 0 && one_in(random, 2),
            recovers: true,
            ..Scenario::new(nodes, setting, &calls)
        };
        let mut timers = vec![Timer::Repair(0), Timer::Gossip(0), Timer::Collect, Timer::Refill];
        timers.retain(|_| is_on(random));
        timers.extend([Timer::Handoff; 2].into_iter().skip(random.below(3)));
        Self {
            world: World::new(&scenario, 0),
            scenario: Arc::new(scenario),
            timers,
            delay_odds: [3, 5, 10, 30][random.below(4)],
            sync_odds: [2, 3, 8][random.below(3)],
            haste_odds: [2, 4, 12][random.below(3)],
            steps: 0,
        }
    }

    fn choose(&self, random: &mut Random) -> Option<Step> {
        if self.world.has_recovered {
            return None;
        }
        let is_done = self.world.history.begun == Calls::MAX && one_in(random, 16);
        let tries = if is_done || self.steps >= STEPS_MAX { 0 } else { 100 };
        Some((0..tries).find_map(|_| self.any_step(random)).unwrap_or(Step::Recover))
    }

    fn take(&mut self, step: &Step) {
        self.steps += 1;
        self.world.take(&self.scenario, step);
    }

    fn violated(&self) -> Option<&'static str> {
        self.world.violated.first().copied()
    }

    fn has_reached(&self, situation: &str) -> bool {
        let control = &self.world.control;
        match situation {
            COLLECTED => self.world.has_collected(),
            MOVED => control.layout.epoch > 3 && self.world.history.succeeded == Calls::MAX,
            _ => control.victim.is_some(),
        }
    }

    fn describe(&self) -> String {
        let hints = if self.scenario.settings[0].0.hints { "" } else { ", no hints" };
        format!("{}{hints}", Scenario { deviations: None, ..(*self.scenario).clone() }.describe())
    }

    fn narrate(&self, step: &Step) -> ringleader_trace::Step {
        self.scenario.narrate(&self.world, step)
    }
}
