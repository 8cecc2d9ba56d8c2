//! Drives the [turns](Turn) of the home groups' leaders, as `impl/internal/global/src/coordinator.rs` does.
//!
//! A turn of an exchange or of a reconciliation is a single step, and a round takes one step for
//! each group that it visits. In these models, leaders remember nothing between turns. The
//! [`contact`](super::contact) models check how leaders use their memory, their clocks and their
//! history marks.
//!
//! These models also allow two things that the server does not: any region may give up on a silent
//! replica that is leaving, and an invitation does not wait until the other regions have heard of
//! it.

use super::group::Group;
use super::world::{Place, World, region_of};
use ringleader_protocols::global::coordinator::{
    Call, Contact, Next, Reception, Reply, SILENCE_MAX, Turn,
};
use ringleader_protocols::global::{MemberId, Membership, Progress, Removal, State, View};
use std::sync::Arc;

/// A round in progress, as held in the memory of a home group's leader.
#[derive(Clone, Debug, Hash)]
pub(super) struct Collector {
    turn: Turn,
    call: Call,
    /// The groups that the call has yet to visit, once it has visited a home group.
    left: Vec<Place>,
    progress: Option<Progress>,
}

impl Collector {
    pub(super) fn new(time: u64) -> Self {
        Self { turn: Turn::collection(time), call: Call::Pause, left: Vec::new(), progress: None }
    }

    /// Returns the number of groups that the round may visit next.
    pub(super) fn choices(&self) -> usize {
        self.left.len().max(1)
    }
}

/// Returns the next call of a turn. The time is set so that every region that is cut off counts as
/// having been silent for too long.
fn resume(turn: &mut Turn, reply: Reply) -> Option<Call> {
    match turn.resume(reply, &mut Contact::default(), 2 * SILENCE_MAX) {
        Next::Call(call) => Some(call),
        Next::End(_) => None,
    }
}

impl World {
    fn membership(&self, region: usize) -> Option<Membership> {
        let view = self.view(region)?;
        let leaving = view.peers().filter(|it| it.1.state == State::Leaving).map(|it| it.0);
        Some(Membership::new(View::clone(view), false, leaving.collect()))
    }

    pub(super) fn exchange(&mut self, region: usize, peer: MemberId, keys: u8) -> Option<()> {
        self.run(region, Turn::exchange(&self.membership(region)?, peer, |_| true), keys);
        Some(())
    }

    pub(super) fn reconcile(&mut self, region: usize, keys: u8) -> Option<()> {
        self.run(region, Turn::reconciliation(self.membership(region)?, false), keys);
        Some(())
    }

    fn run(&mut self, region: usize, mut turn: Turn, keys: u8) {
        let mut reply = Reply::Done;
        while let Some(call) = resume(&mut turn, reply.clone()) {
            reply = match (call, reply) {
                (Call::Learn, Reply::View(other)) => {
                    self.change_view(region, |it| it.merge(&other)).map(|()| Reply::Done)
                }
                (Call::Exchange { peer, view, invites }, _) => {
                    self.receive(region, peer, (&view, invites), keys)
                }
                (call, _) => self.perform(region, &call),
            }
            .unwrap_or(Reply::Failed);
        }
    }

    /// Performs a call that changes no other region and needs no step of its own. Returns `None` if
    /// the call fails.
    fn perform(&mut self, region: usize, call: &Call) -> Option<Reply> {
        match *call {
            Call::Reread => return self.view(region).map(|it| Reply::View(View::clone(it))),
            Call::Recall(_) => return Some(Reply::Remembered(None)),
            Call::Vouch(_) => return Some(Reply::Unsupported),
            Call::Survey => {
                let mut all = self.progress((region, 0))?;
                for group in 1..self.regions[region].groups.len() {
                    all = all.and(&self.progress((region, group))?);
                }
                return Some(Reply::Progress(all));
            }
            Call::Remove(removal @ (Removal::Forget(peer) | Removal::GiveUp(peer))) => {
                self.regions[region_of(peer)].is_given_up |= removal == Removal::GiveUp(peer);
                self.change_view(region, |it| it.advance(peer, State::Removed))?;
            }
            Call::Remove(_) => self.regions[region].may_delete = true,
            Call::Relay(peer) => {
                let number = self.group((region, 0)).outbox.relayed + 1;
                self.groups_mut(region).for_each(|it| it.outbox.relay(number, peer));
                self.regions[region].has_relayed = true;
            }
            Call::Propagate | Call::CheckRelease(_) | Call::Pause => _ = self.view(region)?,
            Call::Exchange { .. }
            | Call::Learn
            | Call::Reach(..)
            | Call::RemoveAsBefore(_)
            | Call::Seal(..)
            | Call::RaiseFloor(_)
            | Call::Follow => unreachable!("{call:?}"),
        }
        Some(Reply::Done)
    }

