//! The turn that exchanges views with one peer. It also invites the peer, handles its silence, and
//! removes it.

use super::{Call, Doubt, End, Next, Reply};
use crate::global::{MemberId, Membership, Removal, State, View};
use crate::history::Acquaintance;
use alloc::collections::BTreeSet;
use core::time::Duration;

/// The time without an answer after which a region is treated as possibly lost.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The time after which a dismissed replica that still exists is asked whether it can deliver its
/// writes.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// The pause before a failed exchange of marks is retried.
const VOUCH_PAUSE: Duration = Duration::from_secs(3);

/// The state that a leader keeps about one peer between turns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Contact {
    /// The replicas that this replica has invited, and that the peer's last answer also listed as
    /// invited.
    pub heard_of: BTreeSet<MemberId>,
    answered_at: Duration,
    /// How long the peer had been silent at the last relay.
    relayed_after: Duration,
    /// Whether marks have been exchanged since the peer's last failure.
    has_vouched: bool,
    /// The earliest time for the next exchange of marks.
    vouches_at: Duration,
    /// Whether the peer has been sent a view in which this replica is active.
    is_announced: bool,
    /// When a dismissed peer was last known to reach a region that is staying, or else when it was
    /// first seen to be dismissed.
    could_deliver: Option<Duration>,
}

/// How to interpret an answer that the peer's region has no such replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Absence {
    /// Another region has invited the replica, and may not have created it yet.
    Expected,
    /// The replica has left, as it was asked to.
    Departure,
    /// The replica may have left unnoticed, or its cluster may have lost it.
    Surprise,
}

/// The call whose reply the turn waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Blocked,
    Beginning(View),
    Rereading(View),
    Propagating(View),
    Asking,
    Learning,
    Vouching,
    Probing { is_overdue: bool },
    Telling,
    Recalling,
    Confirming(Acquaintance),
    CheckingRelease,
    Relaying { silence: Duration },
    Removing,
}

/// One exchange turn. It keeps the facts that it needs from the view with which it began, because
/// an answer must be interpreted under that view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Exchange {
    own: MemberId,
    peer: MemberId,
    absence: Absence,
    is_incomplete: bool,
    has_other_peers: bool,
    /// If this region has dismissed the peer, the view to send to tell the peer that it is removed.
    farewell: Option<View>,
    stage: Stage,
}

impl Exchange {
    pub(super) fn new(
        Membership { view, dismissed, .. }: &Membership,
        peer: MemberId,
        has_heard: impl Fn(MemberId) -> bool,
    ) -> Self {
        // Hold an invitation back until all active regions have heard of the new replica. Otherwise
        // they would never accept it if its sponsor left first.
        let is_blocked = view.for_invited(peer).is_some()
            && view.peers().any(|(id, it)| it.state == State::Active && !has_heard(id));
        let absence = match view.state(peer) {
            _ if !view.expects_table(peer) => Absence::Expected,
            State::Leaving | State::Removed => Absence::Departure,
            State::Invited | State::Creating | State::Active => Absence::Surprise,
        };
        let farewell = dismissed.contains(&peer).then(|| {
            let mut view = view.clone();
            view.advance(peer, State::Removed);
            view
        });
        Self {
            own: view.own,
            peer,
            absence,
            is_incomplete: view.state(view.own) < State::Active,
            has_other_peers: view.peers().count() > 1,
            farewell,
            stage: if is_blocked { Stage::Blocked } else { Stage::Beginning(view.clone()) },
        }
    }

    pub(super) fn resume(&mut self, reply: Reply, contact: &mut Contact, now: Duration) -> Next {
        let peer = self.peer;
        match (core::mem::replace(&mut self.stage, Stage::Blocked), reply) {
            // Reread the view before inviting. This node may still be replaying its log, and an old
            // invitation would recreate a deleted table.
            (Stage::Beginning(view), _) if view.for_invited(peer).is_some() => {
                self.call(Call::Reread, Stage::Rereading(view))
            }
            (Stage::Beginning(view), _) => self.present(view, contact),
            (Stage::Rereading(view), Reply::View(it)) if it.state(peer) == State::Invited => {
                self.present(view, contact)
            }
            (Stage::Blocked, _) | (Stage::Rereading(_), Reply::View(_) | Reply::Gone) => {
                Next::End(End::Blocked)
            }
            (Stage::Propagating(view), Reply::Done) => self.ask(view, contact),
            (Stage::Propagating(view), _) => self.ask(view.before_activation(), contact),
            (Stage::Asking, reply) if reply.is_failure() => self.unanswered(contact, now),
            (Stage::Asking, reply) => self.answered(&reply, contact, now),
            (Stage::Learning, Reply::Done) if !contact.has_vouched && contact.vouches_at <= now => {
                self.call(Call::Vouch(peer), Stage::Vouching)
            }
            (Stage::Learning, Reply::Done) => self.watch_departure(contact, now),
            (Stage::Vouching, reply) => {
                contact.has_vouched = !reply.is_failure();
                contact.vouches_at =
                    if contact.has_vouched { Duration::ZERO } else { now + VOUCH_PAUSE };
                self.watch_departure(contact, now)
            }
            (Stage::Probing { is_overdue }, Reply::Failed) => {
                // The peer cannot reach any region that is staying. If that has lasted too long,
                // tell it that it is removed, which it could not find out by itself.
                match self.farewell.clone().filter(|_| is_overdue) {
                    Some(view) => {
                        self.call(Call::Exchange { peer, view, invites: false }, Stage::Telling)
                    }
                    None => Next::End(End::Idle),
                }
            }
            (Stage::Probing { .. }, _) => {
                contact.could_deliver = Some(now);
                Next::End(End::Idle)
            }
            (Stage::Telling, reply) if !reply.is_failure() => self.remove(Removal::GiveUp(peer)),
            (Stage::Recalling, Reply::Remembered(None)) => self.forget(),
            (Stage::Recalling, Reply::Remembered(Some(known))) => {
                self.call(Call::Vouch(peer), Stage::Confirming(known))
            }
            (Stage::Confirming(known), Reply::Vouched { other, has_replica, .. }) => {
                match doubt(known, other, has_replica) {
                    Some(doubt) => Next::End(End::Doubted(doubt)),
                    None => self.forget(),
                }
            }
            (Stage::CheckingRelease, Reply::Done) => self.remove(Removal::Forget(peer)),
            (Stage::CheckingRelease, Reply::Unsupported) => {
                self.call(Call::RemoveAsBefore(Removal::Forget(peer)), Stage::Removing)
            }
            (Stage::Relaying { silence }, Reply::Done) => {
                contact.relayed_after = silence;
                Next::End(End::Failed)
            }
            (Stage::Removing, Reply::Done) => Next::End(End::Again),
            _ => Next::End(End::Failed),
        }
    }

