//! Tests with synthetic recordings, each of which is a correct run of three replicas followed by
//! one wrong step.

use crate::prove;
use ringleader_core::group::{
    Config, Durable, Entry, Group, Membership, Message, Payload, SnapshotMark, Write,
};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, Term, Tick};
use ringleader_core::machine::{Effects, Machine, Recovered};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, PeerId};
use ringleader_wire::full_recording::{Event, Header, State, encode_start, encode_turn};
use std::fs;
use tempfile::TempDir;

const TERM: Term = Term(1);
const LEADER: ReplicaId = ReplicaId(0);
const FOLLOWER: ReplicaId = ReplicaId(1);
/// The commands of the two entries that the leader commits.
const COMMANDS: [u32; 2] = [11, 12];

type Turns = Vec<Vec<Event>>;

fn end(index: u64) -> LogEnd {
    LogEnd { term: Term(index.min(1)), index: LogIndex(index) }
}

fn entries(commands: &[u32]) -> Vec<Entry<u32>> {
    commands.iter().map(|it| Entry { term: TERM, payload: Payload::Command(*it) }).collect()
}

fn append(after: u64, commands: &[u32], commit: u64) -> Message<u32> {
    let (prev, entries) = (end(after), entries(commands));
    Message::Append { term: TERM, prev, entries, commit: LogIndex(commit) }
}

fn logged(io: u64, write: Write<u32>) -> Event {
    Event::Logged(IoNumber(io), write)
}

fn synced(io: u64) -> Event {
    Event::Synced(IoNumber(io))
}

fn ballot(term: u64, vote: Option<ReplicaId>) -> Write<u32> {
    Write::Ballot { term: Term(term), vote }
}

fn trim(upto: u64) -> Write<u32> {
    Write::Trim { upto: LogIndex(upto) }
}

fn mark(index: u64, voters: u8) -> SnapshotMark {
    let members = Membership { voters: ReplicaSet::first(voters), ..Membership::default() };
    SnapshotMark { end: end(index), members_index: LogIndex((voters != 3).into()), members }
}

fn disk(vote: Option<ReplicaId>, commands: &[u32]) -> Durable<u32> {
    let mut disk = Durable { term: TERM, vote, ..Durable::default() };
    for entry in entries(commands) {
        disk.log.append(entry);
    }
    disk
}

fn started(id: ReplicaId, disk: Durable<u32>) -> Event {
    Event::Started(PeerId::new(id, 0), disk.into())
}

/// Returns the event that records a follower's state in term 1, with a log of this length, as
/// modified by `change`.
fn reached(length: u64, change: impl FnOnce(&mut State)) -> Event {
    let config = Config::new(FOLLOWER, ReplicaSet::first(3));
    let new = Group::recover(&config, Recovered::default(), Tick(0), &mut Effects::new());
    let mut state = State::of(&new, LogIndex::ZERO);
    (state.term, state.vote, state.end) = (TERM, Some(LEADER), end(length));
    change(&mut state);
    Event::Reached(state)
}

/// Returns the event that records a state with both entries in the log.
fn progressed(is_leader: bool, commit: u64, applied: u64) -> Event {
    reached(2, |it| {
        (it.is_leader, it.commit, it.applied) = (is_leader, LogIndex(commit), LogIndex(applied));
    })
}

/// Returns a run in which replica 0 leads term 1, and commits two entries together with replica 1.
/// Replica 1 does not learn of the commit.
fn correct_run() -> [Turns; 3] {
    let ask = Message::RequestVote { term: TERM, log_end: end(0), by_transfer: false };
    let vote = Message::Vote { term: TERM };
    let acknowledgement = Message::Appended { term: TERM, matched: LogIndex(2) };
    let push = append(0, &COMMANDS, 0);
    let write = Write::Append { after: LogIndex::ZERO, entries: entries(&COMMANDS) };
    let mut turns = [0, 1, 2].map(|id| {
        let new = reached(0, |it| (it.term, it.vote) = (Term(0), None));
        vec![vec![started(ReplicaId(id), Durable::default())], vec![new]]
    });
    turns[0].extend([
        vec![logged(1, ballot(1, Some(LEADER))), reached(0, |_| {})],
        vec![synced(1), Event::Sent(FOLLOWER, ask.clone())],
        vec![
            Event::Received(FOLLOWER, vote.clone()),
            logged(2, write.clone()),
            Event::Sent(FOLLOWER, push.clone()),
            Event::Sent(FOLLOWER, Message::Confirm { term: TERM, round: 1 }),
            progressed(true, 0, 0),
        ],
        vec![synced(2)],
        vec![Event::Received(FOLLOWER, acknowledgement.clone()), progressed(true, 2, 1)],
        [FOLLOWER, ReplicaId(2)].map(|to| Event::Sent(to, append(2, &[], 2))).into(),
        vec![Event::Sent(FOLLOWER, Message::Trim { term: TERM, end: end(1) })],
    ]);
    turns[1].extend([
        vec![Event::Received(LEADER, ask), logged(1, ballot(1, Some(LEADER))), reached(0, |_| {})],
        vec![synced(1), Event::Sent(LEADER, vote)],
        vec![Event::Received(LEADER, push), logged(2, write), progressed(false, 0, 0)],
        vec![synced(2), Event::Sent(LEADER, acknowledgement)],
    ]);
    turns
}

