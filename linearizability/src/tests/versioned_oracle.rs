//! Compares the check of transactions with version numbers with an oracle that tries every serial
//! order. Uses small random histories, most of them with planted errors. Unlike those of
//! `isolation_oracle`, they have equal times, and values that differ from their versions.

use std::collections::BTreeMap;

use crate::format::json_lines;
use crate::levels::isolation::{self, History, Isolation, Listing};
use crate::{Budget, Finding, Report};
use serde_json::{Value, json};

use super::random::Random;

#[derive(Clone, Copy, Debug)]
struct Step {
    is_write: bool,
    key: u64,
    value: Option<u64>,
    version: u64,
}

#[derive(Clone, Debug)]
struct Transaction {
    invoked: u64,
    returned: u64,
    ending: &'static str,
    steps: Vec<Step>,
}

fn judge(history: &[Transaction], level: &str) -> Report {
    let mut events = Vec::new();
    for (process, it) in history.iter().enumerate() {
        for (time, kind) in [(it.invoked, "invoke"), (it.returned, it.ending)] {
            let step = |&Step { is_write, key, value, version }: &Step| {
                let f = if is_write { "w" } else { "r" };
                match kind {
                    "ok" => json!([f, key, value, version]),
                    _ => json!([f, key, value.filter(|_| is_write)]),
                }
            };
            let value: Value = it.steps.iter().map(step).collect();
            let event =
                json!({"process": process, "type": kind, "f": "txn", "value": value, "time": time});
            events.push((time, format!("{event}\n")));
        }
    }
    events.sort_by_key(|(time, _)| *time);
    let text: String = events.into_iter().map(|(_, line)| line).collect();
    let history = History::read_versioned(|each| json_lines::read(&text, each)).unwrap();
    let (level, limits) = (Isolation::named(level).unwrap(), Budget::unlimited().start());
    isolation::judge(&history, level, Listing::IfViolated, &limits).unwrap()
}

/// For each key, its value, its version if that was reported, and its greatest version so far.
type State = BTreeMap<u64, (Option<u64>, Option<u64>, u64)>;

fn execute(state: &State, transaction: &Transaction) -> Option<State> {
    let (mut state, is_known) = (state.clone(), transaction.ending == "ok");
    for &Step { is_write, key, value, version } in &transaction.steps {
        let entry = state.entry(key).or_insert((None, Some(0), 0));
        match (is_write, is_known) {
            (true, true) if version <= entry.2 => return None,
            (true, true) => *entry = (value, Some(version), version),
            (true, false) => (entry.0, entry.1) = (value, None),
            (false, true) => {
                let fits = entry.1.map_or(version > entry.2, |known| known == version);
                if !fits || entry.0 != value {
                    return None;
                }
                (entry.1, entry.2) = (Some(version), version.max(entry.2));
            }
            (false, false) => {}
        }
    }
    Some(state)
}

/// Returns whether the transactions in `left` have a serial order that starts in `state`.
fn has_order(left: &[&Transaction], is_strict: bool, state: &State) -> bool {
    let may_be_next = |at: usize| {
        let is_earlier = |it: &&Transaction| it.ending == "ok" && it.returned < left[at].invoked;
        let rest = || [&left[..at], &left[at + 1..]].concat();
        !(is_strict && left.iter().any(is_earlier))
            && execute(state, left[at]).is_some_and(|after| has_order(&rest(), is_strict, &after))
    };
    left.iter().all(|it| it.ending == "info") || (0..left.len()).any(may_be_next)
}

/// Draws the times of the transactions, and returns them in the order in which they take effect.
fn skeleton(random: &mut Random) -> Vec<Transaction> {
    let count = 3 + random.below(4);
    let draw = |_| {
        let (invoked, length) = (random.below(10), random.below(6));
        let ending = match random.below(10) {
            0 => "fail",
            1 | 2 => "info",
            _ => "ok",
        };
        let point = invoked + random.below(length + 1);
        (point, Transaction { invoked, returned: invoked + length, ending, steps: Vec::new() })
    };
    let mut drawn: Vec<_> = (0..count).map(draw).collect();
    drawn.sort_by_key(|(point, _)| *point);
    drawn.into_iter().map(|(_, transaction)| transaction).collect()
}

