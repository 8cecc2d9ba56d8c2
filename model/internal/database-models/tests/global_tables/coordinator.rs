//! Drives the [turns](Turn) of the home groups' leaders, as `impl/internal/global/src/coordinator.rs` does.
//!
//! In these models, a leader remembers only which invitations its peers have heard of, and a region
//! that is cut off always counts as having been silent for too long. The model `global-contact`
//! checks how a leader uses the rest of its memory and its history marks.

use crate::region::{Order, Region, region_of};
use crate::{Scenario, World};
use ringleader_protocols::global::coordinator::{
    Call, Contact, Duty, Next, Reception, Reply, SILENCE_MAX, Turn,
};
use ringleader_protocols::global::{MemberId, Removal, State};

/// A rule of the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// An invitation is sent only once all active regions have heard of it.
    KnownToAll,
    /// A silent replica is removed only by a region that a client has asked to remove it.
    OnlyIfDismissed,
    /// Removals use the commands of feature level 7. Existing logs may still hold the earlier
    /// commands, whose results must not change.
    Level7,
}

/// One step of a leader. The first field is the leader's region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Job {
    Exchange(usize, MemberId),
    /// Sends the log and the passes to a replica.
    Send(usize, MemberId),
    Reconcile(usize),
}

/// A turn that is waiting for a delayed message or command, which may arrive at any later time, or
/// never.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Late {
    /// The request of an exchange, with the sender's state at the time of sending.
    Request { sender: Region, turn: Turn, call: Call },
    /// The response to such a request. `answer` is the peer's state, or `None` if the peer's region
    /// has no such table.
    Response { own: MemberId, peer: MemberId, turn: Turn, answer: Option<Region> },
    /// The command with which a replica that is leaving deletes its table.
    Delete(MemberId, Removal),
}

/// A turn that is running.
struct Leader {
    own: MemberId,
    /// The peer of an exchange.
    peer: Option<MemberId>,
    turn: Turn,
    /// The state of the region that has answered last.
    answer: Option<Region>,
}

impl World {
    /// Returns the steps that the leaders may try.
    pub(crate) fn jobs(&self) -> Vec<Job> {
        let mut jobs = Vec::new();
        for (at, region) in self.regions.iter().enumerate() {
            jobs.extend(region.duties.iter().filter_map(|duty| match *duty {
                Duty::Exchange(peer) => Some(Job::Exchange(at, peer)),
                Duty::SendLog(peer) | Duty::SendPasses(peer) => {
                    self.is_linked(at, peer).then_some(Job::Send(at, peer))
                }
                Duty::Reconcile => Some(Job::Reconcile(at)),
                Duty::Tidy | Duty::Shift | Duty::Collect => None,
            }));
        }
        jobs.dedup();
        jobs
    }

    fn is_linked(&self, at: usize, other: MemberId) -> bool {
        !self.is_cut[at] && !self.is_cut[region_of(other)]
    }
}

impl Scenario {
    /// Executes an order in a region. Returns `None` if the region refuses it.
    pub(crate) fn order(&self, world: &mut World, at: usize, order: Order) -> Option<()> {
        let order =
            if self.lacks == Some(Rule::Level7) { Order::Earlier(order.into()) } else { order };
        let next = self.regions.after(&world.regions[at], order)?;
        if next.own() != world.regions[at].own() {
            world.peer_knows[at] = Default::default();
        }
        world.regions[at] = next;
        Some(())
    }

    /// Runs a job to completion. If `is_delayed` is true, stops instead at the first call that can
    /// be delayed, and returns that call.
    pub(crate) fn run(&self, world: &mut World, job: Job, is_delayed: bool) -> Option<Late> {
        let (Job::Exchange(at, _) | Job::Send(at, _) | Job::Reconcile(at)) = job;
        let region = world.regions[at].clone();
        let (own, mut known) = (region.own()?, region.replication()?.membership());
        let (peer, turn) = match job {
            Job::Exchange(_, peer) => {
                if self.lacks == Some(Rule::OnlyIfDismissed) {
                    known.dismissed.insert(peer);
                }
                let has_heard = |it| {
                    world.peer_knows[at][region_of(it)] >> region_of(peer) & 1 == 1
                        || self.lacks == Some(Rule::KnownToAll)
                };
                (Some(peer), Turn::exchange(&known, peer, has_heard))
            }
            Job::Reconcile(_) => (None, Turn::reconciliation(known, region.differs)),
            Job::Send(_, peer) => {
                self.send(world, at, peer);
                return None;
            }
        };
        self.proceed(world, Leader { own, peer, turn, answer: None }, Reply::Done, is_delayed)
    }

    /// Sends one batch from the log to a peer, and one batch from each of the two passes.
    fn send(&self, world: &mut World, at: usize, peer: MemberId) {
        for is_pass in [false, true, true] {
            let sender = world.regions[at].clone();
            let apply = Order::Apply(peer, sender.clone(), is_pass);
            if self.regions.has_empty_batch(&sender, peer, is_pass)
                || self.order(world, region_of(peer), apply).is_some()
            {
                self.order(world, at, Order::Acknowledge(peer, is_pass));
            }
        }
    }

