//! Decides whether a message in flight can still affect its receiver or its sender. An obsolete one is
//! dropped, which reduces the state space.
//!
//! [`Concern::Acts`] is always a safe answer, and the one to give for a new message. Any other answer can hide states, so
//! each check delivers dropped messages again on random runs, and is undecided if one of them still has an effect.

use super::{View, log_replicas, snapshots};
use crate::world::protocol::Concern;
use ringleader_core::group::{self, Ask, Durable, Group, Log, Message, Timer};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use std::fmt::Debug;
use std::hash::Hash;

/// The receiver of a message, with commands of any kind.
pub struct To<'a, C> {
    pub machine: &'a Group<C>,
    pub disk: &'a Durable<C>,
    pub view: &'a View<C>,
    /// Whether it makes a difference that a follower knows its leader.
    pub minds_leader: bool,
    /// Whether what a log holds for good may still be replaced within a term: by a candidate that pulls.
    pub may_pull: bool,
}

/// Commands that a group can be explored with.
pub trait Command: Clone + Debug + Eq + Ord + Hash {}
impl<C: Clone + Debug + Eq + Ord + Hash> Command for C {}

/// Each rule forgets what the receiver will ignore in this state and in every later one, a crash
/// included: terms and votes never go back once they are durable, and `matched` never does within a
/// term.
pub fn receiver<C: Command>(
    from: ReplicaId,
    message: &Message<C>,
    to: &To<'_, C>,
    may_crash: bool,
) -> Concern {
    let To { machine, view, .. } = *to;
    let lasting = view.lasting_term(machine, may_crash);
    let term = message.term();
    if term != lasting {
        // A crash may take the receiver back below the message's term, or it is not there yet.
        return Concern::acts_or_spent(term > lasting);
    }
    match message {
        Message::RequestVote { .. } => {
            // Of its two lives, now and after a crash, those that are in the message's term.
            let lives = [Some(machine), may_crash.then_some(&view.recovered)];
            let mut lives = lives.into_iter().flatten().filter(|life| life.term() == term);
            let takes_notice = |life: &Group<C>| {
                let answered = life.vote() == Some(from);
                // That a vote is given once is for the machine to say.
                let voted = life.vote().is_some() && ignores(life, from, message);
                !answered && !voted
            };
            Concern::acts_or_spent(lives.any(takes_notice))
        }
        Message::Vote { .. } => Concern::acts_or_spent(
            machine.term() == term && machine.votes().is_some_and(|it| !it.contains(from)),
        ),
        Message::Append { prev, entries, commit, .. } => {
            append_concerns(from, to, (*prev, entries, *commit), may_crash)
        }
        Message::Appended { matched, .. } => Concern::acts_or_spent(
            machine.progress(from).is_some_and(|peer| peer.matched < *matched),
        ),
        Message::Rejected { prev, .. } => {
            let may_go_back = machine.progress(from).is_some_and(|peer| peer.matched < *prev);
            if may_go_back { Concern::Teaches } else { Concern::Spent }
        }
        // Between rounds nothing is awaited. That a later round will not count it is for the
        // machine to say, not for us to assume.
        Message::Confirmed { round, .. } => {
            let between_rounds = machine.is_leader() && !machine.has_open_round();
            Concern::acts_or_spent(between_rounds || machine.awaits_confirmation(from, *round))
        }
        Message::Confirm { .. } => Concern::acts_or_answers(may_crash || !follows(to, from)),
        // A poll that is over may still be counted for a later one: that it is not is for the
        // machine to say.
        Message::PreVote { poll, .. } => {
            Concern::acts_or_spent(!machine.is_asking() || machine.awaits_agreement(from, *poll))
        }
        Message::RequestPreVote { .. } => Concern::Answers,
        Message::TakeOver { .. } | Message::NewerTerm { .. } => Concern::Acts,
        Message::Checkpointed { .. }
        | Message::Trim { .. }
        | Message::SnapshotPart { .. }
        | Message::Staged { .. } => snapshots::concerns(from, message, to, may_crash),
        Message::Refused { .. } | Message::Pull { .. } | Message::Pulled { .. } => {
            log_replicas::concerns(message, machine)
        }
    }
}

/// Whether the sender may still need what comes of its message.
pub fn sender<C: Command>(
    (machine, view): (&Group<C>, &View<C>),
    message: &Message<C>,
    to: ReplicaId,
    may_crash: bool,
) -> bool {
    let lacks = |upto| machine.progress(to).is_some_and(|peer| peer.matched < upto);
    match message {
        Message::Append { prev, entries, .. } => lacks(verified(*prev, entries)),
        Message::SnapshotPart { mark, .. } => lacks(mark.end.index),
        Message::Confirm { round, .. } => machine.awaits_confirmation(to, *round),
        Message::RequestPreVote { poll, .. } => machine.awaits_agreement(to, *poll),
        // A question of a candidate that may be none any more.
        Message::Pull { .. } => log_replicas::campaigns(machine, message),
        // Who objected and went on to a later term takes nothing more from that leader.
        Message::Rejected { term, .. } => view.lasting_term(machine, may_crash) <= *term,
        Message::RequestVote { .. }
        | Message::Vote { .. }
        | Message::Appended { .. }
        | Message::Confirmed { .. }
        | Message::PreVote { .. }
        | Message::TakeOver { .. }
        | Message::Checkpointed { .. }
        | Message::Trim { .. }
        | Message::Staged { .. }
        | Message::Refused { .. }
        | Message::Pulled { .. }
        | Message::NewerTerm { .. } => false,
    }
}