fn generate(random: &mut Random) -> Vec<Transaction> {
    let mut state: BTreeMap<u64, (Option<u64>, u64)> = BTreeMap::new();
    let (mut snapshots, mut fresh, damage) = (vec![(None, 0)], 0, random.below(9));
    let mut history = skeleton(random);
    for transaction in &mut history {
        let happens = match transaction.ending {
            "ok" => true,
            "fail" => random.below(10) == 0,
            _ => random.below(2) == 0,
        };
        let mut after = state.clone();
        for _ in 0..=random.below(3) {
            let (key, is_write) = (random.below(2), random.below(2) == 0);
            let entry = after.entry(key).or_insert((None, 0));
            if is_write {
                fresh += 1;
                *entry = (Some(fresh), entry.1 + 1 + random.below(2));
            }
            let (value, version) = if !is_write && random.below(8) < damage {
                snapshots[usize::try_from(random.below(99)).unwrap() % snapshots.len()]
            } else {
                *entry
            };
            transaction.steps.push(Step { is_write, key, value, version });
        }
        snapshots.extend(after.values().copied());
        if happens {
            state = after;
        }
    }
    history
}

#[test]
fn versioned_values_agree_with_trying_every_order() {
    let (mut random, cases) = (Random::new(2), super::cases(30_000));
    let (mut illegal, mut undecided) = (0, 0);
    for case in 0..cases {
        let history = generate(&mut random);
        let left: Vec<_> = history.iter().filter(|it| it.ending != "fail").collect();
        for (level, is_strict) in [("strict-serializable", true), ("serializable", false)] {
            let is_legal = has_order(&left, is_strict, &State::new());
            illegal += u64::from(!is_legal && is_strict);
            let report = judge(&history, level);
            if matches!(report.finding, Finding::Undecided { .. }) {
                assert!(history.iter().any(|it| it.ending == "info"), "case {case}: {history:#?}");
                undecided += 1;
            } else {
                let found = matches!(report.finding, Finding::Legal(_));
                assert_eq!(found, is_legal, "case {case}, {level}: {history:#?} {report:#?}");
            }
        }
    }
    println!("{illegal} illegal of {cases}, {undecided} undecided");
    assert!(illegal >= cases * 3 / 10 && illegal <= cases * 7 / 10, "{illegal}");
    assert!(undecided <= cases / 100, "{undecided}");
}

fn read(key: u64, version: u64) -> Step {
    Step { is_write: false, key, value: None, version }
}

fn write(key: u64, version: u64) -> Step {
    Step { is_write: true, ..read(key, version) }
}

fn committed(invoked: u64, steps: &[Step]) -> Transaction {
    Transaction { invoked, returned: invoked + 1, ending: "ok", steps: steps.to_vec() }
}

/// Returns the name of the worst anomaly, and the length of its cycle.
fn worst(history: &[Transaction], level: &str) -> (String, usize) {
    let anomaly = judge(history, level).anomalies.swap_remove(0);
    (anomaly.name, anomaly.cycle.len())
}

#[test]
fn the_worst_class_comes_first_and_is_shown_by_shortest_cycles() {
    // There are two write cycles, of three transactions and of two. The latter two also form a read
    // cycle, which is less severe.
    let circles = [
        committed(1, &[write(0, 1), write(1, 2)]),
        committed(1, &[write(1, 1), write(2, 2)]),
        committed(1, &[write(2, 1), write(0, 2)]),
        committed(1, &[write(3, 1), write(4, 2), write(5, 1), read(6, 1)]),
        committed(1, &[write(4, 1), write(3, 2), write(6, 1), read(5, 1)]),
    ];
    let found = judge(&circles, "serializable").anomalies;
    let found: Vec<_> = found.iter().map(|it| (it.name.as_str(), it.cycle.len())).collect();
    assert_eq!(found[..2], [("G0", 3), ("G0", 2)]);
    // A cycle of four anti-dependencies, with no shorter cycle.
    let skew = [0, 1, 2, 3].map(|key| committed(1, &[read(key, 0), write((key + 1) % 4, 1)]));
    assert_eq!(worst(&skew, "serializable"), ("G2-item".to_owned(), 4));
}

#[test]
fn a_removal_of_unknown_outcome_explains_the_version_that_somebody_read() {
    let removed = Transaction { ending: "info", ..committed(1, &[write(0, 1)]) };
    let history = [removed, committed(2, &[read(0, 1)])];
    assert_eq!(judge(&history, "strict-serializable").finding.name(), "legal");
    assert_eq!(worst(&history[1..], "strict-serializable").0, "garbage-read");
}

/// Ruling out a class of cycle must take one pass over the edges, not one search from each
/// transaction, which would take minutes here.
#[test]
fn one_stale_read_after_a_long_history_is_found_at_once() {
    let mut history: Vec<_> = (0..50_000).map(|at| committed(at * 10, &[write(at, 1)])).collect();
    history.push(committed(500_000, &[read(0, 0)]));
    assert_eq!(worst(&history, "strict-serializable"), ("G-single-realtime".to_owned(), 2));
}
