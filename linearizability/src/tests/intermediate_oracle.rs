//! Compares the checks of the levels between read committed and snapshot isolation with an oracle
//! that tries every order of commits. Uses small random histories of lists and registers.

use std::fmt::Write as _;

use crate::format::Format;
use crate::levels::isolation::{self, History, Isolation, Listing, Objects};
use crate::{Budget, Report};

use super::random::Random;

const KEYS: usize = 3;

/// A transaction reads keys, each from another transaction or from the initial state, and then writes.
struct Transaction {
    reads: Vec<(usize, Option<usize>)>,
    writes: [bool; KEYS],
}

fn generate(random: &mut Random) -> Vec<Transaction> {
    let mut pick = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
    let mut history: Vec<Transaction> = Vec::new();
    for at in 0..3 + pick(3) {
        let mut reads = Vec::new();
        for _ in 0..pick(4) {
            let key = pick(KEYS);
            let writers: Vec<usize> = (0..at).filter(|it| history[*it].writes[key]).collect();
            reads.push((key, writers.get(pick(writers.len() + 1)).copied()));
        }
        history.push(Transaction { reads, writes: [(); KEYS].map(|()| pick(2) == 0) });
    }
    history
}

/// Whether the commits can continue from `order` so that no read is older than a write that it must see.
fn holds(history: &[Transaction], order: &mut Vec<usize>, sees_later_reads: bool) -> bool {
    if order.len() == history.len() {
        return true;
    }
    (0..history.len()).any(|at| {
        let place = |writer: Option<usize>| order.iter().position(|it| Some(*it) == writer);
        let reads = &history[at].reads;
        let fits = !order.contains(&at)
            && reads.iter().enumerate().all(|(number, &(key, writer))| {
                let seen = reads[..if sees_later_reads { reads.len() } else { number }].iter();
                let mut others = seen.filter_map(|it| it.1).filter(|it| history[*it].writes[key]);
                place(writer).is_some() == writer.is_some()
                    && others.all(|it| place(Some(it)) <= place(writer))
            });
        order.push(at);
        let found = fits && holds(history, order, sees_later_reads);
        order.pop();
        found
    })
}

fn judge(text: &str, objects: Objects, level: &str) -> Report {
    let history =
        History::read(objects, None, |each| Format::JepsenEdn.read(text.as_bytes(), each));
    let level = Isolation::named(level).unwrap();
    isolation::judge(&history.unwrap(), level, Listing::IfViolated, &Budget::unlimited().start())
        .unwrap()
}

#[test]
fn atomic_views_agree_with_every_order_of_commits() {
    let (mut random, cases, mut illegal) = (Random::new(48), super::cases(1_000), [0; 2]);
    for _ in 0..cases {
        let (history, mut text) = (generate(&mut random), String::new());
        for (at, it) in history.iter().enumerate() {
            let value =
                |writer: Option<usize>| writer.map_or("nil".to_owned(), |it| it.to_string());
            let reads =
                it.reads.iter().map(|(key, writer)| format!("[:r {key} {}]", value(*writer)));
            let writes =
                (0..KEYS).filter(|key| it.writes[*key]).map(|key| format!("[:w {key} {at}]"));
            let _ = writeln!(
                text,
                "{{:process {at} :type :ok :value [{}]}}",
                reads.chain(writes).collect::<String>()
            );
        }
        let text: String = text.split_inclusive('\n').filter(|it| !it.contains("[]")).collect();
        for (at, level) in ["monotonic-atomic-view", "read-atomic"].into_iter().enumerate() {
            let expected = holds(&history, &mut Vec::new(), at == 1);
            let verdict = judge(&text, Objects::Registers, level).finding.name();
            assert_eq!(verdict, if expected { "legal" } else { "illegal" }, "{level}\n{text}");
            illegal[at] += u64::from(!expected);
        }
    }
    assert!(
        cases / 20 < illegal[0] && illegal[0] < illegal[1] && illegal[1] < cases * 9 / 10,
        "{illegal:?}"
    );
}

#[test]
fn each_level_forbids_its_own_anomalies_of_lists() {
    // Each case gives a history, and the first anomaly expected at cursor stability, monotonic
    // atomic view and read atomic.
    let cases = [
        (
            "[:append :x 1] [:append :y 1]|[:r :x [1]] [:r :y []]",
            ["", "fractured-read", "fractured-read"],
        ),
        ("[:append :x 1] [:append :y 1]|[:r :y []] [:r :x [1]]", ["", "", "fractured-read"]),
        (
            "[:append :y 1]|[:append :x 2] [:append :y 2]|[:r :x [2]] [:r :y [1]]|[:r :y [1 2]]",
            ["", "fractured-read", "fractured-read"],
        ),
        ("[:append :x 1]|[:r :x []] [:r :x [1]]", ["", "", "internal"]),
        ("[:r :x []] [:append :x 1]|[:r :x []] [:append :x 2]", ["lost-update", "", ""]),
        ("[:r :x []] [:append :x 1]|[:append :x 2]|[:r :x [2 1]]", ["G-cursor", "", ""]),
        ("[:r :x []] [:append :x 1]|[:append :x 2]|[:r :x [1 2]]", ["", "", ""]),
    ];
    for (transactions, expected) in cases {
        let text = transactions
            .split('|')
            .fold(String::new(), |text, it| text + "{:value [" + it + "]}\n");
        for (level, expected) in Isolation::INTERMEDIATE.iter().zip(expected) {
            let report = judge(&text, Objects::Lists, level.name());
            let first = report.anomalies.first().map_or("", |it| it.name.as_str());
            assert_eq!(
                (first, report.ruled_out.contains(&level.name())),
                (expected, !expected.is_empty()),
                "{} {text}",
                level.name()
            );
        }
    }
}
