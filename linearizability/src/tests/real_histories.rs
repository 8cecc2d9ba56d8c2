//! Checks the verdicts on Porcupine's own test data, which consists of Jepsen logs of etcd and of
//! key-value histories.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use super::store::store;
use crate::format::texts::Texts;
use crate::format::{Format, Vocabulary, read_with};
use crate::{Budget, Cell, KeyValue, Verdict, check};

fn data(path: &str) -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/histories")).join(path)
}

#[test]
fn jepsen_logs_of_etcd_get_their_known_verdicts() {
    let verdicts = fs::read_to_string(data("jepsen-etcd/verdicts.tsv")).unwrap();
    let (mut checked, mut seconds) = (0, 0.0);
    for line in verdicts.lines().filter(|line| line.contains(".log")) {
        let (file, expected) = line.split_once('\t').unwrap();
        let text = fs::read(data("jepsen-etcd").join(file)).unwrap();
        assert_eq!(Format::detect(&text), Some(Format::JepsenLog));
        let read = |each: &mut dyn FnMut(_, _) -> _| Format::JepsenLog.read(&text, each);
        let document = read_with(&Vocabulary::CasRegister, read).unwrap();
        let start = Instant::now();
        let verdict = check(&document.operations, &Cell, &Budget::unlimited());
        seconds += start.elapsed().as_secs_f64();
        let found = match verdict {
            Verdict::Legal(_) => "legal",
            Verdict::Illegal(_) => "illegal",
            Verdict::Undecided(_) => "undecided",
        };
        assert_eq!(found, expected.trim(), "{file}");
        checked += 1;
    }
    println!("{checked} logs in {:.3} ms", seconds * 1e3);
    assert_eq!(checked, 50);
}

#[test]
fn key_value_histories_get_their_known_verdicts() {
    for (file, expected) in
        [("c01-ok", true), ("c01-bad", false), ("c10-ok", true), ("c10-bad", false)]
    {
        let text = fs::read(data("kv").join(format!("{file}.txt"))).unwrap();
        assert_eq!(Format::detect(&text), Some(Format::Porcupine));
        let read = |each: &mut dyn FnMut(_, _) -> _| Format::Porcupine.read(&text, each);
        let document = read_with(&Texts, read).unwrap();
        let start = Instant::now();
        let verdict = check(&document.operations, &KeyValue, &Budget::unlimited());
        println!("{file} in {:.3} ms", start.elapsed().as_secs_f64() * 1e3);
        assert_eq!(matches!(verdict, Verdict::Legal(_)), expected, "{file}");
        assert_eq!(matches!(verdict, Verdict::Illegal(_)), !expected, "{file}");
        // Also check all keys as one object. The step limit is only met if the number of states
        // stays small and every pruning rule works.
        let (store, operations) = store(&document.operations);
        let verdict = check(&operations, &store, &Budget::steps(1_000_000));
        assert_eq!(matches!(verdict, Verdict::Legal(_)), expected, "{file} as one object");
        assert_eq!(matches!(verdict, Verdict::Illegal(_)), !expected, "{file} as one object");
    }
}
