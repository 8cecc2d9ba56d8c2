//! The tutorial's lock service, explored, simulated and run: see `docs/guide/tutorial.md`.
//!
//! ```text
//! cargo run -p ringleader-checker --example lock_service
//! cargo run -p ringleader-checker --example lock_service -- simulate 0
//! cargo run -p ringleader-checker --example lock_service -- node ID DIRECTORY ADDRESS...
//! ```
#![allow(unreachable_pub, reason = "the modules read as they would in a library")]

mod lock;
mod process;
mod simulation;
mod world;

use anyhow::{Context, Result, bail};
use lock::variants;
use ringleader_checker::check::safety::{self, Options, Verdict};
use ringleader_checker::world::World;
use ringleader_sim::machine::explain;
use ringleader_trace::diagram;
use simulation::Simulation;
use std::net::TcpListener;
use world::{LockService, UNREACHABLE, bounds};

/// Outside of the checker a tick is a microsecond.
const LEASE_US: u64 = 200_000;

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => check(),
        ["simulate", crashes] => simulate(crashes.parse()?),
        ["node", id, data, all @ ..] => {
            let id: u8 = id.parse()?;
            let address = all.get(usize::from(id)).context("this node has no address")?;
            let [.., (_, rules)] = variants(LEASE_US);
            process::run(rules, id, TcpListener::bind(address)?, all, data.as_ref())?;
        }
        _ => bail!("expected nothing, `simulate CRASHES` or `node ID DIRECTORY ADDRESS...`"),
    }
    Ok(())
}

fn check() {
    for (name, rules) in variants(2) {
        let make = || World::new(LockService { rules }, bounds());
        let report = safety::check("lock", &make, &UNREACHABLE, Options::default(), &mut |_| ());
        println!("{name}: {} states", report.states);
        match report.verdict {
            Verdict::Holds => println!("holds"),
            Verdict::Violated { trace, .. } => println!("\n{}", diagram::text(&trace)),
            Verdict::Vacuous { missing } => println!("never happened: {missing:?}"),
            Verdict::Incomplete { out_of } => println!("ran out of {out_of}"),
            Verdict::Unusable { why } => println!("{why}"),
        }
    }
}

fn simulate(crashes: u32) {
    for (name, rules) in variants(LEASE_US) {
        match (0..300).find_map(|seed| explain(&Simulation { rules, crashes }, seed)) {
            Some(trace) => println!("{name}: {}\n\n{}", trace.model, diagram::text(&trace)),
            None => println!("{name}: 300 seeds pass"),
        }
    }
}
