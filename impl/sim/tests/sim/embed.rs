//! Tests that a correct application state machine passes under faults, and that the simulator finds
//! each kind of flaw in a faulty one.

use ringleader_replica::embed::{BoxError, Context, Halt, StateMachine};
use ringleader_sim::embed::{self, Coverage, Failure};
use std::hash::{BuildHasher, RandomState};

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Flaw {
    #[default]
    None,
    /// The machine occasionally adds a random number, which its answer does not show.
    Random,
    RandomEvent,
    /// The machine's snapshot lacks the last amount, which no query shows.
    ForgetsField,
    /// The machine's `restore` adds to the state instead of replacing it.
    KeepsOldState,
    Panics,
}

/// Adds amounts, and answers with the previous amount.
#[derive(Default)]
struct Counter {
    sum: u64,
    last: u64,
    flaw: Flaw,
}

impl StateMachine for Counter {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        let amount: u64 = str::from_utf8(command).unwrap().parse().unwrap();
        assert!(self.flaw != Flaw::Panics || self.sum < 100, "too much");
        self.sum += amount;
        if self.flaw == Flaw::Random && amount == 7 {
            self.sum += RandomState::new().hash_one(0) % 1000;
        }
        if self.flaw == Flaw::RandomEvent {
            cx.emit(RandomState::new().hash_one(0).to_string());
        }
        Ok(std::mem::replace(&mut self.last, amount).to_string().into_bytes())
    }

    fn query(&self, _query: &[u8]) -> Vec<u8> {
        self.sum.to_string().into_bytes()
    }

    fn snapshot(&self) -> Vec<u8> {
        let last = if self.flaw == Flaw::ForgetsField { 0 } else { self.last };
        format!("{} {last}", self.sum).into_bytes()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        let (sum, last) = str::from_utf8(snapshot)?.split_once(' ').ok_or("one number")?;
        let kept = if self.flaw == Flaw::KeepsOldState { self.sum } else { 0 };
        (self.sum, self.last) = (kept + sum.parse::<u64>()?, last.parse()?);
        Ok(())
    }
}

fn run(seeds: std::ops::Range<u64>, flaw: Flaw) -> Result<Coverage, Failure> {
    let command = |random: &mut embed::Random| random.below(10).to_string();
    embed::simulate(seeds, || Counter { flaw, ..Counter::default() }, command, |_| "")
}

#[test]
fn the_counter_survives_faults() {
    use ringleader_sim::embed::{Random, simulate};
    let command = |random: &mut Random| random.below(10).to_string();
    simulate(0..4, Counter::default, command, |_| "").unwrap();
}

#[test]
fn the_runs_reach_every_fault() {
    let coverage = run(4..12, Flaw::None).unwrap();
    println!("{coverage:?}");
    let Coverage { duplicates, expiries, crashes, partitions, restores, transfers, .. } = coverage;
    let rare =
        [duplicates, expiries, crashes, partitions, restores, transfers, coverage.overtakings];
    assert!(rare.iter().all(|&it| it >= 10) && coverage.membership_changes >= 10);
    assert!(coverage.commands > 8 * 80 && coverage.queries > 8 * 20);
}

#[test]
fn a_seed_names_a_run() {
    assert_eq!(run(3..4, Flaw::None).unwrap(), run(3..4, Flaw::None).unwrap());
}

#[test]
fn each_flaw_is_named() {
    for (flaw, check, words) in [
        (Flaw::Random, "AGREEMENT", "the query"),
        (Flaw::RandomEvent, "AGREEMENT", "the event"),
        (Flaw::ForgetsField, "SNAPSHOT", "the command"),
        (Flaw::KeepsOldState, "SNAPSHOT", "the query"),
        (Flaw::Panics, "FAILURE", "`apply` panicked: too much"),
    ] {
        let failure = run(0..20, flaw).unwrap_err();
        println!("{failure}");
        assert!(failure.check == check && failure.detail.contains(words), "{failure}");
    }
}