/// Whether `peer` answers a heartbeat of `leader` with its later term: both machines are asked.
pub(super) fn heartbeat_meets_a_later_term<C: Command>(leader: &Group<C>, peer: &Group<C>) -> bool {
    let said = |machine: &Group<C>, input, receiver| -> Vec<Message<C>> {
        let mut effects = Effects::new();
        machine.clone().step(Tick(0), input, &mut effects);
        let sent = |effect: Effect<Group<C>>| {
            // What entries the host would add does not matter to a later term.
            if let Effect::Ask(Ask::SendRange { to, term, prev, commit, .. }) = effect {
                let entries = Vec::new();
                return (to == receiver).then_some(Message::Append { term, prev, entries, commit });
            }
            let Effect::Send { to, message, .. } = effect else { return None };
            (to == receiver).then_some(message)
        };
        effects.drain().filter_map(sent).collect()
    };
    said(leader, Input::Timer(Timer::Heartbeat), peer.id()).into_iter().any(|message| {
        let answers = said(peer, Input::Receive { from: leader.id(), message }, leader.id());
        answers.contains(&Message::NewerTerm { term: peer.term() })
    })
}

/// Whether a machine takes no notice of a message.
fn ignores<C: Command>(machine: &Group<C>, from: ReplicaId, message: &Message<C>) -> bool {
    let (mut after, mut effects) = (machine.clone(), Effects::new());
    after.step(Tick(0), Input::Receive { from, message: message.clone() }, &mut effects);
    after == *machine && effects.as_slice().is_empty()
}

/// Whether a message changes a machine.
pub(super) fn is_changed_by<C: Command>(
    machine: &Group<C>,
    from: ReplicaId,
    message: &Message<C>,
) -> bool {
    let mut after = machine.clone();
    after.step(Tick(0), Input::Receive { from, message: message.clone() }, &mut Effects::new());
    after != *machine
}

/// Whether a leader of the receiver's term has nothing to tell it but what it says: the receiver follows
/// it, and knows its name if that matters.
fn follows<C: Command>(to: &To<'_, C>, from: ReplicaId) -> bool {
    let follows_somebody = || !to.machine.is_candidate() && !to.machine.is_asking();
    to.machine.leader() == Some(from) || !to.minds_leader && follows_somebody()
}

/// An append of the receiver's own term is spent when the receiver holds its entries for good,
/// knows its commit index for good, and its leader knows that they are held: in one term a log
/// only grows, and so does `matched`.
fn append_concerns<C: Command>(
    from: ReplicaId,
    to: &To<'_, C>,
    (prev, entries, commit): (LogEnd, &[group::Entry<C>], LogIndex),
    may_crash: bool,
) -> Concern {
    let verified = verified(prev, entries);
    let end_term = entries.last().map_or(prev.term, |entry| entry.term);
    let term_held = |log: &Log<C>| log.term_at(verified);
    let on_disk = !may_crash || term_held(&to.disk.log) == Some(end_term);
    let held = on_disk && term_held(&to.view.log) == Some(end_term);
    // The commit index is volatile. So is the leader's name: after a crash the append tells it again.
    let known_commit = if may_crash { LogIndex::ZERO } else { to.machine.commit() };
    let knows_leader = follows(to, from) && !(may_crash && to.minds_leader);
    let taught = commit.min(verified) <= known_commit && knows_leader;
    // Its own gist: there is nothing to take away.
    let is_shortest = entries.is_empty() && prev.index == commit;
    match (held, taught) {
        (true, true) => Concern::Answers,
        // That a commit index beyond what it verified is not taken is for the machine to show.
        (true, false) if commit <= verified && !is_shortest && !to.may_pull => Concern::Teaches,
        (true | false, false) | (false, true) => Concern::Acts,
    }
}

/// What is left of a message that its receiver says [`Concern::Teaches`] of. Of an append whose entries
/// are held for good that is the commit index: the shortest append says it as well.
pub(crate) fn gist<C: Command>(message: &Message<C>, view: &View<C>) -> Option<Message<C>> {
    match message {
        Message::Append { term, commit, .. } => {
            let known = view.log.term_at(*commit);
            let shortest = known.map(|of_commit| Message::Append {
                term: *term,
                prev: LogEnd { term: of_commit, index: *commit },
                entries: Vec::new(),
                commit: *commit,
            });
            Some(shortest.unwrap_or_else(|| message.clone()))
        }
        Message::Rejected { .. } => None,
        Message::RequestVote { .. }
        | Message::Vote { .. }
        | Message::Appended { .. }
        | Message::Confirm { .. }
        | Message::Confirmed { .. }
        | Message::RequestPreVote { .. }
        | Message::PreVote { .. }
        | Message::TakeOver { .. }
        | Message::Checkpointed { .. }
        | Message::Trim { .. }
        | Message::SnapshotPart { .. }
        | Message::Staged { .. }
        | Message::Refused { .. }
        | Message::Pull { .. }
        | Message::Pulled { .. }
        | Message::NewerTerm { .. } => Some(message.clone()),
    }
}

/// The index up to which a replica that accepts these entries holds the sender's log.
fn verified<C>(prev: LogEnd, entries: &[group::Entry<C>]) -> LogIndex {
    LogIndex(prev.index.0 + entries.len() as u64)
}