    fn proceed(
        &self,
        world: &mut World,
        mut leader: Leader,
        mut reply: Reply,
        is_delayed: bool,
    ) -> Option<Late> {
        let at = region_of(leader.own);
        loop {
            let mut contact = Contact::default();
            let next = leader.turn.resume(reply, &mut contact, 2 * SILENCE_MAX);
            let Next::Call(call) = next else { return None };
            if let Call::Exchange { peer, .. } = call
                && is_delayed
                && leader.peer.is_some()
                && world.is_linked(at, peer)
            {
                let sender = world.regions[at].clone();
                return Some(Late::Request { sender, turn: leader.turn, call });
            }
            if let Call::Remove(departure @ Removal::Depart(_)) = call
                && is_delayed
            {
                return Some(Late::Delete(leader.own, departure));
            }
            reply = self.perform(world, &mut leader, &call).unwrap_or(Reply::Failed);
            if let (Call::Learn, Reply::Done, Some(peer)) = (call, &reply, leader.peer) {
                // Remember only the open invitations, so that states which differ only in the
                // others are merged.
                let view = &world.regions[at].replication()?.view;
                let open = contact.heard_of.iter().filter(|it| view.state(**it) == State::Invited);
                world.peer_knows[at][region_of(peer)] = open.map(|it| 1 << region_of(*it)).sum();
            }
        }
    }

    /// Performs a leader's call. Returns `None` if the call fails.
    fn perform(&self, world: &mut World, leader: &mut Leader, call: &Call) -> Option<Reply> {
        let (own, at) = (leader.own, region_of(leader.own));
        let before = world.regions[at].clone();
        let order = match *call {
            Call::Reread => return Some(Reply::View(before.replication()?.view.clone())),
            Call::Exchange { peer, .. } => {
                if !world.is_linked(at, peer) {
                    return None;
                }
                leader.answer = self.receive(world, &before, call)?;
                return reply_of(leader.answer.as_ref());
            }
            Call::Recall(_) => return Some(Reply::Remembered(None)),
            Call::Vouch(_) => return Some(Reply::Unsupported),
            Call::Survey => return Some(Reply::Progress(before.progress.clone())),
            // These calls have nothing to do here, because each region has one group and no stamp
            // is ever deleted.
            Call::Propagate | Call::CheckRelease(_) | Call::Relay(_) => return Some(Reply::Done),
            Call::Learn => {
                let other = leader.answer.take()?;
                Order::Merge(own, other.replication()?.view.clone(), other)
            }
            Call::Remove(Removal::GiveUp(peer)) if self.lacks == Some(Rule::OnlyIfDismissed) => {
                Order::Remove(own, Removal::Forget(peer))
            }
            Call::Remove(removal) => Order::Remove(own, removal),
            Call::Follow => Order::Follow(own),
            Call::Reach(..)
            | Call::RemoveAsBefore(_)
            | Call::Seal(..)
            | Call::RaiseFloor(_)
            | Call::Pause => unreachable!("{call:?}"),
        };
        self.order(world, at, order)?;
        world.history.has_given_up |=
            matches!(call, Call::Remove(Removal::GiveUp(_))) && world.regions[at] != before;
        Some(Reply::Done)
    }

    /// Delivers an exchange, and returns the state with which its receiver answers. Returns `None`
    /// if the receiver fails.
    #[expect(clippy::option_option, reason = "a failure differs from an answer without a table")]
    fn receive(&self, world: &mut World, sender: &Region, call: &Call) -> Option<Option<Region>> {
        let Call::Exchange { peer, ref view, invites } = *call else { unreachable!("{call:?}") };
        let (at, before) = (region_of(peer), world.regions[region_of(peer)].clone());
        let known = (before.table.is_some(), before.replication().map(|it| &it.view));
        Some(match Reception::of(peer, known, view, invites) {
            Reception::Merge | Reception::Announce => {
                self.order(world, at, Order::Merge(peer, view.clone(), sender.clone()))?;
                Some(before)
            }
            Reception::Create(membership) => {
                self.order(world, at, Order::Accept(sender.clone(), membership))?;
                Some(world.regions[at].clone())
            }
            Reception::Gone => None,
        })
    }

    /// Delivers a message or a command, and returns the answer to it.
    pub(crate) fn arrive(&self, world: &mut World, late: Late) -> Option<Late> {
        match late {
            Late::Request { sender, turn, call } => {
                let Call::Exchange { peer, .. } = call else { unreachable!("{call:?}") };
                let answer = self.receive(world, &sender, &call)?;
                Some(Late::Response { own: sender.own()?, peer, turn, answer })
            }
            Late::Response { own, peer, turn, answer } => {
                let reply = reply_of(answer.as_ref())?;
                self.proceed(world, Leader { own, peer: Some(peer), turn, answer }, reply, false)
            }
            Late::Delete(own, departure) => {
                self.order(world, region_of(own), Order::Remove(own, departure));
                None
            }
        }
    }
}

fn reply_of(answer: Option<&Region>) -> Option<Reply> {
    answer.map_or(Some(Reply::Gone), |it| Some(Reply::View(it.replication()?.view.clone())))
}
