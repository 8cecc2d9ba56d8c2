//! Compares the engine with stateright's breadth-first search on the same unchanged models, on one thread.
//!
//! Each run has its own process, so that the peak memory that the kernel reports belongs to that
//! run alone.

use ringleader_engine::stateright::Checker;
use ringleader_engine::{Model, Spec};
use ringleader_gallery::chord::Chord;
use ringleader_gallery::paxos::Paxos;
use ringleader_gallery::two_phase::TwoPhase;
use std::fmt::Debug;
use std::hash::Hash;
use std::process::Command;
use std::time::Instant;

/// The environment variable that tells a child process which model and checker to run.
const RUN: &str = "SIDE_BY_SIDE_RUN";
const RUNS: usize = 3;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    if let Some((model, checker)) = std::env::var(RUN).unwrap_or_default().split_once(' ') {
        match model {
            "2pc" => measure(TwoPhase(7), checker),
            "paxos" => measure(Paxos { ballots: 3, vote_is_promise: true }, checker),
            _ => measure(Chord { nodes: 5, failures: 0 }, checker),
        }
        return Ok(());
    }
    for model in ["2pc", "paxos", "chord"] {
        for checker in ["stateright", "engine", "trusting"].repeat(RUNS) {
            print!("{model:<6} {checker:<11}");
            let output = Command::new(std::env::current_exe()?)
                .env(RUN, format!("{model} {checker}"))
                .output()?;
            print!("{}{}", String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        }
    }
    Ok(())
}

fn measure<M>(model: M, checker: &str)
where
    M: Model<State: Clone + Eq + Hash + Debug + Send + Sync, Action: Clone + Eq + Debug>
        + Send
        + Sync
        + 'static,
{
    let started = Instant::now();
    let states = if checker == "stateright" {
        model.checker().threads(1).spawn_bfs().join().unique_state_count()
    } else {
        let spec = Spec::new("", "", model);
        let spec = if checker == "trusting" { spec.trust_hash() } else { spec };
        spec.build().check(None, 1, &mut |_, _| true).states
    };
    let rate = states as u128 * 1_000_000 / started.elapsed().as_micros().max(1);
    let about = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = about.lines().find_map(|it| it.strip_prefix("VmHWM:")).unwrap_or("unknown").trim();
    println!("{states:>9} states {rate:>9} states/s, peak {peak}");
}
