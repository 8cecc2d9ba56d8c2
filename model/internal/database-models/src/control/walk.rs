//! Random runs of the control plane, which mix all kinds of faults and requests, and also check what
//! the planner reports.

use super::world::World;
use super::{Action, Budget, Control, Rebalancing, Start};
use crate::seeded::{Run, Series, pick};
use ringleader_engine::Spec;
use ringleader_engine::search::random::Random;
use ringleader_protocols::control::{NodeState, Overview};
use ringleader_protocols::host::NodeId;
use stateright::{Expectation, Model};

/// The rounds within which the cluster must come to rest once the faults end.
const ROUNDS_MAX: usize = 120;

pub(super) fn spec() -> Spec {
    let series = Series {
        name: "control-random",
        subject: "control",
        question: "whether the planner recovers from many faults and requests, and reports the truth",
        bounds: "7 nodes and those that join, up to 3 groups and a fork, any faults",
        nodes: 1,
        runs: 600,
    };
    series.spec::<Walk>()
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Act(Action),
    /// A node joins, at a new address or at that of another node.
    Join(Option<NodeId>),
    /// A value that holds up the node's drain is written or deleted.
    Hold(NodeId),
    CancelDrain(NodeId),
}

#[derive(Clone)]
struct Walk {
    model: Control,
    world: World,
    overviews: [Overview; 2],
    steps: usize,
    /// The number of steps after which the faults end.
    length: usize,
    violated: Option<&'static str>,
}

impl Walk {
    fn any_step(&self, random: &mut Random) -> Option<Step> {
        let (world, node) = (&self.world, NodeId(random.below(4) as u64));
        match random.below(16) {
            0..=6 => (!world.is_idle).then_some(Step::Act(Action::Round)),
            7 if world.nodes_count() < 9 => {
                // A new machine takes the address of a dead one, and is refused that of a live one.
                let is_free = world.paused != Some(node) && random.below(2) == 0;
                Some(Step::Join(is_free.then_some(node)))
            }
            8 => (!world.is_in(node, NodeState::Removed)).then_some(Step::Hold(node)),
            9 => world.is_in(node, NodeState::Draining).then_some(Step::CancelDrain(node)),
            _ => {
                let mut actions = Vec::new();
                self.model.offer(world, &mut actions);
                pick(random, actions).map(Step::Act)
            }
        }
    }

    /// Returns the next step that ends a fault or lets the planner work, until it is at rest.
    fn last_steps(&self) -> Option<Step> {
        let world = &self.world;
        let actions = [
            world.paused.map(Action::Resume),
            world.is_stalled.then_some(Action::Unstall),
            (!world.is_idle).then_some(Action::Round),
        ];
        let action = actions.into_iter().flatten().next().map(Step::Act);
        world.holds().first().copied().map(Step::Hold).or(action)
    }

    fn first_violated(&mut self, step: Step) -> Option<&'static str> {
        let (model, world) = (&self.model, &self.world);
        let is_over = self.steps >= self.length && self.last_steps().is_none();
        let is_fresh = matches!(step, Step::Act(Action::Round));
        // The model's own properties of a cluster at rest allow for no hold.
        let mut properties = model.properties().into_iter().filter(|it| {
            it.expectation == Expectation::Always
                && it.name != "CONTROL-PROGRESS"
                && (is_over || !["CONTROL-9", "CONTROL-11", "CONTROL-12"].contains(&it.name))
        });
        if let Some(property) = properties.find(|it| !(it.condition)(model, world)) {
            return Some(property.name);
        }
        let is_stuck = self.steps > self.length + ROUNDS_MAX || is_over && !world.is_as_desired();
        let is_released = |it: &NodeId| world.is_in(*it, NodeState::Removed);
        let checks = [
            ("CONTROL-PROGRESS", !is_stuck),
            ("CONTROL-14", world.refresh(&mut self.overviews)),
            ("CONTROL-14", !is_over || is_stuck || world.is_shown_truly()),
            ("CONTROL-15", !world.holds().iter().any(is_released)),
            ("HEALTH-1", !is_fresh || world.spares_only_needless_nodes()),
            ("HEALTH-3", !is_over || is_stuck || world.looks_healthy()),
            ("HEALTH-4", !is_fresh || world.tolerates_the_reported_losses()),
        ];
        checks.into_iter().find(|it| !it.1).map(|it| it.0)
    }
}