/// Returns a turn in which the follower learns of the commit.
fn learns(commit: u64, applied: u64) -> Vec<Event> {
    vec![Event::Received(LEADER, append(2, &[], 2)), progressed(false, commit, applied)]
}

/// Checks the correct run, extended by more turns of one replica. A turn with a `Started` event
/// begins a new process.
#[track_caller]
fn judge(id: ReplicaId, more: Turns, code: i32) -> String {
    let (mut run, directory) = (correct_run(), TempDir::new().unwrap());
    run[usize::from(id.0)].extend(more);
    for (node, turns) in (0..).zip(run) {
        let processes = turns.chunk_by(|_, next| !matches!(next[0], Event::Started(..)));
        for (process, turns) in (1..).zip(processes) {
            let in_group = |it: &[Event]| it.iter().map(|it| (GroupId(0), it.clone())).collect();
            let header = Header::new(ReplicaId(node).into(), process, Some(node.into()));
            let mut bytes = encode_start(&header, &in_group(&turns[0])).unwrap();
            bytes.extend(turns[1..].iter().flat_map(|it| encode_turn(&in_group(it)).unwrap()));
            let file = directory.path().join(format!("node-{node}-{process}.recording"));
            fs::write(file, bytes).unwrap();
        }
    }
    prove(&["--recordings", directory.path().to_str().unwrap()], code)
}

#[track_caller]
fn is_wrong(id: ReplicaId, more: Turns, cause: &str) {
    let said = judge(id, more, 1);
    assert!(said.contains(cause), "{said}");
}

#[test]
fn correct_steps_hold() {
    let faithful = started(FOLLOWER, disk(Some(LEADER), &COMMANDS));
    judge(FOLLOWER, vec![vec![faithful.clone()], vec![progressed(false, 0, 0)]], 0);
    judge(FOLLOWER, vec![learns(2, 2), vec![logged(3, trim(2))], vec![synced(3)]], 0);

    // A write that was not reported as durable may be lost or kept.
    let later =
        vec![logged(3, ballot(2, None)), reached(2, |it| (it.term, it.vote) = (Term(2), None))];
    let kept = started(FOLLOWER, Durable { term: Term(2), ..disk(None, &COMMANDS) });
    judge(FOLLOWER, vec![later.clone(), vec![faithful]], 0);
    judge(FOLLOWER, vec![later, vec![kept]], 0);

    // A log replica applies nothing, and trims what the leader allows.
    let allowed = Event::Received(LEADER, Message::Trim { term: TERM, end: end(1) });
    judge(FOLLOWER, vec![learns(2, 0), vec![allowed, logged(3, trim(1))]], 0);

    // A log replica may restart with committed entries left on disk and not loaded. A storage
    // replica must have applied such entries.
    let mut released = disk(Some(LEADER), &COMMANDS);
    released.log.release(LogIndex(2));
    let restart = vec![started(FOLLOWER, released)];
    judge(FOLLOWER, vec![learns(2, 0), restart.clone()], 0);
    let said = judge(FOLLOWER, vec![learns(2, 1), restart], 3);
    assert!(said.contains("which it has never applied"), "{said}");
}

#[test]
fn a_restart_recovers_exactly_what_was_durable() {
    let mut reconfigured = Durable { term: TERM, vote: Some(LEADER), ..Durable::default() };
    reconfigured.log.install(mark(2, 2));
    for (found, cause) in [
        (disk(Some(LEADER), &[11, 99]), "another entry 2"),
        (disk(Some(LEADER), &[99, 12]), "another entry 1"),
        (disk(Some(LEADER), &[11]), "a log up to 1@t1"),
        (disk(None, &COMMANDS), "with no vote"),
        (disk(Some(ReplicaId(2)), &COMMANDS), "with a vote for replica 2"),
        (reconfigured, "another configuration"),
    ] {
        is_wrong(FOLLOWER, vec![vec![started(FOLLOWER, found)]], cause);
    }

    let write = Write::Append { after: LogIndex(2), entries: entries(&[13]) };
    let state =
        reached(3, |it| (it.is_leader, it.commit, it.applied) = (true, LogIndex(2), LogIndex(1)));
    let mut released = disk(Some(LEADER), &[11, 12, 13]);
    released.log.release(LogIndex(3));
    let turns =
        vec![vec![logged(3, write), state], vec![synced(3)], vec![started(LEADER, released)]];
    is_wrong(LEADER, turns, "without entry 3, which it has never applied");
}

