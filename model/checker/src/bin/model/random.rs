//! `model random`.

use crate::check::{describe_violation, find, write_trace};
use crate::output::{Meter, VIOLATED, grouped, say};
use anyhow::{Result, ensure};
use clap::Args;
use ringleader_checker::engine::{Roam, Roamed};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

#[derive(Args)]
pub(crate) struct Random {
    /// The model to walk through.
    name: String,
    /// How many steps to take in all.
    #[arg(long, default_value_t = 1_000_000)]
    steps: u64,
    /// Where the random numbers begin. With one thread, the same seed takes the same steps.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Threads [default: all cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
    /// Where a counterexample is written [default: target/model].
    #[arg(long, value_name = "DIRECTORY")]
    traces: Option<PathBuf>,
}

impl Random {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let model = find(&self.name)?;
        ensure!(
            model.properties().iter().all(|property| model.judges_states(property)),
            "model {0} asks what can follow, which no walk shows; `model check {0}` decides it",
            model.name()
        );
        let cores = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let threads = self.threads.map_or_else(cores, usize::from);
        let (started, mut meter) = (Instant::now(), Meter::new(model.name()));
        let how = Roam { steps: self.steps, seed: self.seed, threads };
        let (roamed, violated) = model.roam(how, &mut |steps| {
            meter.write(&format!("{} steps", whole(steps)));
        });
        meter.finish();
        let Roamed { steps, walks, longest, .. } = roamed;
        let (steps, walks, seconds) = (whole(steps), whole(walks), started.elapsed().as_secs_f64());
        let name = model.name();
        say(&format!(
            "{name}: {steps} steps in {walks} walks, at most {longest}, {seconds:.1} s\n"
        ))?;
        let Some((_, trace)) = violated else {
            say("nothing is violated there; that says little of the states that were not met\n")?;
            return Ok(ExitCode::SUCCESS);
        };
        let path = write_trace(self.traces.as_deref(), &trace);
        say(&describe_violation(&trace, path.as_deref()))?;
        Ok(ExitCode::from(VIOLATED))
    }
}

fn whole(count: u64) -> String {
    grouped(usize::try_from(count).unwrap_or(usize::MAX))
}
