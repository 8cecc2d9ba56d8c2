//! `PROGRESS-7`: from any state, the group serves its clients again once the faults end.
//!
//! The check loses every message in flight, and then runs the group on time: messages arrive at once, disks are
//! instant, and timers fire as they were armed. So a follower that hears its leader does not campaign, and no election
//! can rescue a leader that is stuck. A second kind of run first leaves out one replica, if the others can do without it.

use super::{Event, GroupProtocol, Timed, always, learners, snapshots};
use crate::protocols::history::{Moment, Value};
use ringleader_core::group::{AtElection, Change, Group, Membership, Request, Timer};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_engine::search::fingerprint::{self, Width};
use ringleader_engine::search::panics::caught;
use ringleader_engine::search::random::Random;
use ringleader_world::clock::Clocks;
use ringleader_world::node::{Fsync, Node, NodeEvent};
use ringleader_world::protocol::{Property, Protocol};
use rustc_hash::FxHashSet;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::hash::Hash;

type Replica = Node<GroupProtocol>;

pub(super) const NAME: &str = "PROGRESS-7";

/// The time that each stage may take. It allows for a hundred elections, so that bad luck cannot use it up.
const TICKS_MAX: u64 = 400;
/// The maximum number of deliveries between two ticks. More than that means that messages cause each other for ever.
const DELIVERIES_MAX: usize = 3_000;
/// The maximum number of steps that an explanation shows.
const LINES_MAX: usize = 60;
/// The write and the read that the group must serve. No model's clients use these ids.
const WRITE: Value = 99;
const READ: RequestId = RequestId(199);

thread_local! {
    /// Digests of moments from which a run is known to end well. Runs from different states soon meet.
    static GOOD: RefCell<FxHashSet<u64>> = RefCell::default();
}

pub(super) fn property() -> Property<GroupProtocol> {
    always(NAME, |protocol, it| {
        let start = digest(&(protocol, &it.nodes));
        let holds = GOOD.with_borrow(|it| it.contains(&start))
            || failure(protocol, &it.nodes, false).is_none();
        GOOD.with_borrow_mut(|it| it.extend(holds.then_some(start)));
        holds
    })
}

/// Returns the steps of a run that does not end well, and what is missing at its end. The steps are listed only if
/// `tells` is set.
pub(super) fn failure(
    protocol: &GroupProtocol,
    nodes: &[&Replica],
    tells: bool,
) -> Option<Vec<String>> {
    let wiped = nodes.iter().find(|it| it.host.storage.is_wiped()).map(|it| it.id);
    let mut absentees: Vec<_> = nodes.iter().map(|it| it.id).collect();
    absentees.retain(|&id| wiped.is_none_or(|it| it == id) && can_do_without(protocol, nodes, id));
    if protocol.hosts.is_careless && absentees.len() > 1 {
        // Walks never meet again, so try one replica in each.
        let nth = usize::try_from(digest(&nodes) % 60).unwrap_or_default() % absentees.len();
        absentees = vec![absentees[nth]];
    }
    let everybody = wiped.is_none().then_some(None);
    let protocol = &GroupProtocol {
        time: Timed { clocks: Clocks::Prompt, ..protocol.time },
        hearsay: false,
        ..protocol.clone()
    };
    everybody.into_iter().chain(absentees.into_iter().map(Some)).find_map(|away| {
        let (nodes, story) = (nodes.iter().map(|&it| it.clone()).collect(), tells.then(Vec::new));
        let mut calm = Calm {
            protocol,
            nodes,
            away,
            grace: protocol.time.election_timeout.0,
            idle: 0,
            served: false,
            story,
        };
        let problem = caught(|| calm.run(wiped.is_none()))
            .unwrap_or_else(|panic| Err(panic.notes().join("; ")))
            .err()?;
        let without = away.map_or_default(|id| format!(", but replica {} is cut off", id.0));
        let mut lines = calm.story.unwrap_or_default();
        if lines.len() > LINES_MAX {
            lines.splice(LINES_MAX.., ["and so on".to_owned()]);
        }
        lines.insert(0, format!("every message is lost, and the faults end{without}"));
        lines.push(format!("TRAP: {problem}"));
        let state =
            |it: &Replica| format!("replica {} ends as {}", it.id.0, protocol.describe_node(it));
        Some(lines.into_iter().chain(calm.nodes.iter().map(state)).collect())
    })
}

fn digest(it: &impl Hash) -> u64 {
    fingerprint::of_value(it, Width::Narrow).0[0]
}

/// Returns whether every configuration that is, or may yet be, in force has both quorums and a possible leader without
/// this replica.
fn can_do_without(protocol: &GroupProtocol, nodes: &[&Replica], id: ReplicaId) -> bool {
    let is_enough = |members: Membership| {
        Quorum::both_are_met(members.voters.without(id), members.voters)
            && members.storage_voters().without(id).size() > 0
    };
    nodes.iter().map(|it| &it.machine).all(|machine| {
        let at = |index| {
            machine.log().members_at(LogIndex(index)).map_or(machine.first_members(), |it| it.1)
        };
        let add = |it| {
            if protocol.log_only().contains(it) { Change::AddLog(it) } else { Change::Add(it) }
        };
        let coming = machine
            .learner()
            .filter(|&it| it != id)
            .and_then(|it| add(it).applied_to(machine.members()));
        (machine.commit().0..=machine.log().last().0).map(at).chain(coming).all(is_enough)
    })
}

