//! Tests of the validator. They build a small correct run, and modify it to violate each check in
//! turn.

use super::join::Join;
use super::report::{Check, Report, Verdict};
use ringleader_core::group::{Durable, Entry, Message, Payload, Write};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, NodeId, PeerId};
use ringleader_wire::codec;
use ringleader_wire::full_recording::{
    Digest, Event, Header, ReadError, Reader, Turn, encode_start, encode_turn,
};

/// The header and the events of each process. Each event forms its own turn.
type Run = Vec<(Header, Vec<Event>)>;

fn end(term: u64, index: u64) -> LogEnd {
    LogEnd { term: Term(term), index: LogIndex(index) }
}

fn entry(term: u64, command: Digest) -> Entry<Digest> {
    Entry { term: Term(term), payload: Payload::Command(command) }
}

fn started(slot: u8, (term, vote): (u64, Option<u8>), entries: &[Entry<Digest>]) -> Event {
    let mut disk = Durable { term: Term(term), vote: vote.map(ReplicaId), ..Durable::default() };
    for entry in entries {
        disk.log.append(entry.clone());
    }
    Event::Started(PeerId::new(ReplicaId(slot), 0), Box::new(disk))
}

fn hard_state(io: u64, term: u64, vote: Option<u8>) -> Event {
    Event::Logged(IoNumber(io), Write::Ballot { term: Term(term), vote: vote.map(ReplicaId) })
}

fn append(io: u64, after: u64, entry: Entry<Digest>) -> Event {
    Event::Logged(IoNumber(io), Write::Append { after: LogIndex(after), entries: vec![entry] })
}

fn synced(io: u64) -> Event {
    Event::Synced(IoNumber(io))
}

fn vote(term: u64) -> Message<Digest> {
    Message::Vote { term: Term(term) }
}

fn acknowledgement() -> Message<Digest> {
    Message::Appended { term: Term(1), matched: LogIndex(1) }
}

/// Returns the event in which a replica is the leader of three voters and has applied everything
/// that it has committed.
fn leads(slot: u8, term: u64, end: LogEnd, commit: u64) -> Event {
    // `State` has no constructor outside a replica, so decode one from its fields.
    let fields = (term, Some(slot), true, ReplicaSet::first(3), end, commit, commit);
    Event::Reached(codec::decode(&codec::encode(&fields, 100).unwrap(), 100).unwrap())
}

fn header(node: u64, process: u64) -> Header {
    Header::new(NodeId(node), process, Some(node))
}

/// Returns a correct run. Node 0 leads term 1 and commits an entry together with node 1. Node 0
/// then restarts and elects node 1 for term 2.
fn run() -> Run {
    let [zero, one] = [0, 1].map(ReplicaId);
    let leader = vec![
        started(0, (0, None), &[]),
        hard_state(1, 1, Some(0)),
        synced(1),
        Event::Received(one, vote(1)),
        append(2, 0, entry(1, 7)),
        leads(0, 1, end(1, 1), 0),
        synced(2),
        Event::Received(one, acknowledgement()),
        leads(0, 1, end(1, 1), 1),
    ];
    let restarted = vec![
        started(0, (1, Some(0)), &[entry(1, 7)]),
        hard_state(1, 2, Some(1)),
        synced(1),
        Event::Sent(one, vote(2)),
    ];
    let follower = vec![
        started(1, (0, None), &[]),
        hard_state(1, 1, Some(0)),
        synced(1),
        Event::Sent(zero, vote(1)),
        append(2, 0, entry(1, 7)),
        synced(2),
        Event::Sent(zero, acknowledgement()),
        hard_state(3, 2, Some(1)),
        synced(3),
        Event::Received(zero, vote(2)),
        leads(1, 2, end(1, 1), 1),
    ];
    vec![(header(0, 1), leader), (header(0, 2), restarted), (header(1, 1), follower)]
}

fn report_after(change: impl FnOnce(&mut Run)) -> Report {
    let (mut run, mut join) = (run(), Join::default());
    change(&mut run);
    for (header, events) in run {
        join.begin(header);
        if events.is_empty() {
            join.turn(Turn::new()).unwrap();
        }
        for event in events {
            join.turn(vec![(GroupId(0), event)]).unwrap();
        }
    }
    join.finish()
}

#[track_caller]
fn assert_violated(check: Check, words: &str, change: impl FnOnce(&mut Run)) {
    let report = report_after(change);
    let violation = report.tally(check).violation.as_deref().unwrap_or_default();
    assert!(violation.contains(words), "{report}");
    assert_eq!(report.conclusion().0, Verdict::Violated);
}

#[track_caller]
fn assert_verdict(verdict: Verdict, words: &str, change: impl FnOnce(&mut Run)) {
    let (found, summary) = report_after(change).conclusion();
    assert!(found == verdict && summary.contains(words), "{found:?}: {summary}");
}

/// Returns the recording of a third node, which starts in term 1 and has these events.
fn third(events: &[Event]) -> (Header, Vec<Event>) {
    (header(2, 1), [&[started(2, (1, None), &[])], events].concat())
}

#[test]
fn the_run_exercises_every_check_and_holds() {
    let report = report_after(|_| ());
    assert_eq!(report.conclusion().0, Verdict::Holds, "{report}");
    assert!(Check::ALL.iter().all(|check| report.tally(*check).checked > 0), "{report}");
}

