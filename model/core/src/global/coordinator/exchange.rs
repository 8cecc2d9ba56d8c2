//! The exchange with one peer: its invitation, its silence, and its removal.

use super::{Call, Doubt, End, Next, Reply};
use crate::global::{MemberId, Membership, Removal, State, View};
use crate::history::Acquaintance;
use alloc::collections::BTreeSet;
use core::time::Duration;

/// A region that has not answered for so long may be lost.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A dismissed replica that is still there after this time is asked whether it can deliver its writes.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// The pause before a region that did not vouch is asked again.
const VOUCH_PAUSE: Duration = Duration::from_secs(3);

/// What a leader remembers of one peer between its turns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Contact {
    /// The open invitations of this replica that the peer's last answer has shown.
    pub heard_of: BTreeSet<MemberId>,
    answered_at: Duration,
    /// How long the peer had been silent at the last relay.
    relayed_after: Duration,
    /// Whether marks have been exchanged since the peer's last failure.
    has_vouched: bool,
    /// Marks are not exchanged before this time.
    vouches_at: Duration,
    /// Whether the peer has been shown that this replica is active.
    is_announced: bool,
    /// When a dismissed peer was last known to reach a region that stays, or was first seen as dismissed.
    could_deliver: Option<Duration>,
}

/// What it means if the peer's region has no such replica.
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

/// The turn keeps what it needs of the view under which it began, because an answer only means something under that view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Exchange {
    own: MemberId,
    peer: MemberId,
    absence: Absence,
    is_incomplete: bool,
    has_other_peers: bool,
    can_probe: bool,
    /// If this region has dismissed the peer: the view that tells the peer that it is removed.
    farewell: Option<View>,
    stage: Stage,
}

impl Exchange {
    pub(super) fn new(
        Membership { view, dismissed, .. }: &Membership,
        peer: MemberId,
        has_level_7: bool,
        has_heard: impl Fn(MemberId) -> bool,
    ) -> Self {
        // The active regions would never listen to a new one if its sponsor left before they had heard of it.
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
            can_probe: has_level_7,
            farewell,
            stage: if is_blocked { Stage::Blocked } else { Stage::Beginning(view.clone()) },
        }
    }

    pub(super) fn resume(&mut self, reply: Reply, contact: &mut Contact, now: Duration) -> Next {
        let peer = self.peer;
        match (core::mem::replace(&mut self.stage, Stage::Blocked), reply) {
            // This node may be replaying its log, and an old invitation would bring a deleted table back.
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
                // The peer could not find out by itself that it is removed.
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

    /// Sends the view. Before it first shows this replica as active, all partitions must take writes.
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
        // The region may come back from an old disk.
        contact.has_vouched = false;
        let silence = now.saturating_sub(contact.answered_at);
        let is_silent = silence > SILENCE_MAX;
        if is_silent && self.farewell.is_some() {
            return self.remove(Removal::GiveUp(self.peer));
        }
        // The peer's partitions may go on sending while its home group is down, so the relay is repeated.
        if is_silent && self.has_other_peers && silence > 4 * contact.relayed_after {
            return self.call(Call::Relay(self.peer), Stage::Relaying { silence });
        }
        Next::End(End::Failed)
    }

    /// Finds out whether a dismissed peer that answers can reach any region that stays.
    fn watch_departure(&mut self, contact: &mut Contact, now: Duration) -> Next {
        let Some(view) = self.farewell.as_ref().filter(|_| self.can_probe) else {
            return Next::End(End::Idle);
        };
        let waited = now.saturating_sub(*contact.could_deliver.get_or_insert(now));
        if waited < PROBE_AFTER {
            return Next::End(End::Idle);
        }
        let probe = Call::Reach(self.peer, view.staying().map(|it| it.0).collect());
        self.call(probe, Stage::Probing { is_overdue: waited > SILENCE_MAX })
    }

    /// Removes a peer that is gone. An earlier release deletes its table even if this replica has not heard that its
    /// own copy is complete, and then this copy has to be kept.
    fn forget(&mut self) -> Next {
        if self.is_incomplete {
            return self.call(Call::CheckRelease(self.peer), Stage::CheckingRelease);
        }
        self.remove(Removal::Forget(self.peer))
    }
}

/// Judges a region that has answered without its replica. `known` is the cluster that had the replica.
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