/// What a run waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Stage {
    Read,
    Write,
    /// The replica that is cut off has noticed that it cannot lead.
    StepDown,
    Return,
    /// The leader stays in office for two election timeouts.
    Stay,
}

struct Calm<'c> {
    protocol: &'c GroupProtocol,
    nodes: Vec<Replica>,
    /// The replica whose messages are lost, in both directions.
    away: Option<ReplicaId>,
    /// The ticks until the timers that were armed before the run may fire. Nobody knows when they are due.
    grace: u64,
    /// The ticks since no election timer was open.
    idle: u64,
    /// Whether the request of the present stage has succeeded.
    served: bool,
    story: Option<Vec<String>>,
}

impl Calm<'_> {
    fn run(&mut self, returns: bool) -> Result<(), String> {
        // Without a no-op, a new leader serves no read before its first write.
        let has_no_op = self.protocol.at_election == AtElection::AppendNoOp;
        let mut stages = if has_no_op {
            vec![Stage::Read, Stage::Write]
        } else {
            vec![Stage::Write, Stage::Read]
        };
        match self.away {
            None => stages.push(Stage::Stay),
            Some(_) if returns => stages.extend([Stage::StepDown, Stage::Return]),
            Some(_) => {}
        }
        for id in (0..self.protocol.replicas).map(ReplicaId) {
            if !self.node(id).pending.is_empty() {
                self.take(id, NodeEvent::Persist)?;
            }
        }
        let (setting, mut moments) = (digest(&(self.protocol, self.away, returns)), Vec::new());
        'run: for stage in stages {
            self.served = false;
            if stage == Stage::Return {
                self.tell(|| "the replica that was cut off returns".to_owned());
                self.away = None;
            }
            let mut reign = (None, 0);
            for left in (0..=TICKS_MAX).rev() {
                self.tick(stage)?;
                let term = self.leader().map(|it| it.machine.term());
                reign = (term, if reign.0 == term { reign.1 + 1 } else { 0 });
                let moment = digest(&(
                    setting,
                    stage,
                    reign.1,
                    self.grace,
                    self.idle,
                    self.served,
                    &self.nodes,
                ));
                if self.story.is_none() && GOOD.with_borrow(|it| it.contains(&moment)) {
                    break 'run;
                }
                moments.push(moment);
                match self.missing(stage, reign.1) {
                    None => break,
                    Some(problem) if left == 0 => return Err(problem),
                    Some(_) => {}
                }
            }
        }
        GOOD.with_borrow_mut(|it| it.extend(moments));
        Ok(())
    }

    fn node(&self, id: ReplicaId) -> &Replica {
        &self.nodes[usize::from(id.0)]
    }

    fn present(&self) -> impl Iterator<Item = &Replica> {
        self.nodes.iter().filter(|it| Some(it.id) != self.away)
    }

    fn leader(&self) -> Option<&Replica> {
        self.present().filter(|it| it.machine.is_leader()).max_by_key(|it| it.machine.term())
    }

    fn tell(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(line());
        }
    }

    /// Lets one tick pass, with its timers and chores, and asks the leader for what the stage needs.
    fn tick(&mut self, stage: Stage) -> Result<(), String> {
        let ids = || (0..self.protocol.replicas).map(ReplicaId);
        self.tell(|| "a tick passes".to_owned());
        self.grace = self.grace.saturating_sub(1);
        for node in &mut self.nodes {
            *node = node.after(self.protocol, &NodeEvent::Pass(Tick(1)), Fsync::Immediate).0;
        }
        let timers = [Timer::Heartbeat, Timer::Transfer, Timer::Quorum];
        for timer in timers.into_iter().take(if self.grace == 0 { timers.len() } else { 1 }) {
            for id in ids() {
                self.fire(id, timer)?;
            }
        }
        if self.grace == 0 {
            self.time_out()?;
        }
        let request = match stage {
            Stage::Read => Some((READ, Request::Read)),
            // A replica that returns may depose the leader, and without a no-op only a write commits in the next term.
            Stage::Write | Stage::Return => Some((RequestId(WRITE.into()), Request::Write(WRITE))),
            Stage::StepDown | Stage::Stay => None,
        };
        if let Some(leader) = self.leader() {
            let is_due = |it: &(RequestId, _)| !self.served && !leader.host.open.contains(&it.0);
            let needs_write = self.protocol.at_election == AtElection::Wait
                && leader.machine.log().end().term < leader.machine.term();
            let write = (needs_write && !leader.host.open.contains(&RequestId(WRITE.into())))
                .then(|| (RequestId(WRITE.into()), Request::Write(WRITE)));
            if let Some((id, request)) = write.or(request.filter(is_due)) {
                let counts = (id == READ) == (stage == Stage::Read);
                let was_served = self.served;
                self.take(leader.id, NodeEvent::Request { id, request })?;
                self.served = if counts { self.served } else { was_served };
            }
        }
        for id in ids() {
            while let Some(chore) = self
                .protocol
                .chores(self.node(id))
                .into_iter()
                .find(|&it| snapshots::is_routine(it))
            {
                self.take(id, NodeEvent::Chore(chore))?;
            }
        }
        Ok(())
    }

    /// Lets election timers fire, with a jitter that follows from the state. At most one of them starts an election.
    fn time_out(&mut self) -> Result<(), String> {
        let is_open = |it: &Replica| {
            it.armed().any(|it| it == Timer::Election)
                && learners::may_time_out(self.protocol, &it.machine)
        };
        let mut open: Vec<_> = self.nodes.iter().filter(|it| is_open(it)).map(|it| it.id).collect();
        self.idle = (self.idle + 1) * u64::from(!open.is_empty());
        let mut random =
            Random::nth(if open.is_empty() { 0 } else { digest(&self.nodes) }, self.idle);
        while !open.is_empty() {
            let id = open.swap_remove(random.below(open.len()));
            if random.below(3) == 0 {
                continue;
            }
            let attempts = |it: &Replica| (it.machine.term(), it.machine.polls());
            let before = attempts(self.node(id));
            self.take(id, NodeEvent::Fire(Timer::Election))?;
            if before != attempts(self.node(id)) && Some(id) != self.away {
                break;
            }
        }
        Ok(())
    }

    fn fire(&mut self, id: ReplicaId, timer: Timer) -> Result<(), String> {
        if self.node(id).armed().any(|it| it == timer) {
            self.take(id, NodeEvent::Fire(timer))
        } else {
            Ok(())
        }
    }

    /// Takes an event, and delivers every message that follows from it.
    fn take(&mut self, id: ReplicaId, event: NodeEvent<GroupProtocol>) -> Result<(), String> {
        let (protocol, mut events) = (self.protocol, VecDeque::from([(id, event)]));
        for _ in 0..DELIVERIES_MAX {
            let Some((id, event)) = events.pop_front() else { return Ok(()) };
            self.tell(|| super::describe::describe_step(protocol, id, &event));
            let (node, out) = self.node(id).after(protocol, &event, Fsync::Immediate);
            self.nodes[usize::from(id.0)] = node;
            if let Some(invariant) = out.violation {
                return Err(format!("replica {} violates {invariant}", id.0));
            }
            let is_read = |it: &Event| matches!(it, Event::Client(Moment::ReadReturned(READ, _)));
            self.served |= out.events.iter().any(|it| is_read(it) || *it == Event::Answered(WRITE));
            let arriving = out
                .sends
                .into_iter()
                .filter(|it| self.away.is_none_or(|away| away != id && away != it.0));
            events.extend(
                arriving.map(|(to, message)| (to, NodeEvent::Deliver { from: id, message })),
            );
        }
        Err("the replicas never stop sending messages".to_owned())
    }

    /// Returns what the stage still waits for. The leader has been in office for `reign` ticks.
    fn missing(&self, stage: Stage, reign: u64) -> Option<String> {
        let Some(leader) = self.leader() else { return Some("nobody is elected".to_owned()) };
        let checks_quorum = self.protocol.time.timing.quorum_timeout.is_some();
        let problem = match stage {
            Stage::Read if !self.served => "a read is not served",
            Stage::Write | Stage::Return if !self.served => "a write is not served",
            Stage::StepDown
                if checks_quorum
                    && self.away.is_some_and(|it| self.node(it).machine.is_leader()) =>
            {
                "a leader that hears nobody stays in office"
            }
            Stage::Stay if reign < 2 * self.protocol.time.election_timeout.0 => {
                "no leader stays in office"
            }
            Stage::Read | Stage::Write | Stage::StepDown | Stage::Return | Stage::Stay => {
                return self.unsettled(&leader.machine);
            }
        };
        Some(problem.to_owned())
    }

    /// Returns the first of the leader's tasks that is not done.
    fn unsettled(&self, leader: &Group<Value>) -> Option<String> {
        let (last, adds) = (leader.log().last(), leader.learner());
        if leader.gives_way_to().is_some() {
            return Some("a leadership transfer never ends".to_owned());
        }
        if adds.is_some() && adds != self.away {
            return Some("a learner is never promoted".to_owned());
        }
        let members: ReplicaSet =
            leader.voters().iter().chain(self.protocol.lasting_learners().iter()).collect();
        self.present().find_map(|node| {
            let machine = &node.machine;
            let is_adding = node.id == leader.id() && adds.is_some();
            let problem = if node.host.open.len() > usize::from(is_adding) {
                "never answers a request"
            } else if !members.contains(node.id) {
                return None;
            } else if machine.commit() < last
                || !machine.is_log_replica() && node.host.applied < last
            {
                "never catches up"
            } else if machine.trims() && self.away.is_none() && machine.log().start().index < last {
                "never trims its log"
            } else {
                return None;
            };
            Some(format!("replica {} {problem}", node.id.0))
        })
    }
}
