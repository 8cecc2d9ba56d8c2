//! Injects the faults of a plan and ends them.

use super::events::Scheduled;
use super::node::{Damage, Presence};
use super::plan::{Fault, MS, Target};
use super::world::{OPERATOR, Phase, World};
use crate::fault::FaultKind;
use crate::violation::Violation;
use ringleader_core::group::Group;
use ringleader_core::ids::ReplicaId;
use ringleader_replica::Event;

impl World {
    /// Injects a planned fault, unless the fault phase is over.
    pub(crate) fn begin_fault(&mut self, number: u32) -> Result<(), Violation> {
        if self.phase != Phase::Faults {
            return Ok(());
        }
        let fault = self.plan.faults[number as usize].fault;
        match fault {
            Fault::Cut { nodes, span } => {
                self.network.cut(nodes, true);
                self.ends_after(number, span);
                let side =
                    (0..self.plan.nodes + self.plan.spares).filter(|node| nodes >> node & 1 == 1);
                let side: Vec<u8> = side.collect();
                self.record_step(usize::from(side[0]), || format!("partitioned: {side:?}"));
            }
            Fault::OneWayCut { from, to, span } => {
                self.network.cut_one_way(from, to, true);
                self.ends_after(number, span);
                self.record_step(usize::from(from), || format!("cannot reach node {to}"));
            }
            Fault::Kill { node, span } => {
                if let Some(at) = self.running(node) {
                    self.counts[FaultKind::Kill] += 1;
                    self.record_step(at, || "is killed".to_owned());
                    self.bring_down(at, span);
                }
            }
            Fault::PowerLoss { node, span } => {
                if let Some(at) = self.running(node) {
                    self.counts[FaultKind::PowerLoss] += 1;
                    self.cut_power(at, span);
                }
            }
            Fault::AllDown { span } => self.all_down(span),
            Fault::Pause { node, span } => {
                if let Some(at) = self.running(node) {
                    self.nodes[at].paused_until = self.now + span;
                    self.ends_after(number, span);
                    self.record_step(at, || "is paused".to_owned());
                }
            }
            Fault::ClockRate { node, rate } => {
                let at = usize::from(node);
                self.counts[FaultKind::ClockRate] += 1;
                self.nodes[at].set_rate(self.now, rate);
                self.arrange_wake(at);
                self.record_step(at, || format!("clock at {} %", rate / 10_000));
            }
            Fault::SlowDisk { node, extra, span } => {
                if let Some(at) = self.running(node) {
                    self.nodes[at].slow = (extra, self.now + span);
                    self.record_step(at, || format!("disk slower by {} ms", extra / MS));
                }
            }
            Fault::LogError { node, operation } => {
                if let Some(at) = self.running(node) {
                    self.nodes[at].fail_log(operation);
                    self.record_step(at, || "log's disk is about to fail".to_owned());
                }
            }
            Fault::DiskFull { node, span } => {
                if let Some(at) = self.running(node) {
                    self.nodes[at].fill(true);
                    self.ends_after(number, span);
                    self.record_step(at, || "disk full".to_owned());
                }
            }
            Fault::LogDamage { node } => {
                let at = usize::from(node);
                if self.nodes[at].process.is_some() && self.may_lose(at) {
                    self.nodes[at].damage = Damage::Log;
                    self.cut_power(at, 100 * MS);
                }
            }
            Fault::TreeDamage { node } => self.damage_tree(node),
            Fault::TreeError { node, operation } => return self.tree_error(node, operation),
            Fault::CrashInCheckpoint { node, operation } => {
                self.crash_in_checkpoint(node, operation);
            }
            Fault::Checkpoint { node } => {
                if let Some(at) = self.running(node)
                    && let Err(error) = self.checkpoint(at)
                {
                    return self.storage_failed(at, &error);
                }
            }
            Fault::CrashInTree { node, operation } => {
                if let Some(at) = self.running(node) {
                    self.nodes[at].tree_stops = true;
                    self.nodes[at].tree_disk.crash_after(operation);
                }
            }
            Fault::DiskLoss { node } => self.lose_disks(node),
            Fault::Swap => self.operator.swaps += 1,
            Fault::Transfer => return self.transfer(),
        }
        Ok(())
    }

    fn all_down(&mut self, span: u64) {
        self.counts[FaultKind::AllDown] += 1;
        for at in 0..self.nodes.len() {
            let later = self.random.below(300 * MS);
            if self.nodes[at].process.is_some() {
                self.cut_power(at, span + later);
            }
        }
    }

    fn damage_tree(&mut self, node: Target) {
        let Some(at) = self.running(node) else { return };
        self.cut_power(at, 100 * MS);
        if self.nodes[at].can_build_its_tree() || self.may_lose(at) {
            self.nodes[at].damage = Damage::Tree;
        }
    }

    fn tree_error(&mut self, node: Target, operation: u64) -> Result<(), Violation> {
        let Some(at) = self.running(node) else { return Ok(()) };
        self.nodes[at].fail_tree(operation);
        if let Err(error) = self.checkpoint(at) {
            self.counts[FaultKind::TreeError] += 1;
            return self.storage_failed(at, &error);
        }
        Ok(())
    }

