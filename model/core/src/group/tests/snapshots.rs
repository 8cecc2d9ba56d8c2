//! Step-by-step tests of a snapshot transfer, on the leader that sends it and on the learner that
//! receives it.

use super::paper::{Happened, One, append, appended, end, rejected};
use crate::group::script::world::{config, disk};
use crate::group::{
    Ask, Change, Config, Flow, Group, Membership, Message, Payload, Request, SnapshotMark, Timer,
    Told, Trim, Write,
};
use crate::ids::{LogIndex, ReplicaId, RequestId, Term};
use crate::machine::{Effect, Effects, Input};
use crate::quorum::ReplicaSet;
use alloc::vec;
use alloc::vec::Vec;

const LEARNER: u8 = 3;

fn trims() -> Config {
    Config { trim: Trim::BelowEveryCheckpoint, ..config() }
}

fn mark(index: u64, term: u64) -> SnapshotMark {
    let members = Membership { voters: ReplicaSet::first(3), ..Membership::default() };
    SnapshotMark { end: end(index, term), members_index: LogIndex::ZERO, members }
}

/// Returns the host requests among the effects.
fn asks(happened: &Happened) -> Vec<Ask<char>> {
    let ask = |effect: &Effect<Group<char>>| {
        let Effect::Ask(ask) = effect else { return None };
        Some(ask.clone())
    };
    happened.iter().filter_map(ask).collect()
}

fn messages(happened: &Happened) -> Vec<Message<char>> {
    let message = |effect: &Effect<Group<char>>| {
        let Effect::Send { message, .. } = effect else { return None };
        Some(message.clone())
    };
    happened.iter().filter_map(message).collect()
}

/// Returns the leader of term 2 with three committed entries, of terms 1, 1 and 2. Every voter has
/// checkpointed the first two, and they are trimmed. The leader is adding a learner whose log is
/// empty.
fn sender(change: Change) -> (One, Happened) {
    let mut one = One::leads_with(&trims(), 2, &[1, 1]);
    one.persist();
    for peer in [1, 2] {
        one.hears(peer, appended(2, 3));
    }
    one.step(Input::Told(Told::Applied(LogIndex(3))));
    checkpoint(&mut one, 2);
    assert_eq!(one.replica.log().start(), end(2, 1));
    one.step(Input::Request { id: RequestId(9), request: Request::Change(change) });
    let answered = one.hears(LEARNER, rejected(2, 3, 0));
    (one, answered)
}

/// Reports to the leader that all three voters have checkpointed `index`.
fn checkpoint(one: &mut One, index: u64) {
    one.step(Input::Told(Told::Checkpointed(LogIndex(index))));
    for peer in [1, 2] {
        one.hears(peer, Message::Checkpointed { term: Term(2), index: LogIndex(index) });
        assert_eq!(one.replica.checkpoint_of(ReplicaId(peer)), LogIndex(index));
    }
}

fn sends(mark: SnapshotMark, part: u32) -> Vec<Ask<char>> {
    vec![Ask::SendSnapshot { to: ReplicaId(LEARNER), term: Term(2), mark, part }]
}

#[test]
fn a_learner_gets_the_state_part_by_part() {
    let (mut one, answered) = sender(Change::Add(ReplicaId(LEARNER)));
    assert_eq!(asks(&answered), sends(mark(2, 1), 0));
    let staged = |index, parts| Message::Staged { term: Term(2), end: LogIndex(index), parts };
    assert_eq!(asks(&one.hears(LEARNER, staged(2, 1))), sends(mark(2, 1), 1));
    assert_eq!(asks(&one.hears(LEARNER, staged(1, 1))), [], "of another snapshot");
    let flow = one.replica.progress(ReplicaId(LEARNER)).unwrap().flow;
    assert_eq!(flow, Flow::Snapshot { end: LogIndex(2), parts: 1 });
}