#[test]
fn a_send_before_the_sync_is_a_violation() {
    let words =
        "node 1, process 1, event 6, group 0: it sends replica 0 an acknowledgement of entry 1";
    assert_violated(Check::Promise, words, |run| run[2].1.swap(5, 6));
    assert_violated(Check::Promise, "its vote in term 1", |run| run[2].1.swap(2, 3));
}

#[test]
fn an_unwritten_vote_is_a_violation() {
    assert_violated(Check::Promise, "term 1, no vote", |run| run[2].1[1] = hard_state(1, 1, None));
    assert_violated(Check::Written, "term 1, no vote", |run| run[0].1[1] = hard_state(1, 1, None));
    assert_violated(Check::Written, "does not follow", |run| {
        run[0].1[4] = append(2, 5, entry(1, 7));
    });
}

#[test]
fn a_restart_must_recover_what_was_reported_and_may_recover_more() {
    let recovers =
        |vote, entries: Vec<_>| move |run: &mut Run| run[1].1[0] = started(0, (1, vote), &entries);
    assert_violated(Check::Restart, "no vote", recovers(None, vec![entry(1, 7)]));
    assert_violated(Check::Restart, "up to entry 0", recovers(Some(0), Vec::new()));
    assert_violated(Check::Restart, "other entries", recovers(Some(0), vec![entry(1, 8)]));
    assert_violated(Check::Restart, "is lost", |run| run[1].1.clear());
    for entries in [vec![entry(1, 7)], vec![entry(1, 7), entry(1, 8)]] {
        assert_verdict(Verdict::Holds, "", |run| {
            run[0].1.push(append(3, 1, entry(1, 8)));
            recovers(Some(0), entries)(run);
        });
    }
    // A repair gives the node another store.
    assert_verdict(Verdict::Holds, "", |run| {
        run[1].0.store = Some(9);
        recovers(Some(0), Vec::new())(run);
    });
    assert_verdict(Verdict::Holds, "", |run| {
        run[1].1.push(Event::Removed);
        run.insert(2, (header(0, 3), Vec::new()));
    });
}

#[test]
fn rafts_invariants_are_checked_across_the_nodes() {
    let elected =
        |term| [hard_state(1, term, Some(2)), synced(1), Event::Received(ReplicaId(1), vote(term))];
    let leader = |term| third(&[&elected(term)[..], &[leads(2, term, end(0, 0), 0)]].concat());
    assert_violated(Check::Election, "also led at node 0", |run| run.push(leader(1)));
    assert_violated(Check::Election, "votes of a majority", |run| drop(run[0].1.remove(3)));
    assert_violated(Check::Election, "votes for replicas 0 and 2", |run| {
        run[2].1.insert(4, Event::Sent(ReplicaId(2), vote(1)));
    });
    assert_violated(Check::LogMatching, "other content on node 0", |run| {
        run[2].1[4] = append(2, 0, entry(1, 8));
    });
    assert_violated(Check::LogMatching, "follows another entry", |run| {
        run[2].1.push(append(4, 1, entry(2, 9)));
        run.push(third(&[append(1, 0, entry(2, 8)), append(2, 1, entry(2, 9))]));
    });
    assert_violated(Check::Majority, "before a majority", |run| run[0].1.swap(7, 8));
    assert_violated(Check::Majority, "truncates entry 1", |run| {
        run[2].1.insert(7, append(3, 0, entry(1, 7)));
    });
    assert_violated(Check::Apply, "applies entry 1", |run| drop(run[0].1.remove(6)));
    assert_violated(Check::LeaderComplete, "without the committed entry 1", |run| {
        run.push(leader(3));
    });
    assert_violated(Check::CommitsAgree, "node 0 one of term 1", |run| {
        run.push(third(&[append(1, 0, entry(3, 8)), leads(2, 3, end(3, 1), 1)]));
    });
    assert_verdict(Verdict::Violated, "a halt at node 1", |run| {
        run[2].1.push(Event::Halted("LOG-1".to_owned()));
    });
}

#[test]
fn incomplete_recordings_have_no_verdict() {
    assert_verdict(Verdict::Void, "replica 1 has not recorded", |run| drop(run.pop()));
    assert_verdict(Verdict::Void, "before process 3 of node 0", |run| run[1].0.process = 3);
    assert_verdict(Verdict::Void, "not recorded", |run| {
        run[1].1[0] = started(0, (2, None), &[entry(1, 7)]);
    });
    assert_verdict(Verdict::Void, "no leader has committed", |run| *run = vec![third(&[])]);
}

#[test]
fn a_torn_end_is_ignored_and_any_other_change_is_refused() {
    let (header, events) = run().remove(0);
    let turns: Vec<Turn> = events.into_iter().map(|event| vec![(GroupId(0), event)]).collect();
    let start = encode_start(&header, &turns[0]).unwrap();
    let file = [start.clone(), encode_turn(&turns[1]).unwrap()].concat();
    let read = |bytes: &[u8]| -> Result<Vec<Turn>, ReadError> {
        let (found, mut reader) = Reader::open(bytes)?;
        assert_eq!(found, header);
        std::iter::from_fn(|| reader.turn().transpose()).collect()
    };
    assert_eq!(read(&file).unwrap(), turns[..2]);
    for length in start.len()..file.len() {
        assert_eq!(read(&file[..length]).unwrap(), turns[..1]);
    }
    for at in 0..file.len() {
        let mut file = file.clone();
        file[at] ^= 2;
        assert!(read(&file).is_err(), "byte {at} is under no checksum");
    }
}
