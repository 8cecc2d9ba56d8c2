//! The control plane of a simulated node: its agent, and the planner if it leads the control group.

use super::node::storage_failed;
use super::setup::{FOUNDERS, HEAL_AFTER, ZONES};
use super::table::HOME;
use super::world::{Input, Mail, World};
use crate::oracle::Violation;
use crate::plan::MS;
use ringleader_core::control::{
    Agent, GroupRecord, NodeInfo, NodeReport, Orders, Plan, Planner, Policy, child_roster,
};
use ringleader_core::group::Change;
use ringleader_core::host::{Birth, GroupId, Member, NodeId};
use ringleader_core::ids::{RequestId, Term, Tick};
use ringleader_core::load::SplitPolicy;
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::{Event, Outcome, ReplicatedState};
use ringleader_state::NodeState;
use ringleader_state::codec::encode_command;
use ringleader_state::control::{self, Call};
use ringleader_table::request;
use ringleader_wire::Command;
use ringleader_wire::cluster::FeatureLevel;
use std::collections::BTreeMap;

const TICK: u64 = 250 * MS;

#[derive(Clone, Debug)]
pub(super) enum ControlMail {
    Report(NodeReport),
    /// The planner has missed a report.
    StartAfresh,
    Orders(Orders),
}

/// What follows when a write of the control plane is done.
enum Then {
    /// The planner of this term may load the state.
    Lead(Term),
    SendOrders(Plan),
    Confirm(u64),
    Nothing,
}

/// The planner of one term.
enum PlannerState {
    Idle,
    /// It waits for an entry of its own, so that the state is current.
    CatchingUp(Term),
    Loading(Term),
    /// The flag says whether an update is being committed.
    Planning(Term, Box<Planner>, bool),
}

pub(super) struct Control {
    agent: Agent,
    planning: PlannerState,
    writes: BTreeMap<RequestId, Then>,
}

impl Control {
    pub(super) fn new(id: NodeId, position: usize, store: u64, incarnation: u64) -> Self {
        let info = NodeInfo::new(store, &format!("zone-{}", position % ZONES));
        let agent = Agent::new(id, info, incarnation);
        Self { agent, planning: PlannerState::Idle, writes: BTreeMap::new() }
    }
}

impl World {
    pub(super) fn on_tick(&mut self, at: usize) -> Result<(), Violation> {
        self.input((TICK / 2, TICK), at, Input::Tick);
        self.lead(at)?;
        let Some(leader) = self.leader_of(GroupId::CONTROL) else {
            return self.propose_control_group(at);
        };
        let policy = SplitPolicy::new(self.setup.split_bytes, u64::MAX, 0);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let (host, agent) = (&process.host, &mut process.control.agent);
        for mut report in host.groups().filter_map(|group| control::observe(host, group)) {
            let state = host.replica(report.group).and_then(|it| it.readable_eventually());
            for holding in report.leader.iter_mut().flat_map(|it| &mut it.holdings) {
                state.inspect(|it| control::advise(it, holding, &policy, self.now / MS, false));
            }
            agent.observe(report);
        }
        agent.retain(|group| host.replica(group).is_some());
        let report = Mail::Control(ControlMail::Report(agent.report()));
        self.send(at, self.nodes[leader].id, &report);
        self.maintain(at)?;
        self.govern(at)
    }

    /// The leader of the first home group forks the control group.
    fn propose_control_group(&mut self, at: usize) -> Result<(), Violation> {
        let founders = self.nodes[..FOUNDERS.into()].iter().map(|node| {
            Some(Member::new(node.id.configured()?, node.id, node.process.as_ref()?.store.id(), 0))
        });
        let Some(members) = founders.collect::<Option<Vec<_>>>() else { return Ok(()) };
        let peers = child_roster(&members, ReplicaSet::default());
        let birth = Birth::new(GroupId::CONTROL, peers, self.setup.group.first_members());
        let exists = self.leaders.keys().any(|&(group, _)| group == GroupId::CONTROL);
        if exists || self.leader_of(HOME) != Some(at) {
            return Ok(());
        }
        let entry = control::birth_entry(birth, 0).map_err(storage_failed)?;
        self.write(at, HOME, entry, Then::Nothing)
    }

    /// Leaders propose their background work, such as the recount after a split.
    fn maintain(&mut self, at: usize) -> Result<(), Violation> {
        let Some(process) = &self.nodes[at].process else { return Ok(()) };
        let due = process.host.groups().filter_map(|group| {
            let replica = process.host.replica(group).filter(|it| it.group().is_leader())?;
            let read = request::Read::Maintenance { now_unix_ms: 0 };
            let found = replica.readable_eventually()?.tables().lookup(&read).ok()?;
            let request::Found::Maintenance(Some(operation)) = found else { return None };
            Some((
                group,
                encode_command(request::Command::new(operation, 0), FeatureLevel::SUPPORTED)
                    .ok()?,
            ))
        });
        let due: Vec<_> = due.collect();
        due.into_iter().try_for_each(|(group, entry)| self.write(at, group, entry, Then::Nothing))
    }

