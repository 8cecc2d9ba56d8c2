//! What the leader of a global table's home group decides.
//!
//! The leader has several [duties](Duty), and does each in *turns*. A [`Turn`] names one [`Call`] at a time, and its
//! driver comes back with the [`Reply`]. The driver may drop a turn at any point, and a call that has failed may still
//! take effect later. The next leader needs nothing of this one's memory.
//!
//! * `GLOBAL-15` a replica is given up only if this region has dismissed it, and it has been silent for
//!   [`SILENCE_MAX`], or has been unable to deliver its writes for as long and has been told of its removal;
//! * `GLOBAL-16` a replica that nobody has asked to leave is forgotten only on the word of the history that had it;
//! * `GLOBAL-17` a dismissed replica that cannot deliver its writes is given up in the end. The last writes of any other
//!   silent replica are relayed, and marks are exchanged with one that returns;
//! * `GLOBAL-18` a region shows itself as active only when all its partitions take writes;
//! * `GLOBAL-19` a round raises no floor if a region has gone back during it, or still needs its stamps for a comparison.

mod collection;
mod exchange;
mod reconciliation;

pub use exchange::{Contact, SILENCE_MAX};

use super::{MemberId, Membership, Outbox, Progress, Removal, State, View};
use crate::history::{Acquaintance, Era};
use alloc::vec::Vec;
use collection::Collection;
use core::time::Duration;
use exchange::Exchange;
use reconciliation::Reconciliation;

/// A job of a group's leader. The last three run in the home group for as long as the table is global.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Duty {
    /// Sends the log to a replica.
    SendLog(MemberId),
    /// Sends the passes to a replica.
    SendPasses(MemberId),
    /// Deletes old records and stamps, and gives up long backlogs.
    Tidy,
    /// Moves the time of new stamps past those that a wrong clock has put ahead.
    Shift,
    /// See [`Turn::exchange`].
    Exchange(MemberId),
    /// See [`Turn::reconciliation`].
    Reconcile,
    /// See [`Turn::collection`].
    Collect,
}

impl Duty {
    /// The duties that a group has towards the other replicas. An invited replica may have no table to send to.
    #[must_use]
    pub fn all(outbox: &Outbox, view: Option<&View>, is_home: bool) -> Vec<Self> {
        let mut duties = Vec::new();
        for (&peer, link) in &outbox.links {
            if view.is_some_and(|it| it.state(peer) > State::Invited) {
                duties.extend((link.cursor < outbox.next).then_some(Self::SendLog(peer)));
                duties.extend((!link.passes.is_empty()).then_some(Self::SendPasses(peer)));
            }
            duties.extend(is_home.then_some(Self::Exchange(peer)));
        }
        if is_home && view.is_some() {
            duties.extend([Self::Reconcile, Self::Collect]);
        }
        duties
    }
}

/// What a turn asks its driver to do. The reply is [`Reply::Done`], unless another one is named.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Call {
    /// Reads the own view from the home group's confirmed leader: [`Reply::View`] or [`Reply::Gone`].
    Reread,
    /// Makes sure that all partitions of the table have the home group's view.
    Propagate,
    /// Sends a view and the settings to a replica, which [receives](Reception) them: [`Reply::View`] or [`Reply::Gone`].
    Exchange {
        /// The receiver.
        peer: MemberId,
        /// The view to send.
        view: View,
        /// Whether to add the table's schema, from which the receiver creates its table.
        invites: bool,
    },
    /// Merges the view and the settings of the last answer to an exchange.
    Learn,
    /// Reads what the home group remembers of a replica's cluster: [`Reply::Remembered`].
    Recall(MemberId),
    /// Exchanges marks with a replica's cluster: [`Reply::Vouched`].
    Vouch(MemberId),
    /// Asks the first replica's region whether it can reach the region of any of the others, or of this replica.
    Reach(MemberId, Vec<MemberId>),
    /// Asks a replica's region whether its release has feature level 7.
    CheckRelease(MemberId),
    /// Applies a step of a removal.
    Remove(Removal),
    /// Applies the command that releases below feature level 7 have for that step.
    RemoveAsBefore(Removal),
    /// Has all groups resend their items to all replicas but this one.
    Relay(MemberId),
    /// Asks all groups of this region how far they are: [`Reply::Progress`].
    Survey,
    /// Has all groups of a replica, which may be the own one, seal a time: [`Reply::Progress`].
    Seal(MemberId, u64),
    /// Makes a time the floor of all groups of this region.
    RaiseFloor(u64),
    /// Takes one step towards the shared settings.
    Follow,
    /// Waits, longer each time. It fails if this node no longer leads the home group.
    Pause,
}

