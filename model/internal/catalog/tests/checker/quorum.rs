//! Tests of the quorum register. Its small models hold with their pinned counts, and the models
//! that must fail do fail.

use ringleader_catalog::protocols::quorum;
use ringleader_catalog::protocols::quorum::guarantees::Guarantee;
use ringleader_catalog::protocols::quorum::table::{
    Cell, Clients, Explored, Mode, cells, markdown,
};
use ringleader_engine::check::{Listed, Options, Verdict};
use ringleader_protocols::leaderless::quorum::Placement;

fn cell(n: u8, r: u8, w: u8, clients: Clients, mode: Mode) -> Explored {
    Cell { n, r, w, placement: Placement::Strict, clients, mode }.explore()
}

#[test]
fn the_models_hold_with_the_pinned_counts() {
    for entry in quorum::catalog::quick() {
        let report = entry.spec().check(&Options::default(), &mut |_| ());
        assert!(matches!(report.verdict, Verdict::Holds), "{}: {:?}", entry.name, report.verdict);
        assert_eq!(report.states, entry.pinned, "{}", entry.name);
    }
}

#[test]
fn what_must_fail_fails_and_its_trace_can_be_replayed() {
    for entry in quorum::catalog::refuted() {
        let report = entry.spec().check(&Options::default(), &mut |_| ());
        let Verdict::Violated { property, trace } = report.verdict else {
            panic!("{}: {:?}", entry.name, report.verdict);
        };
        assert_eq!(Some(property), entry.expected, "{}", entry.name);
        let replayed = entry.spec().replay(&trace).unwrap();
        assert!(replayed.violated.contains(&property), "{}", entry.name);
    }
}

/// R + W > N does not make a register linearizable, with one writer or two.
#[test]
fn the_textbook_claim_is_refuted() {
    let one = cell(2, 1, 2, Clients::OneWriter, Mode::NoRepair);
    assert_eq!(one.strongest(), [Guarantee::Regular]);
    let abd = cell(2, 2, 1, Clients::TwoWriters, Mode::AskFirst);
    assert_eq!(abd.strongest(), [Guarantee::Linearizable]);
    let write_back = cell(2, 2, 1, Clients::TwoWriters, Mode::Blocking);
    assert!(!write_back.holds(Guarantee::Regular));
}

#[test]
fn the_table_for_a_single_copy_has_the_known_rows() {
    let explored: Vec<Explored> = cells(1).into_iter().map(Cell::explore).collect();
    let table = markdown(&explored);
    let rows: Vec<_> = table.lines().filter(|line| line.starts_with("| 1 1 1 |")).collect();
    let row = |cells: [String; 4]| format!("| 1 1 1 | {} |", cells.join(" | "));
    let strong = || "linearizable".to_owned();
    let weak = |guarantee, steps| format!("eventual; {guarantee} violated in {steps}");
    let stale = || weak("read-your-writes", 9);
    let expected = [
        row([strong(), strong(), strong(), strong()]),
        row([stale(), stale(), stale(), strong()]),
        row([9, 9, 9, 10].map(|steps| weak("monotonic", steps))),
    ];
    assert_eq!(rows, expected);
}
