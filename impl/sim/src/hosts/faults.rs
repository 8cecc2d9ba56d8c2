//! Fault injection. Faults overlap, and end when the clients have finished their operations.

use super::setup::{HEAL_AFTER, ZONES};
use super::world::{Event, World};
use crate::plan::MS;
use ringleader_core::host::GroupId;

impl World {
    /// Injects one fault and schedules the next, or ends all of them.
    pub(super) fn inject(&mut self) {
        if self.tasks.handle.with(|it| it.operations_left == 0) {
            self.calm_since = Some(self.now);
            self.after((0, 0), Event::HealNetwork);
            return self.after((HEAL_AFTER, HEAL_AFTER), Event::Poll);
        }
        let at = self.random.index(self.nodes.len());
        // Some outages are long enough for the control plane to replace the node's replicas.
        let duration = self.random.pick(&[100 * MS, 800 * MS, 800 * MS, 2 * HEAL_AFTER]);
        let name = match self.random.below(9) {
            0 => self.kill(&[at], duration, false),
            1 => self.kill(&[at], duration, true),
            2 => {
                let zone: Vec<_> = (at % ZONES..self.nodes.len()).step_by(ZONES).collect();
                self.kill(&zone, duration, true);
                "zone outages"
            }
            3 => {
                let all: Vec<_> = (0..self.nodes.len()).collect();
                self.kill(&all, 100 * MS, true);
                "cluster outages"
            }
            4 => {
                self.kill(self.leader_of(GroupId::CONTROL).as_slice(), duration, false);
                "control leaders killed"
            }
            5 => {
                self.nodes.iter_mut().for_each(|node| node.side = node.random.chance(400_000));
                self.after((duration, duration), Event::HealNetwork);
                "network partitions"
            }
            6 => {
                self.nodes[at].paused_until = self.now + duration;
                "pauses"
            }
            // One loss is what a group of three survives.
            7 if self.nodes.len() > 3 && self.may_lose_a_node() => {
                self.nodes[at].is_lost = true;
                self.nodes[at].crash();
                "nodes lost for good"
            }
            _ => {
                self.nodes[at].slow_until = self.now + duration;
                "slow disks"
            }
        };
        self.log(|world| format!("fault: {name}, node {}, {duration} us", world.nodes[at].id));
        self.count(name);
        self.after((500 * MS, 3000 * MS), Event::Fault);
    }

    /// Few faults at random times would hit a partition before its first flush.
    pub(super) fn on_first_leader(&mut self, group: GroupId) {
        let is_partition = !group.is_home() && group != GroupId::CONTROL;
        if is_partition && self.calm_since.is_none() && self.random.chance(250_000) {
            self.after((0, self.setup.flush_max / 4), Event::OutageAfterFork);
        }
    }

    pub(super) fn outage_after_fork(&mut self) {
        self.log(|_| "fault: outage after a fork".to_owned());
        self.count("outages after a fork");
        self.kill(&(0..self.nodes.len()).collect::<Vec<_>>(), 100 * MS, true);
    }

    fn may_lose_a_node(&self) -> bool {
        // The control group is born with every founder present.
        !self.nodes.iter().any(|node| node.is_lost) && self.leader_of(GroupId::CONTROL).is_some()
    }

    fn kill(&mut self, nodes: &[usize], duration: u64, loses_power: bool) -> &'static str {
        for &at in nodes {
            if loses_power {
                self.nodes[at].lose_power();
            } else {
                self.nodes[at].crash();
            }
            self.after((duration / 2, duration), Event::Start(at));
        }
        if loses_power { "power losses" } else { "crashes" }
    }
}