/// When the host drops the snapshot in transfer, a later checkpoint is sent from its first part. If
/// there is no later checkpoint, the leader tries again after two rejected probes.
#[test]
fn a_state_that_is_gone_is_replaced_by_a_later_one() {
    let (mut one, _) = sender(Change::Add(ReplicaId(LEARNER)));
    let gone = || Input::Told(Told::Gone(ReplicaId(LEARNER)));
    assert_eq!(asks(&one.step(gone())), []);
    one.step(Input::Told(Told::Checkpointed(LogIndex(3))));
    assert_eq!(asks(&one.step(gone())), sends(mark(3, 2), 0));
    assert_eq!(asks(&one.step(gone())), []);
    assert_eq!(probe(&mut one, 3), []);
    assert_eq!(probe(&mut one, 3), sends(mark(3, 2), 0));
}

/// Fires a heartbeat, which must not send a part, and has the learner reject the probe. Returns the
/// resulting host requests.
fn probe(one: &mut One, end: u64) -> Vec<Ask<char>> {
    assert_eq!(asks(&one.step(Input::Timer(Timer::Heartbeat))), []);
    asks(&one.hears(LEARNER, rejected(2, end, 0)))
}

/// Checks `SNAPSHOT-5`: neither a heartbeat nor an acknowledgement without progress repeats a part.
#[test]
fn a_part_is_repeated_only_after_two_successive_probes_were_rejected() {
    let (mut one, _) = sender(Change::Add(ReplicaId(LEARNER)));
    let staged = |parts| Message::Staged { term: Term(2), end: LogIndex(2), parts };
    assert_eq!(probe(&mut one, 2), []);
    assert_eq!(asks(&one.hears(LEARNER, rejected(2, 2, 0))), [], "a burst counts once");
    assert_eq!(asks(&one.hears(LEARNER, staged(1))), sends(mark(2, 1), 1));
    assert_eq!(asks(&one.hears(LEARNER, staged(1))), [], "a duplicate");
    assert_eq!(probe(&mut one, 2), [], "progress starts the count again");
    assert_eq!(probe(&mut one, 2), sends(mark(2, 1), 1));
    // The learner has restarted and lost what it had staged.
    assert_eq!(asks(&one.hears(LEARNER, staged(0))), []);
    assert_eq!(probe(&mut one, 2), []);
    assert_eq!(probe(&mut one, 2), sends(mark(2, 1), 0));
}

/// Checks `SNAPSHOT-6` and `SNAPSHOT-7`: the leader keeps the entries that its learner needs, until
/// the driver gives up on the learner.
#[test]
fn the_log_after_a_snapshot_is_kept_until_the_driver_gives_up() {
    let (mut one, _) = sender(Change::Add(ReplicaId(LEARNER)));
    checkpoint(&mut one, 3);
    assert_eq!(one.replica.log().start(), end(2, 1));
    let given_up = one.step(Input::Told(Told::Gone(ReplicaId(LEARNER))));
    assert_eq!(one.replica.log().start(), end(3, 2));
    assert_eq!(asks(&given_up), sends(mark(3, 2), 0));
}

/// Checks `LEARNER-2`: each learner keeps the log until the driver gives up on that very learner.
#[test]
fn giving_up_on_an_add_keeps_the_log_for_a_permanent_learner() {
    let (mut one, _) = sender(Change::Add(ReplicaId(LEARNER)));
    let permanent = ReplicaId(LEARNER + 1);
    one.replica.set_lasting_learners(ReplicaSet::from_iter([permanent]), &mut Effects::new());
    one.hears(permanent.0, appended(2, 2));
    checkpoint(&mut one, 3);
    one.step(Input::Told(Told::Gone(ReplicaId(LEARNER))));
    assert_eq!(one.replica.log().start(), end(2, 1));
    one.step(Input::Told(Told::Gone(permanent)));
    assert_eq!(one.replica.log().start(), end(3, 2));
}

/// Checks `MEMBER-5`: an add can be canceled, and the entries kept for its learner are then
/// trimmed.
#[test]
fn cancelling_an_add_releases_the_log() {
    let (mut one, _) = sender(Change::Add(ReplicaId(LEARNER)));
    checkpoint(&mut one, 3);
    let request = Request::Change(Change::Remove(ReplicaId(LEARNER)));
    one.step(Input::Request { id: RequestId(10), request });
    assert_eq!((one.replica.learner(), one.replica.log().start()), (None, end(3, 2)));
    assert_eq!(one.hears(LEARNER, appended(2, 4)), []);
    assert_eq!(one.replica.voters(), ReplicaSet::first(3));
}

