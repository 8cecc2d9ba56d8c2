//! The `random` command.

use super::Catalog;
use super::bounds::Bounds;
use super::describe::{describe_violation, write_trace};
use super::output::{BROKEN, Meter, VIOLATED, counted, say};
use crate::search::panics::NO_PROPERTY_PANIC;
use crate::search::{RandomWalk, WalkReport};
use anyhow::{Result, ensure};
use clap::Args;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

#[derive(Args)]
pub struct Random {
    /// The model to walk through.
    name: String,
    /// The total number of steps.
    #[arg(long, default_value_t = 1_000_000)]
    steps: u64,
    /// The random seed. With one thread, the same seed takes the same steps.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Threads [default: all cores].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=256))]
    threads: Option<u16>,
    /// Where a counterexample is written [default: target/model].
    #[arg(long, value_name = "DIRECTORY")]
    traces: Option<PathBuf>,
    #[command(flatten)]
    changes: Bounds,
}

impl Random {
    pub(super) fn run(self, catalog: &Catalog) -> Result<ExitCode> {
        let model = catalog.choose(&self.name, &self.changes.choices())?;
        ensure!(
            model.properties().iter().any(|property| model.judges_states(property)),
            "model {0} checks liveness, which a random walk cannot decide; `{1} check {0}` decides it",
            model.name(),
            super::output::program()
        );
        let cores = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let threads = self.threads.map_or_else(cores, usize::from);
        let (started, mut meter) = (Instant::now(), Meter::new(&model.title));
        let how = RandomWalk { steps: self.steps, seed: self.seed, threads };
        let (walked, violated) = model.roam(how, &mut |steps| {
            meter.write(&count(steps, "step"));
        });
        meter.finish();
        ensure!(walked.walks > 0 || self.steps == 0, "model {} has no initial state", model.name());
        let WalkReport { steps, walks, longest, .. } = walked;
        let (steps, walks, seconds) =
            (count(steps, "step"), count(walks, "walk"), started.elapsed().as_secs_f64());
        let name = &model.title;
        say(&format!("{name}: {steps} in {walks}, longest {longest}, {seconds:.1} s\n"))?;
        let Some((property, mut trace)) = violated else {
            say(
                "no violation found; a random walk says nothing about the states that it did not visit\n",
            )?;
            return Ok(ExitCode::SUCCESS);
        };
        trace.model.clone_from(&model.title);
        let path = write_trace(self.traces.as_deref(), &model.title, &trace);
        say(&describe_violation(catalog, &*model, &trace, path.as_deref()))?;
        Ok(ExitCode::from(if property == NO_PROPERTY_PANIC { BROKEN } else { VIOLATED }))
    }
}

fn count(number: u64, noun: &str) -> String {
    counted(usize::try_from(number).unwrap_or(usize::MAX), noun)
}
