//! Measures how many steps per second the engine takes in a model of three replicas, with symmetry
//! reduction, on all cores.
//!
//! ```text
//! GLIBC_TUNABLES=glibc.malloc.hugetlb=1 cargo bench -p ringleader-catalog --bench steps
//! ```
//!
//! The environment variable turns on huge pages, as `model check` does for itself.
//!
//! Each round starts with empty caches, so the time includes computing every step of a machine.
//! Only steps that lead to a different state are counted. On a shared machine, rounds can differ by
//! a factor of two.

use ringleader_catalog::protocols::group::catalog::ladder;
use ringleader_engine::check::Options;
use ringleader_engine::search::explore;

const MODEL: &str = "r3-t3-c2-x1";
const ROUNDS: usize = 11;

fn main() {
    let entry = ladder::quick().into_iter().find(|it| it.name == MODEL).expect("a quick model");
    let round = |_| {
        let outcome = explore(&entry.world(), &Options::default(), &mut |_| ());
        let outcome = outcome.expect("no checkpoint, no error");
        assert_eq!(outcome.states, entry.pinned as u64);
        u128::from(outcome.transitions) * 1_000 / outcome.elapsed.as_millis()
    };
    let mut rates: Vec<u128> = (0..ROUNDS).map(round).collect();
    rates.sort_unstable();
    let [least, median, most] = [0, ROUNDS / 2, ROUNDS - 1].map(|at| rates[at]);
    println!("{MODEL}: {most} steps a second at best, {median} in the median, {least} at least");
}