    fn govern(&mut self, at: usize) -> Result<(), Violation> {
        let now = self.nodes[at].clocks(self.now).timers;
        let mut policy = Policy::healing_after(Tick(HEAL_AFTER));
        policy.silent_after = Tick(HEAL_AFTER / 2);
        policy.heal_zone_after = Tick(3 * HEAL_AFTER);
        (policy.home_groups, policy.configured) = (self.setup.home_groups, self.setup.group.voters);
        // With few slots, a short run reuses them.
        policy.slots = 6;
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let replica = process.host.replica(GroupId::CONTROL).filter(|it| it.group().is_leader());
        let planning = &mut process.control.planning;
        let Some(replica) = replica else {
            *planning = PlannerState::Idle;
            return Ok(());
        };
        let term = replica.group().term();
        let (entry, then) = match planning {
            PlannerState::CatchingUp(of) if *of == term => return Ok(()),
            PlannerState::Loading(of) if *of == term => {
                if let Ok(state) = control::load(replica.state()) {
                    let mut planner = Planner::new(state, policy, now);
                    let peers = process.host.roster(GroupId::CONTROL).cloned().unwrap_or_default();
                    planner.discover(GroupId::CONTROL, GroupRecord::new(peers, None));
                    *planning = PlannerState::Planning(term, Box::new(planner), false);
                }
                return Ok(());
            }
            PlannerState::Planning(of, planner, is_committing) if *of == term => {
                let Some(plan) = (!*is_committing).then(|| planner.plan(now)).flatten() else {
                    return Ok(());
                };
                *is_committing = true;
                (control::entry(&plan.update).map_err(storage_failed)?, Then::SendOrders(plan))
            }
            PlannerState::Idle
            | PlannerState::CatchingUp(_)
            | PlannerState::Loading(_)
            | PlannerState::Planning(..) => {
                *planning = PlannerState::CatchingUp(term);
                (NodeState::no_op().unwrap_or_default(), Then::Lead(term))
            }
        };
        self.write(at, GroupId::CONTROL, entry, then)
    }

    fn write(
        &mut self,
        at: usize,
        group: GroupId,
        command: Command,
        then: Then,
    ) -> Result<(), Violation> {
        self.last_number += 1;
        let (id, now) = (RequestId(self.last_number), self.nodes[at].clocks(self.now));
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        process.control.writes.insert(id, then);
        process
            .host
            .request(now, group, Event::Write { id, command })
            .map(drop)
            .map_err(storage_failed)
    }

    /// Returns whether the request was a write of the control plane.
    pub(super) fn on_control_reply(
        &mut self,
        at: usize,
        group: GroupId,
        id: RequestId,
        outcome: &Outcome,
    ) -> bool {
        let Some(process) = &mut self.nodes[at].process else { return false };
        let Control { agent, planning, writes } = &mut process.control;
        match (writes.remove(&id), outcome) {
            (None, _) => return false,
            (Some(Then::Confirm(revision)), Outcome::Done(_)) => agent.confirm(group, revision),
            (Some(Then::Lead(term)), Outcome::Done(_)) => *planning = PlannerState::Loading(term),
            (Some(Then::SendOrders(plan)), Outcome::Done(answer))
                if control::took_effect(answer) =>
            {
                if let PlannerState::Planning(_, _, is_committing) = planning {
                    *is_committing = false;
                }
                for (node, orders) in plan.orders {
                    self.send(at, node, &Mail::Control(ControlMail::Orders(orders)));
                }
            }
            (Some(Then::Lead(_) | Then::SendOrders(_)), _) => *planning = PlannerState::Idle,
            (Some(Then::Confirm(_) | Then::Nothing), _) => {}
        }
        true
    }

    pub(super) fn on_control_mail(
        &mut self,
        at: usize,
        mail: ControlMail,
    ) -> Result<(), Violation> {
        let now = self.nodes[at].clocks(self.now).timers;
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        match mail {
            ControlMail::StartAfresh => process.control.agent.start_afresh(),
            ControlMail::Report(report) => {
                let PlannerState::Planning(_, planner, _) = &mut process.control.planning else {
                    return Ok(());
                };
                let node = report.node;
                if !planner.report(now, report) {
                    self.send(at, node, &Mail::Control(ControlMail::StartAfresh));
                }
                self.govern(at)?;
            }
            ControlMail::Orders(Orders { revision, steps, .. }) => {
                for step in steps {
                    self.take_step(at, revision, step)?;
                }
            }
        }
        Ok(())
    }

    fn take_step(
        &mut self,
        at: usize,
        revision: u64,
        step: ringleader_core::control::Step,
    ) -> Result<(), Violation> {
        self.log(|world| format!("node {} is told: {step:?}", world.nodes[at].id));
        self.last_number += 1;
        let (id, group) = (RequestId(self.last_number), step.group());
        let now = self.nodes[at].clocks(self.now);
        let Some(process) = &mut self.nodes[at].process else { return Ok(()) };
        let (host, agent) = (&mut process.host, &mut process.control.agent);
        let (name, event) = match control::call_for(agent, host, revision, step, self.now / MS) {
            Some(Call::Assign { roster, create }) => {
                return host.assign(now, id, group, roster, create).map_err(storage_failed);
            }
            Some(Call::Write(entry)) => return self.write(at, group, entry, Then::Nothing),
            Some(Call::Confirm(entry)) => {
                return self.write(at, group, entry, Then::Confirm(revision));
            }
            Some(Call::Transfer(to)) => ("leader transfers", Event::Transfer { id, to }),
            Some(Call::Change(change @ Change::AddLog(_))) => {
                ("log replica adds", Event::Change { id, change })
            }
            Some(Call::Change(change)) => ("other member changes", Event::Change { id, change }),
            Some(_) | None => return Ok(()),
        };
        host.request(now, group, event).map_err(storage_failed)?;
        self.count(name);
        Ok(())
    }
}