impl Run for Walk {
    type Step = Step;
    const CLAIMS: &[&'static str] = &[
        "CONTROL-1",
        "CONTROL-3",
        "CONTROL-4",
        "CONTROL-5",
        "CONTROL-6",
        "CONTROL-7",
        "CONTROL-9",
        "CONTROL-10",
        "CONTROL-11",
        "CONTROL-12",
        "CONTROL-14",
        "CONTROL-15",
        "CONTROL-PROGRESS",
        "HEALTH-1",
        "HEALTH-3",
        "HEALTH-4",
    ];
    const SITUATIONS: &[&'static str] = &["a member is removed"];

    fn start(random: &mut Random) -> Self {
        let start = [Start::Partition, Start::Split, Start::Home][random.below(3)];
        // A group survives only one loss at a time, and none if it may have a single copy.
        let loss = random.below(6);
        let mut count = |most: u8| if random.below(2) == 0 { most } else { 0 };
        let budget = Budget {
            delays: count(2),
            elections: count(2),
            failovers: count(2),
            revivals: count(1),
            mutes: count(2),
            pauses: count(1),
            drains: count(1),
            stalls: count(1) * u8::from(start == Start::Split),
            drops: count(1) * u8::from(start == Start::Home),
            recreations: 0,
            // The model gives every replica one size, but a home group reports only its tables'.
            fills: u8::from(loss == 0 && start != Start::Home),
            // A member of a home group that has lost its disk comes back as another node.
            kills: u8::from(loss == 1 || loss == 2 && start == Start::Home),
            wipes: u8::from(loss == 2 && start != Start::Home),
            halts: u8::from(loss == 3),
            resizes: 2 * u8::from(loss == 4),
        };
        let zones: [&[_]; 2] = [&[""; 7], &["a", "a", "b", "b", "c", "c", "c"]];
        let loads: [&[_]; 3] = [&[0], &[0, 0, 0], &[90, 30]];
        let model = Control {
            zones: zones[random.below(2)],
            loads: loads[if start == Start::Partition { random.below(3) } else { 0 }],
            rebalancing: [Rebalancing::Off, Rebalancing::On][random.below(2)],
            has_control_group: start == Start::Home,
            slots: 16,
            ..super::model(start, &[0, 1, 2, 3], budget)
        };
        let (world, length) = (World::new(&model), 8 + random.below(30));
        Self { model, world, overviews: Default::default(), steps: 0, length, violated: None }
    }

    fn choose(&self, random: &mut Random) -> Option<Step> {
        if self.steps >= self.length {
            return self.last_steps();
        }
        (0..100).find_map(|_| self.any_step(random)).or(Some(Step::Act(Action::Round)))
    }

    fn take(&mut self, step: &Step) {
        let policy = self.model.policy();
        let is_answered_rightly = match *step {
            Step::Act(action) => {
                self.world.act(action, policy);
                true
            }
            Step::Join(replaces) => self.world.join(replaces, policy),
            Step::Hold(node) => self.world.set_hold(node, policy),
            Step::CancelDrain(node) => self.world.cancel_drain(node),
        };
        self.steps += 1;
        self.violated =
            if is_answered_rightly { self.first_violated(*step) } else { Some("CONTROL-15") };
    }

    fn violated(&self) -> Option<&'static str> {
        self.violated
    }

    fn has_reached(&self, _: &str) -> bool {
        self.world.has_removed_a_member()
    }

    fn describe(&self) -> String {
        let Control { start, zones, loads, rebalancing, .. } = self.model;
        format!("{start:?}, zones {zones:?}, loads {loads:?}, rebalancing {rebalancing:?}")
    }

    fn narrate(&self, step: &Step) -> ringleader_trace::Step {
        let mut after = self.clone();
        // A step that panics is told as far as it gets.
        drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| after.take(step))));
        let notes = Some(after.world.in_words()).filter(|it| *it != self.world.in_words());
        let what = if let Step::Act(it) = step { format!("{it:?}") } else { format!("{step:?}") };
        ringleader_trace::Step { node: 0, from: None, what, notes: notes.into_iter().collect() }
    }
}