    fn crash_in_checkpoint(&mut self, node: Target, operation: u64) {
        let Some(at) = self.running(node) else { return };
        self.nodes[at].tree_disk.crash_after(operation);
        if self.checkpoint(at).is_err() {
            self.counts[FaultKind::CrashInCheckpoint] += 1;
            self.cut_power(at, 100 * MS);
        } else {
            // The checkpoint finished before the crash point.
            self.nodes[at].tree_disk.restart();
        }
    }

    fn lose_disks(&mut self, node: Target) {
        let Some(at) = self.running(node) else { return };
        if self.may_lose(at) {
            self.counts[FaultKind::DiskLoss] += 1;
            self.record_step(at, || "loses its disks".to_owned());
            self.nodes[at].end();
            self.nodes[at].presence = Presence::Lost;
            self.break_connections(at);
        }
    }

    /// Ends a planned fault, unless the healing phase has already ended all faults.
    pub(crate) fn end_fault(&mut self, number: u32) -> Result<(), Violation> {
        if self.phase != Phase::Faults {
            return Ok(());
        }
        match self.plan.faults[number as usize].fault {
            Fault::Cut { nodes, .. } => self.network.cut(nodes, false),
            Fault::OneWayCut { from, to, .. } => self.network.cut_one_way(from, to, false),
            Fault::Pause { .. } => {
                // Resume every node whose pause ends now.
                for at in 0..self.nodes.len() {
                    let node = &mut self.nodes[at];
                    if node.paused_until == self.now {
                        node.paused_until = 0;
                        if node.process.is_some() {
                            self.counts[FaultKind::Pause] += 1;
                        }
                        self.record_step(at, || "resumes".to_owned());
                        self.turn(at)?;
                        self.arrange_wake(at);
                    }
                }
            }
            Fault::DiskFull { .. } => {
                for node in &mut self.nodes {
                    node.fill(false);
                }
            }
            Fault::Kill { .. }
            | Fault::PowerLoss { .. }
            | Fault::AllDown { .. }
            | Fault::ClockRate { .. }
            | Fault::SlowDisk { .. }
            | Fault::LogError { .. }
            | Fault::LogDamage { .. }
            | Fault::TreeDamage { .. }
            | Fault::TreeError { .. }
            | Fault::Checkpoint { .. }
            | Fault::CrashInCheckpoint { .. }
            | Fault::CrashInTree { .. }
            | Fault::DiskLoss { .. }
            | Fault::Swap
            | Fault::Transfer => {}
        }
        Ok(())
    }

    fn ends_after(&mut self, number: u32, span: u64) {
        self.queue.arrange(self.now + span, Scheduled::Ends { number });
    }

    /// Returns the index of the node that a fault targets, if that node is running.
    fn running(&self, target: Target) -> Option<usize> {
        let at = match target {
            Target::Node(node) => usize::from(node),
            Target::Leader => self.leader()?,
        };
        self.nodes[at].process.is_some().then_some(at)
    }

    /// Kills a node's process and schedules its restart.
    fn bring_down(&mut self, at: usize, span: u64) {
        if self.nodes[at].end() {
            self.counts[FaultKind::CrashInWrite] += 1;
        }
        self.nodes[at].paused_until = 0;
        let node = self.nodes[at].id.0;
        self.queue.arrange(self.now + span, Scheduled::Starts { node });
        self.break_connections(at);
    }

    pub(crate) fn cut_power(&mut self, at: usize, span: u64) {
        self.record_step(at, || "loses power".to_owned());
        self.bring_down(at, span);
        let loss = self.nodes[at].lose_power();
        self.counts[FaultKind::LostWrites] += u64::from(loss.lost > 0);
        self.counts[FaultKind::TornWrite] += u64::from(loss.lost > 0 && loss.kept > 0);
    }

    /// Makes a node write a checkpoint, which stalls the node.
    fn checkpoint(&mut self, at: usize) -> Result<(), String> {
        let stall = self.nodes[at].random.between(MS, 40 * MS);
        let now = self.now;
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        process.busy_until = now + stall;
        let done = process.replica.checkpoint().map_err(|error| error.to_string());
        let words = if done.is_ok() { "checkpoints" } else { "fails to checkpoint" };
        self.record_step(at, || words.to_owned());
        done
    }

    /// Requests a leadership transfer.
    fn transfer(&mut self) -> Result<(), Violation> {
        let Some(at) = self.leader() else { return Ok(()) };
        let voters = self.nodes[at].group().map(Group::voters).unwrap_or_default();
        let others: Vec<ReplicaId> = voters.iter().filter(|id| usize::from(id.0) != at).collect();
        let to = others[self.random.index(others.len())];
        self.record_step(at, || format!("is asked to transfer leadership to node {}", to.0));
        self.ask_node(at, OPERATOR, |id| Event::Transfer { id, to })
    }
}