    fn call(&mut self, call: Call, stage: Stage) -> Next {
        self.stage = stage;
        Next::Call(call)
    }

    fn remove(&mut self, removal: Removal) -> Next {
        self.call(Call::Remove(removal), Stage::Removing)
    }

    /// Sends the view to the peer. Before a view first reports this replica as active, it is
    /// propagated to all partitions, so that they accept writes.
    fn present(&mut self, view: View, contact: &mut Contact) -> Next {
        if view.was_activated() && !contact.is_announced {
            return self.call(Call::Propagate, Stage::Propagating(view));
        }
        self.ask(view, contact)
    }

    fn ask(&mut self, view: View, contact: &mut Contact) -> Next {
        contact.is_announced = view.state(view.own) >= State::Active;
        let (peer, invites) = (self.peer, view.for_invited(self.peer).is_some());
        self.call(Call::Exchange { peer, view, invites }, Stage::Asking)
    }

    fn answered(&mut self, reply: &Reply, contact: &mut Contact, now: Duration) -> Next {
        (contact.answered_at, contact.relayed_after) = (now, Duration::ZERO);
        match (reply, self.absence) {
            (Reply::View(other), _) => {
                let members = other.members.iter();
                let invited =
                    members.filter(|(_, it)| it.sponsor == self.own && it.state == State::Invited);
                contact.heard_of = invited.map(|it| *it.0).collect();
                self.call(Call::Learn, Stage::Learning)
            }
            (Reply::Gone, Absence::Departure) => self.forget(),
            (Reply::Gone, Absence::Surprise) => {
                self.call(Call::Recall(self.peer), Stage::Recalling)
            }
            _ => Next::End(End::Idle),
        }
    }

    fn unanswered(&mut self, contact: &mut Contact, now: Duration) -> Next {
        // Exchange marks again when the region returns, because it may come back from an old disk.
        contact.has_vouched = false;
        let silence = now.saturating_sub(contact.answered_at);
        let is_silent = silence > SILENCE_MAX;
        if is_silent && self.farewell.is_some() {
            return self.remove(Removal::GiveUp(self.peer));
        }
        // Repeat the relay at growing intervals, because the peer's partitions may keep sending
        // while its home group is down.
        if is_silent && self.has_other_peers && silence > 4 * contact.relayed_after {
            return self.call(Call::Relay(self.peer), Stage::Relaying { silence });
        }
        Next::End(End::Failed)
    }

    /// Checks whether a dismissed peer that still answers can reach any region that is staying.
    fn watch_departure(&mut self, contact: &mut Contact, now: Duration) -> Next {
        let Some(view) = &self.farewell else {
            return Next::End(End::Idle);
        };
        let waited = now.saturating_sub(*contact.could_deliver.get_or_insert(now));
        if waited < PROBE_AFTER {
            return Next::End(End::Idle);
        }
        let probe = Call::Reach(self.peer, view.staying().map(|it| it.0).collect());
        self.call(probe, Stage::Probing { is_overdue: waited > SILENCE_MAX })
    }

    /// Removes a peer that is gone. If this replica is not active yet, checks the peer's release
    /// first. An earlier release deletes its table even before this replica has learned that its
    /// own copy is complete, and in that case this copy must be kept.
    fn forget(&mut self) -> Next {
        if self.is_incomplete {
            return self.call(Call::CheckRelease(self.peer), Stage::CheckingRelease);
        }
        self.remove(Removal::Forget(self.peer))
    }
}

/// Checks a region's answer that it has no replica, and returns the reason if the answer cannot be
/// trusted. `known` is the cluster that had the replica.
fn doubt(known: Acquaintance, other: Acquaintance, has_replica: bool) -> Option<Doubt> {
    if has_replica {
        Some(Doubt::Mixed)
    } else if known.is_continued_by(other) {
        None
    } else if known.cluster == other.cluster {
        Some(Doubt::GoneBack)
    } else {
        Some(Doubt::Replaced)
    }
}