    fn receive(
        &mut self,
        from: usize,
        own: MemberId,
        (sent, invites): (&View, bool),
        keys: u8,
    ) -> Option<Reply> {
        let at = self.reaches(from, region_of(own)).then_some(region_of(own))?;
        let (has_table, known) = (!self.regions[at].groups.is_empty(), self.view(at).cloned());
        Some(match Reception::of(own, (has_table, known.as_deref()), sent, invites) {
            Reception::Merge | Reception::Announce => {
                self.change_view(at, |it| it.merge(sent))?;
                Reply::View(Arc::unwrap_or_clone(known?))
            }
            Reception::Create(Membership { view, .. }) => {
                self.regions[at].groups.push(Group::new(keys, None).into());
                self.regions[at].is_wanted = self.regions[from].is_wanted;
                self.group_mut((at, 0)).follow(Some(view.clone().into()));
                Reply::View(view)
            }
            Reception::Gone => Reply::Gone,
        })
    }

    /// Returns a group's progress, or `None` if the group does not know its replica yet.
    fn progress(&self, place: Place) -> Option<Progress> {
        let (own, group) = (self.view(place.0)?.own, self.group(place));
        (group.outbox.own == own).then(|| group.outbox.progress(group.lock.is_some()))
    }

    /// Lets a region's round visit one more group. `choice` selects among the groups that it may
    /// visit next.
    pub(super) fn visit(&mut self, region: usize, choice: usize) -> Option<()> {
        let mut it = Arc::unwrap_or_clone(self.regions[region].collector.take()?);
        if it.call == Call::Pause {
            let reply = self.perform(region, &it.call);
            let Some(()) = self.advance(region, &mut it, reply) else { return Some(()) };
        }
        let at = if let Call::Seal(member, _) = it.call { region_of(member) } else { region };
        let is_reached = self.reaches(region, at) && self.view(at).is_some();
        if is_reached {
            let place = if it.left.is_empty() {
                it.left.extend((1..self.regions[at].groups.len()).map(|it| (at, it)));
                (at, 0)
            } else {
                it.left.remove(choice)
            };
            if let Call::Seal(_, time) = it.call {
                self.group_mut(place).outbox.seal(time);
                let mut all = it.progress.iter().fold(self.progress(place)?, Progress::and);
                // A round does not read these fields, so clear them to merge states that differ
                // only there.
                (all.copied, all.drained) = Default::default();
                it.progress = Some(all);
            } else if let Call::RaiseFloor(time) = it.call {
                self.group_mut(place).outbox.raise_floor(time);
            }
        }
        if !is_reached || it.left.is_empty() {
            let reply = it.progress.take().map_or(Reply::Done, Reply::Progress);
            it.left.clear();
            let reply = is_reached.then_some(reply);
            let Some(()) = self.advance(region, &mut it, reply) else { return Some(()) };
        }
        self.regions[region].collector = Some(it.into());
        Some(())
    }

    /// Advances a round to its next call that needs a step. Returns `None` if the round has ended.
    fn advance(&mut self, at: usize, it: &mut Collector, mut reply: Option<Reply>) -> Option<()> {
        loop {
            it.call = resume(&mut it.turn, reply.unwrap_or(Reply::Failed))?;
            if matches!(it.call, Call::Seal(..) | Call::RaiseFloor(_) | Call::Pause) {
                return Some(());
            }
            reply = self.perform(at, &it.call);
        }
    }
}