/// A log replica needs no state, so its snapshot only says where the log begins.
#[test]
fn a_log_replica_gets_the_beginning_of_the_log() {
    let (_, answered) = sender(Change::AddLog(ReplicaId(LEARNER)));
    assert_eq!(asks(&answered), []);
    let (term, mark) = (Term(2), mark(2, 1));
    let part = Message::SnapshotPart { term, mark, part: 0, last: true, content: vec![] };
    assert_eq!(messages(&answered), [part]);
}

fn part(mark: SnapshotMark, part: u32, last: bool) -> Message<char> {
    Message::SnapshotPart { term: Term(2), mark, part, last, content: vec!['a'] }
}

fn stages(mark: SnapshotMark, part: u32, last: bool) -> Vec<Ask<char>> {
    vec![Ask::Stage { mark, part, content: vec!['a'], last }]
}

fn staged(parts: u32) -> Vec<Message<char>> {
    vec![Message::Staged { term: Term(2), end: LogIndex(3), parts }]
}

/// Returns a follower of replica 1 with an empty log. It has staged both parts of a snapshot, but
/// they are not durable yet.
fn receiver() -> One {
    let mut one = One::start(&trims(), 2, &[]).0;
    let first = one.hears(1, part(mark(3, 2), 0, false));
    assert_eq!((asks(&first), messages(&first)), (stages(mark(3, 2), 0, false), staged(1)));
    let last = one.hears(1, part(mark(3, 2), 1, true));
    assert_eq!((asks(&last), messages(&last)), (stages(mark(3, 2), 1, true), vec![]));
    one
}

#[test]
fn a_state_is_used_once_the_log_begins_with_it() {
    let mut one = receiver();
    assert_eq!(one.hears(1, part(mark(3, 2), 1, true)).len(), 1, "only the timer starts anew");
    assert_eq!(one.step(Input::Told(Told::Staged(mark(4, 2)))), [], "of another snapshot");
    let begins = one.step(Input::Told(Told::Staged(mark(3, 2))));
    let installs =
        |it: &Effect<Group<char>>| matches!(it, Effect::Write { write: Write::Install { .. }, .. });
    assert!(begins.iter().any(installs), "{begins:?}");
    assert_eq!(asks(&one.persist()), [Ask::Install { mark: mark(3, 2) }]);
    one.step(Input::Told(Told::Installed(LogIndex(2))));
    assert!(one.replica.is_installing());
    one.step(Input::Told(Told::Installed(LogIndex(3))));
    assert!(!one.replica.is_installing());
    assert_eq!(one.replica.applying(), LogIndex(3));
}

/// Staging restarts at the first part when a different snapshot arrives, or the same snapshot after
/// a failure.
#[test]
fn what_was_set_aside_is_of_one_snapshot() {
    let mut one = receiver();
    assert_eq!(asks(&one.hears(1, part(mark(5, 2), 0, false))), stages(mark(5, 2), 0, false));
    // A snapshot that is still incomplete is replaced too.
    assert_eq!(asks(&one.hears(1, part(mark(6, 2), 0, false))), stages(mark(6, 2), 0, false));
    one.step(Input::Told(Told::Failed(mark(6, 2))));
    assert_eq!(asks(&one.hears(1, part(mark(6, 2), 0, false))), stages(mark(6, 2), 0, false));
}

/// A staged snapshot is not installed if appends have delivered its entries in the meantime.
#[test]
fn a_log_that_holds_the_entry_needs_no_snapshot() {
    let mut one = receiver();
    one.hears(1, append(2, end(0, 0), &[1, 1, 2], 0));
    assert_eq!(one.step(Input::Told(Told::Staged(mark(3, 2)))), []);
    let known = one.hears(1, part(mark(3, 2), 0, false));
    assert_eq!(messages(&known), [appended(2, 3)]);
    assert_eq!(one.replica.commit(), LogIndex(3), "that it is committed is news");
}