/// The result of a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The call has succeeded. A turn also begins with this reply.
    Done,
    /// The call has failed, or its outcome is unknown.
    Failed,
    /// The call has failed because a region's release or feature level lacks it.
    Unsupported,
    /// The region has no such replica.
    Gone,
    /// The view of the replica that was asked.
    View(View),
    /// What the home group remembers of a cluster.
    Remembered(Option<Acquaintance>),
    /// Both clusters have judged each other's marks.
    Vouched {
        /// The other cluster, at present.
        other: Acquaintance,
        /// This cluster's era.
        era: Era,
        /// Whether the other cluster has the replica.
        has_replica: bool,
        /// Whether either cluster still has to compare its tables after a rollback or a cold start.
        is_comparing: bool,
    },
    /// How far the groups are.
    Progress(Progress),
}

impl Reply {
    const fn is_failure(&self) -> bool {
        matches!(self, Self::Failed | Self::Unsupported)
    }
}

/// What follows a [`Reply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// The turn goes on.
    Call(Call),
    /// The turn is over.
    End(End),
}

/// How a turn has ended, which says when the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The next one begins at once.
    Again,
    /// The next one begins soon, because this one had to wait for another duty.
    Blocked,
    /// The next one begins after a change of the replicas or the settings, or after a while.
    Idle,
    /// The last call that has failed names the cause.
    Failed,
    /// A region answers without its replica, and is not believed.
    Doubted(Doubt),
}

/// Why a region is not believed to have removed its replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// Another answer from the region has the replica, so its addresses lead to different clusters.
    Mixed,
    /// Its cluster has gone back to a state without the replica.
    GoneBack,
    /// It is another cluster.
    Replaced,
}

/// One turn of a duty of the home group's leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Turn(Kind);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Kind {
    Exchange(Exchange),
    Reconciliation(Reconciliation),
    Collection(Collection),
}

impl Turn {
    /// Exchanges views and settings with a peer, invites the peer, and removes it if it is gone or has to be given up.
    ///
    /// `has_heard` says whether another replica's [`Contact::heard_of`] lists the peer.
    #[must_use]
    pub fn exchange(
        known: &Membership,
        peer: MemberId,
        has_level_7: bool,
        has_heard: impl Fn(MemberId) -> bool,
    ) -> Self {
        Self(Kind::Exchange(Exchange::new(known, peer, has_level_7, has_heard)))
    }

    /// Activates new replicas, ends this one if it has left, and follows the shared settings if the table `differs`.
    #[must_use]
    pub fn reconciliation(known: Membership, differs: bool) -> Self {
        Self(Kind::Reconciliation(Reconciliation::new(known, differs)))
    }

    /// Runs a [round](super::Round) for a time, and raises this region's floor to that time.
    #[must_use]
    pub fn collection(time: u64) -> Self {
        Self(Kind::Collection(Collection::new(time)))
    }

    /// Takes the reply to the last call. `contact` is the duty's memory, and `now` is the time since that was made.
    pub fn resume(&mut self, reply: Reply, contact: &mut Contact, now: Duration) -> Next {
        match &mut self.0 {
            Kind::Exchange(it) => it.resume(reply, contact, now),
            Kind::Reconciliation(it) => it.resume(reply),
            Kind::Collection(it) => it.resume(reply),
        }
    }
}

/// What a region does with a [`Call::Exchange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reception {
    /// It merges the sender's view, and answers with the view that it had before.
    Merge,
    /// The same, but the answer would be the first to show this replica as active. Unless all partitions
    /// [have the view](Call::Propagate), the answer is [`View::before_activation`].
    Announce,
    /// It creates its table with this membership, and answers with that view.
    Create(Membership),
    /// It answers that it has no such replica.
    Gone,
}

impl Reception {
    /// Decides for the replica `own`. `has_table` says whether the region has any table of the name, and `known` is that
    /// table's view if it is global.
    #[must_use]
    pub fn of(
        own: MemberId,
        (has_table, known): (bool, Option<&View>),
        sent: &View,
        invites: bool,
    ) -> Self {
        match known.filter(|it| it.own == own) {
            Some(known) if sent.state(own) < State::Active && known.was_activated() => {
                Self::Announce
            }
            Some(_) => Self::Merge,
            None if has_table || !invites => Self::Gone,
            None => sent.for_invited(own).map_or(Self::Gone, |it| Self::Create(it.into())),
        }
    }
}
