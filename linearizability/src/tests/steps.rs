//! Pins the exact number of model steps that a search takes, and the bytes that it reports. The
//! verdict does not depend on the rules of the search, so only these numbers show that each rule
//! still works. After a deliberate change to the search, copy the numbers that the test prints.

use std::fs;

use super::generator::{Mix, Shape, generate};
use crate::format::texts::Texts;
use crate::format::{Format, read_with};
use crate::{
    Budget, Cell, CellAction, KeyValue, Model, Operation, Rules, Token, Verdict, check_and_count,
};

/// Whether a history is legal, the number of model steps, and the peak number of bytes.
type Found = (bool, u64, u64);

fn steps<M: Model>(history: &[Operation<M::Action>], model: &M, rules: Rules) -> Found {
    let budget = Budget::steps(1_000_000).with_rules(rules);
    let (verdict, cost) = check_and_count(history, model, &budget);
    match verdict {
        Verdict::Legal(_) => (true, cost.steps, cost.peak_bytes),
        Verdict::Illegal(_) => (false, cost.steps, cost.peak_bytes),
        Verdict::Undecided(undecided) => panic!("{} ran out", undecided.reason),
    }
}

fn compare(found: &[(String, Found)], expected: &[(&str, Found)]) {
    let found: Vec<(&str, Found)> =
        found.iter().map(|(name, found)| (name.as_str(), *found)).collect();
    assert_eq!(found, expected, "found {found:?}");
}

/// Appends a write of a new value, a write that overwrites it, and a stale read of the new value.
fn add_stale_read(history: &mut Vec<Operation<CellAction>>) {
    let end = history.iter().filter_map(|operation| operation.returned).max().unwrap_or(0);
    let at = |place: u64, action| {
        Operation::new(99, action, end + 10 * place, Some(end + 10 * place + 1))
    };
    let (key, value) = (Token::from(0), Token::from(77));
    history.push(at(1, CellAction::put(key, value)));
    history.push(at(2, CellAction::put(key, Token::from(1))));
    history.push(at(3, CellAction::get(key, Some(value))));
}

#[test]
fn registers_of_few_values_take_so_many_steps() {
    let shape = |operations, processes, unknown_per_thousand, swaps_percent, bursts| Shape {
        bursts,
        mix: Mix::Registers { swaps_percent, tells: false },
        ..Shape::ambiguous(operations, processes, unknown_per_thousand)
    };
    let mut found = Vec::new();
    for (name, shape) in [
        ("all known", shape(1_000, 15, 0, 10, false)),
        ("few unknown", shape(1_000, 15, 5, 10, false)),
        ("some unknown", shape(1_000, 15, 20, 10, false)),
        ("in bursts", shape(1_000, 10, 10, 10, true)),
    ] {
        let mut history = generate(&shape, 5);
        found.push((name.to_owned(), steps(&history, &Cell, Rules::ALL)));
        add_stale_read(&mut history);
        found.push((format!("{name}, stale read"), steps(&history, &Cell, Rules::ALL)));
    }
    compare(&found, &REGISTERS);
}

#[test]
fn narrow_searches_that_die_and_go_back_take_so_many_steps() {
    let rules = Rules { exact_first: false, ..Rules::ALL };
    let mut found = Vec::new();
    for (name, operations, processes, unknown, swaps_percent) in [
        ("all known", 600, 12, 0, 10),
        ("some unknown", 600, 12, 30, 10),
        ("many swaps", 600, 8, 30, 50),
        ("many unknown", 600, 10, 300, 10),
    ] {
        let mix = Mix::Registers { swaps_percent, tells: false };
        let mut history =
            generate(&Shape { mix, ..Shape::ambiguous(operations, processes, unknown) }, 2);
        found.push((name.to_owned(), steps(&history, &Cell, rules)));
        add_stale_read(&mut history);
        found.push((format!("{name}, stale read"), steps(&history, &Cell, rules)));
    }
    compare(&found, &NARROW);
}

#[test]
fn each_rule_spares_so_many_steps() {
    const ALL: Rules = Rules::ALL;
    let history = generate(&Shape::ambiguous(600, 8, 10), 3);
    let mut found = Vec::new();
    for (name, rules) in [
        ("all", ALL),
        ("no eager writes", Rules { eager_writes: false, ..ALL }),
        ("no hiding", Rules { hiding: false, ..ALL }),
        ("no earliest first", Rules { earliest_first: false, ..ALL }),
        ("no idle steps", Rules { idle_steps: false, ..ALL }),
    ] {
        found.push((name.to_owned(), steps(&history, &Cell, rules)));
    }
    compare(&found, &RULES);
}

#[test]
fn texts_take_so_many_steps() {
    let mut found = Vec::new();
    for name in ["c10-ok", "c10-bad"] {
        let path = format!("{}/tests/data/histories/kv/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let text = fs::read(path).expect("in the tree");
        let document =
            read_with(&Texts, |each| Format::Porcupine.read(&text, each)).expect("reads");
        found.push((name.to_owned(), steps(&document.operations, &KeyValue, Rules::ALL)));
    }
    compare(&found, &TEXTS);
}

const REGISTERS: [(&str, Found); 8] = [
    ("all known", (true, 17_193, 593_556)),
    ("all known, stale read", (false, 17_198, 593_786)),
    ("few unknown", (true, 26_527, 604_552)),
    ("few unknown, stale read", (false, 26_549, 604_782)),
    ("some unknown", (true, 27_204, 608_670)),
    ("some unknown, stale read", (false, 27_232, 608_900)),
    ("in bursts", (true, 7094, 318_820)),
    ("in bursts, stale read", (false, 7098, 319_050)),
];

const RULES: [(&str, Found); 5] = [
    ("all", (true, 2778, 100_506)),
    ("no eager writes", (true, 2824, 100_542)),
    ("no hiding", (true, 5266, 168_382)),
    ("no earliest first", (true, 4039, 166_762)),
    ("no idle steps", (true, 3899, 166_042)),
];

const TEXTS: [(&str, Found); 2] = [("c10-ok", (true, 384, 10_472)), ("c10-bad", (false, 30, 4752))];

const NARROW: [(&str, Found); 8] = [
    ("all known", (true, 8718, 91_296)),
    ("all known, stale read", (false, 8783, 91_622)),
    ("some unknown", (true, 10_792, 108_632)),
    ("some unknown, stale read", (false, 11_258, 108_862)),
    ("many swaps", (true, 1256, 68_130)),
    ("many swaps, stale read", (false, 1422, 68_360)),
    ("many unknown", (true, 9747, 95_050)),
    ("many unknown, stale read", (false, 10_266, 95_376)),
];