#[test]
fn what_names_no_snapshot_is_ignored() {
    let nobody = SnapshotMark { members: Membership::default(), ..mark(3, 2) };
    let ahead = SnapshotMark { members_index: LogIndex(4), ..mark(3, 2) };
    for mark in [nobody, ahead, mark(0, 0), mark(3, 3), mark(3, 0)] {
        let mut one = One::start(&trims(), 2, &[]).0;
        assert_eq!(one.hears(1, part(mark, 0, false)), [], "{mark:?}");
    }
}

#[test]
fn a_follower_reports_what_its_storage_holds() {
    let mut one = One::start(&trims(), 2, &[1]).0;
    one.hears(1, append(2, end(1, 1), &[], 1));
    one.persist();
    let reports = |one: &mut One, index| {
        messages(&one.step(Input::Told(Told::Checkpointed(LogIndex(index)))))
    };
    assert_eq!(reports(&mut one, 0), []);
    assert_eq!(reports(&mut one, 1), [Message::Checkpointed { term: Term(2), index: LogIndex(1) }]);
}

/// `SNAPSHOT-4`: after a crash between writing the new log and swapping the state, recovery
/// requests the swap again.
#[test]
fn a_restart_asks_for_the_state_again() {
    for (log_replicas, asked) in [(&[][..], 1), (&[ReplicaId(0)], 0)] {
        let mut durable = disk(2, &[(1, 'a'), (1, 'b'), (2, 'c')]);
        durable.log.install(mark(5, 2));
        let config = Config { log_replicas: log_replicas.iter().copied().collect(), ..trims() };
        let (one, started) = One::recover(&config, durable);
        assert_eq!(asks(&started).len(), asked);
        assert_eq!(one.replica.is_installing(), asked == 1);
    }
}

/// An append may repeat entries that the log has already trimmed. Those entries are skipped.
#[test]
fn an_append_may_begin_before_the_log() {
    let mut durable = disk(2, &[(1, 'a'), (1, 'b')]);
    durable.log.release(LogIndex(2));
    durable.log.trim(LogIndex(2));
    let config = Config { log_replicas: ReplicaSet::default().with(ReplicaId(0)), ..trims() };
    let (mut one, _) = One::recover(&config, durable);
    one.hears(1, append(2, end(0, 0), &[1, 1, 2], 0));
    assert_eq!(one.replica.log().end(), end(3, 2));
    assert!(matches!(one.replica.log().payload(LogIndex(3)), Some(Payload::Command('a'))));
    assert!(!one.replica.is_halted());
}

/// The leader has lost committed entries that this replica has already trimmed. The replica must
/// halt, and not acknowledge the entries that follow them.
#[test]
fn another_history_is_noticed_before_it_reaches_the_start_of_the_log() {
    for (message, halts) in [
        (append(2, end(1, 1), &[1], 0), false),
        (part(mark(2, 1), 0, true), false),
        (append(2, end(1, 1), &[2], 0), true),
        (append(2, end(1, 1), &[1, 2, 2], 0), true),
        (append(2, end(2, 2), &[], 0), true),
        (part(mark(2, 2), 0, true), true),
        (part(mark(3, 2), 0, true), true),
    ] {
        let mut durable = disk(2, &[(1, 'a'), (1, 'b'), (1, 'c')]);
        durable.log.release(LogIndex(3));
        durable.log.trim(LogIndex(3));
        let config = Config { log_replicas: ReplicaSet::default().with(ReplicaId(0)), ..trims() };
        let (mut one, _) = One::recover(&config, durable);
        one.hears(1, message.clone());
        assert_eq!(one.replica.is_halted(), halts, "{message:?}");
    }
}

/// A stale rejection that arrives after the same voter's checkpoint report must not start a
/// snapshot. The model `pull-trimmed` found this case.
#[test]
fn a_late_rejection_brings_no_snapshot_to_a_voter_that_holds_what_was_trimmed() {
    let mut one = One::leads_with(&trims(), 2, &[1, 1]);
    one.persist();
    one.hears(1, appended(2, 3));
    one.step(Input::Told(Told::Applied(LogIndex(3))));
    checkpoint(&mut one, 2);
    assert_eq!(one.hears(2, rejected(2, 2, 0)), []);
}
