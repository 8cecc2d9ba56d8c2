//! `jepsen kv`: the command line of a run against Dynamo mode.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::{Plan, Workload, run};
use crate::binaries::results_directory;
use crate::command::{self, Failure};
use crate::nemesis::catalog;
use crate::output;
use crate::progress::Progress;
use crate::verdict::{Row, Verdict, junit, overall, table};

/// The arguments of `jepsen kv`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The workloads, comma-separated [default: all].
    #[arg(long, value_enum, value_delimiter = ',')]
    workload: Vec<Workload>,
    /// Faults to inject before the network partition and the outage; see `jepsen list`.
    #[arg(long, default_value = "kill-all,pause,bridge,power-loss")]
    faults: String,
    /// How long one node stays down, in seconds.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    outage: u64,
    /// The random seed of the workloads and the fault schedule.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The directory for histories and logs [default: target/jepsen/kv with `cargo jepsen`, otherwise ./jepsen/kv].
    #[arg(long)]
    out: Option<PathBuf>,
    /// The server binary to test [default: the `ringleader` built or installed with this program].
    #[arg(long)]
    server: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Also write the verdicts as JUnit XML.
    #[arg(long)]
    junit: Option<PathBuf>,
}

impl Arguments {
    /// Performs the run, prints its verdict and returns the exit code.
    ///
    /// # Errors
    ///
    /// If an argument is invalid. A run that cannot be set up is not an error, but gets a void
    /// verdict.
    pub(crate) async fn run(self) -> Result<u8, Failure> {
        let faults = catalog::faults(&self.faults).map_err(Failure::unusable)?;
        let out = self.out.unwrap_or_else(|| results_directory("jepsen").join("kv"));
        command::writable(&out, self.junit.as_deref())?;
        let (server, _) = command::programs(self.server.as_ref(), &[])?;
        let mut plan = Plan::new(server, out, self.seed);
        plan.workloads.retain(|it| self.workload.is_empty() || self.workload.contains(it));
        (plan.faults, plan.outage) = (faults, Duration::from_secs(self.outage));
        let progress = Progress::start();
        let rows = run(&plan, &|text| progress.say(text)).await.unwrap_or_else(|error| {
            output::tell(&format!("error: {error:#}"));
            vec![Row::new("the run", Verdict::Void, format!("{error:#}"))]
        });
        if let Some(file) = &self.junit {
            command::write_junit(file, &junit("jepsen kv", &rows))?;
        }
        let verdict = overall(&rows);
        let text = if self.json {
            format!(
                "{}\n",
                json!({"version": 1, "seed": self.seed, "verdict": verdict, "parts": rows})
            )
        } else {
            format!("seed {}: {verdict}\n{}", self.seed, table(&rows))
        };
        command::print(&text, verdict.exit_code())?;
        Ok(verdict.exit_code())
    }
}
