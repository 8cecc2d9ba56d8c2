//! [`Log::is_sound`] accepts consistent logs and rejects inconsistent ones.

use super::*;
use crate::quorum::ReplicaSet;
use alloc::vec;

fn members(count: u8) -> Membership {
    Membership { voters: ReplicaSet::first(count), ..Membership::default() }
}

/// Returns a log with entries 2 to 5, whose terms are 1, 1, 2 and 2. Entry 1 is trimmed, and only
/// entries 4 and 5 still have their payloads.
fn sound() -> Log<char> {
    let mut log = Log::default();
    let payloads =
        [Payload::NoOp, Payload::Members(members(3)), Payload::Command('a'), Payload::NoOp];
    for (term, payload) in [1, 1, 1, 2].into_iter().zip(payloads) {
        log.append(Entry { term: Term(term), payload });
    }
    log.append(Entry { term: Term(2), payload: Payload::Members(members(4)) });
    log.release(LogIndex(3));
    log.trim(LogIndex(1));
    log
}

#[test]
fn a_log_that_was_written_by_us_is_sound() {
    assert!(sound().is_sound() && Log::<char>::default().is_sound());
    let mut log = sound();
    log.release(LogIndex(5));
    log.trim(LogIndex(5));
    assert!(log.is_sound(), "all of it is gone");
    assert_eq!(log.end(), LogEnd { term: Term(2), index: LogIndex(5) });
    log.append(Entry { term: Term(2), payload: Payload::Command('b') });
    assert!(log.is_sound() && log.term_at(LogIndex(6)) == Some(Term(2)));
}

/// A function that corrupts a valid log.
type Change<'a> = &'a dyn Fn(&mut Log<char>);

/// Each change violates exactly one of the conditions that a valid log must meet.
#[test]
fn a_log_whose_parts_do_not_fit_is_none() {
    let run = |first, term| Run { first: LogIndex(first), term: Term(term) };
    let changes: [(&str, Change<'_>); 14] = [
        ("begins too early", &|log| log.runs[0].first = LogIndex(1)),
        ("begins with a gap", &|log| log.runs[0].first = LogIndex(3)),
        ("begins in an earlier term", &|log| log.start.term = Term(2)),
        ("two runs at one index", &|log| log.runs = vec![run(2, 1), run(4, 2), run(4, 3)]),
        ("runs go back", &|log| log.runs = vec![run(2, 1), run(4, 2), run(3, 3)]),
        ("two runs of one term", &|log| log.runs = vec![run(2, 1), run(4, 1)]),
        ("terms go back", &|log| log.runs = vec![run(2, 3), run(4, 2)]),
        ("a run after the end", &|log| log.runs = vec![run(2, 1), run(6, 2)]),
        ("begins above what is released", &|log| {
            log.start.index = LogIndex(4);
            log.runs = vec![run(5, 2)];
        }),
        ("two configurations at one index", &|log| log.members[1].0 = LogIndex(2)),
        ("configurations go back", &|log| log.members[1].0 = LogIndex(1)),
        ("a configuration after the end", &|log| log.members[1].0 = LogIndex(6)),
        ("ends where it does not begin", &|log| log.runs.clear()),
        ("more entries than there can be", &|log| log.released = LogIndex(u64::MAX)),
    ];
    for (what, change) in changes {
        let mut log = sound();
        change(&mut log);
        assert!(!log.is_sound(), "{what}: {log:?}");
    }
}

/// When a configuration entry is truncated, the previous configuration takes effect again.
#[test]
fn configurations_are_truncated_with_their_entries() {
    let mut log = sound();
    assert_eq!(log.members(), Some((LogIndex(5), members(4))));
    log.truncate(LogIndex(4));
    assert_eq!(log.members(), Some((LogIndex(2), members(3))));
    assert!(log.is_sound());
}

#[test]
fn another_type_of_commands_changes_nothing_else() {
    let mut log = sound();
    log.append(Entry { term: Term(3), payload: Payload::Command('b') });
    let numbered = log.clone().map(&mut u32::from);
    assert_eq!(numbered.payload(LogIndex(6)), Some(&Payload::Command(u32::from('b'))));
    let back = numbered.map(&mut |it| char::from_u32(it).unwrap());
    assert_eq!(back, log);
}