#[test]
fn a_restart_that_an_unrecorded_process_explains_is_void() {
    let mut released = disk(Some(LEADER), &COMMANDS);
    released.log.release(LogIndex(2));
    let later = Durable { term: Term(2), ..disk(None, &COMMANDS) };
    for found in [disk(Some(LEADER), &[11, 12, 13]), later, released] {
        let said = judge(FOLLOWER, vec![vec![started(FOLLOWER, found)]], 3);
        assert!(said.contains("the recordings are incomplete"), "{said}");
    }
}

#[test]
fn a_vote_lasts_as_long_as_its_term() {
    for vote in [None, Some(ReplicaId(2))] {
        let state = reached(2, |it| it.vote = vote);
        is_wrong(FOLLOWER, vec![vec![state.clone()]], "but has written a vote for replica 0");
        is_wrong(FOLLOWER, vec![vec![logged(3, ballot(1, vote)), state]], "it replaces a vote");
    }
}

#[test]
fn a_replica_applies_what_is_committed_and_trims_what_it_has_applied() {
    let mut trimmed = disk(Some(LEADER), &COMMANDS);
    trimmed.log.release(LogIndex(2));
    trimmed.log.trim(LogIndex(2));
    let forgets = vec![
        learns(2, 2),
        vec![logged(3, trim(2)), synced(3)],
        vec![started(FOLLOWER, trimmed)],
        vec![progressed(false, 2, 1)],
    ];
    for (turns, cause) in [
        (vec![vec![progressed(false, 0, 1)]], "it applies entry 1"),
        (vec![learns(2, 3)], "it applies entry 3"),
        (vec![learns(2, 2), learns(2, 1)], "its state goes back"),
        (vec![learns(2, 0), learns(1, 0)], "its commit index falls"),
        (vec![vec![logged(3, trim(1))]], "it trims entry 1, which is not committed"),
        (vec![learns(2, 0), vec![logged(3, trim(2))]], "which it has not applied"),
        (vec![learns(2, 1), vec![logged(3, trim(2))]], "which it has not applied"),
        (forgets, "which it has not applied"),
    ] {
        is_wrong(FOLLOWER, turns, cause);
    }
    is_wrong(LEADER, vec![vec![progressed(true, 1, 1)]], "`never_falls`");
}

#[test]
fn a_replica_applies_only_what_is_on_its_disk() {
    let write = Write::Append { after: LogIndex::ZERO, entries: entries(&COMMANDS) };
    let mut hasty = vec![logged(1, ballot(1, Some(LEADER))), logged(2, write)];
    hasty.extend(learns(2, 2));
    is_wrong(ReplicaId(2), vec![hasty], "which is not on its disk");
}

#[test]
fn a_message_says_only_what_has_happened() {
    let snapshot =
        |mark| Message::SnapshotPart { term: TERM, mark, part: 0, last: true, content: Vec::new() };
    let pulled = Message::Pulled {
        term: TERM,
        prev: end(1),
        entries: entries(&[99]),
        log_end: end(2),
        commit: LogIndex::ZERO,
    };
    for (id, message, cause) in [
        (LEADER, append(1, &[99], 0), "not in its log"),
        (LEADER, append(2, &[13], 0), "not in its log"),
        (LEADER, append(2, &[], 3), "treats entry 3 as committed"),
        (LEADER, Message::Trim { term: TERM, end: end(3) }, "treats entry 3 as committed"),
        (LEADER, snapshot(mark(3, 3)), "no leader has committed"),
        (LEADER, snapshot(mark(2, 2)), "its configuration is not"),
        (FOLLOWER, append(2, &[], 0), "which it has not led"),
        (FOLLOWER, Message::TakeOver { term: TERM }, "which it has not led"),
        (FOLLOWER, Message::Confirm { term: TERM, round: 2 }, "which it has not led"),
        (FOLLOWER, Message::Confirmed { term: TERM, round: 2 }, "no leader has started"),
        (FOLLOWER, Message::Checkpointed { term: TERM, index: LogIndex(1) }, "treats entry 1"),
        (FOLLOWER, Message::NewerTerm { term: Term(2) }, "the later term 2"),
        (FOLLOWER, pulled, "no leader has had"),
    ] {
        is_wrong(id, vec![vec![Event::Sent(ReplicaId(2), message)]], cause);
    }

    let later =
        vec![logged(3, ballot(2, None)), reached(2, |it| (it.term, it.vote) = (Term(2), None))];
    let stale = Event::Sent(LEADER, Message::Confirmed { term: TERM, round: 1 });
    is_wrong(FOLLOWER, vec![later, vec![stale]], "`no_later_term`");
}

#[test]
fn a_halt_is_a_violation_even_if_its_turn_cannot_be_replayed() {
    let halt = vec![Event::Halted("COMMIT-3".to_owned())];
    let unsent = vec![Event::Received(LEADER, append(2, &[13], 0))];
    is_wrong(FOLLOWER, vec![halt.clone()], "halts on \"COMMIT-3\"");
    is_wrong(FOLLOWER, vec![unsent, halt], "halts on \"COMMIT-3\"");
}
