//! `jepsen`: fault-injection runs against a cluster of real processes.

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::PossibleValue;
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use jepsen_harness::archive::{Archive, Record, remove_disks};
use jepsen_harness::binaries::{invocation, results_directory};
use jepsen_harness::cluster::{NotANode, Reads};
use jepsen_harness::command::{self, Failure, UNUSABLE, VOID};
use jepsen_harness::nemesis::scaling;
use jepsen_harness::nemesis::{Fault, catalogue};
use jepsen_harness::output;
use jepsen_harness::progress::Progress;
use jepsen_harness::report::statistics::next_write_ms;
use jepsen_harness::report::{self, Report};
use jepsen_harness::run::{Outcome, Plan, run_scenario};
use jepsen_harness::scenario::Scenario;
use jepsen_harness::schedule::seconds_min;
use jepsen_harness::summary::Summary;
use jepsen_harness::verdict::{Row, Verdict, junit, overall, table};
use jepsen_harness::workload::{EtcdReads, Kind, Load, Size, Target};
use serde_json::json;

/// Inject faults into a three-node cluster under load, and check the client histories for
/// consistency violations.
#[derive(Parser)]
#[command(
    name = "jepsen",
    version,
    after_help = "Examples:
  jepsen list
  jepsen run --faults kill,partition-leader --seconds 30 --seed 7
  jepsen run --faults kill-all --seconds 10 --repeat 20
  jepsen run --faults pause-leader+delay,bridge+lose --seconds 30
  jepsen run --partitions 64 --faults kill,kill-for-good,join,kill-zone --seconds 60
  jepsen run --target etcd --workload register --faults kill-leader,isolate-leader
  jepsen replay 7

Exit codes: 0 holds, 1 violated, 2 bad arguments, 3 void (inconclusive), 101 a program is
missing or did not build."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// List the workloads, the faults and the recorded runs.
    List,
    /// Run workloads under faults, and keep the history, the logs and report.html.
    Run(Box<RunArguments>),
    /// Run the workloads of Dynamo mode under faults, with a network partition and a long outage.
    Kv(jepsen_harness::kv::Arguments),
    /// Repeat a recorded run with the same operations and fault schedule. Timing still varies.
    Replay {
        /// Its number in `jepsen list`, or its directory.
        run: String,
    },
    /// Print a shell completion script.
    Completions {
        /// The shell to write the script for.
        shell: clap_complete::Shell,
    },
}

/// The system under test.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum TargetName {
    /// Three Ringleader nodes, started by the harness.
    Ringleader,
    /// Any server of the DynamoDB API, at `--endpoint`.
    Dynamodb,
    /// etcd 3.4 or later, through its HTTP gateway: three members started by the harness, or those at
    /// `--endpoint`.
    Etcd,
}

/// The expected result of a run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Expected {
    /// Every check holds.
    Holds,
    /// The history is invalid. The exit code is 0 if it is, and 1 if it is valid.
    Violation,
}

#[derive(Args)]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
struct RunArguments {
    /// The workloads, comma-separated; see `jepsen list`. Several share the cluster, the clients
    /// and the rate; `all` runs every one.
    #[arg(long, default_value = "item")]
    workload: String,
    /// The system under test.
    #[arg(long, value_enum, default_value_t = TargetName::Ringleader)]
    target: TargetName,
    /// The address of an external server; may be repeated. An external server supports only
    /// client-side network faults: partition-clients.
    #[arg(long, value_name = "HOST:PORT")]
    endpoint: Vec<String>,
    /// For etcd: use serializable reads, which any member answers locally and which may be stale.
    #[arg(long)]
    serializable: bool,
    /// The faults to inject in turn, comma-separated; see `jepsen list`. `a+b` injects both at once;
    /// `none` for none, `all` for each alone.
    #[arg(long, default_value = "kill,pause,isolate,isolate-leader,kill-all")]
    faults: String,
    /// The duration of the load.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// The random seed of the workloads and the fault schedule.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The number of runs, with consecutive seeds.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    repeat: u64,
    /// The directory for the history, logs and report [default: target/jepsen/run-N in a checkout,
    /// otherwise ./jepsen/run-N].
    #[arg(long)]
    out: Option<PathBuf>,
    /// How many clients, spread over the nodes.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    clients: u16,
    /// How many keys are in use at a time.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    keys: u16,
    /// After how many operations a key is replaced by a fresh one.
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u64).range(1..))]
    operations_per_key: u64,
    /// The maximum rate of all clients together, in operations per second.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// How long a client waits for an answer.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    timeout_ms: u64,
    /// Serve strong reads with a read-index round instead of leader leases, so that they depend on no clock.
    #[arg(long)]
    read_index: bool,
    /// Run four groups on each node, with tables that are larger than its memory budget.
    #[arg(long)]
    large_tables: bool,
    /// Run five nodes in three zones and two routers, and grow each table to so many partitions
    /// during the load.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(2..))]
    partitions: Option<u16>,
    /// Split at this size, and grow the tables before the load instead of during it.
    #[arg(long, value_name = "BYTES", requires = "partitions")]
    #[arg(value_parser = clap::value_parser!(u64).range(1024..))]
    partition_bytes: Option<u64>,
    /// The expected result. Expect a violation when the faults exceed what the system tolerates.
    #[arg(long, value_enum, default_value_t = Expected::Holds)]
    expect: Expected,
    /// The server binary to test [default: the `ringleader` built or installed with this program,
    /// or `etcd` from the PATH].
    #[arg(long)]
    server: Option<PathBuf>,
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
    /// Also write the verdicts as JUnit XML.
    #[arg(long)]
    junit: Option<PathBuf>,
}

fn main() -> ExitCode {
    match Arguments::parse().command {
        Command::List => command::main(async { command::print(&list(), 0).map(|()| 0) }),
        Command::Run(arguments) => command::main(run_all(*arguments)),
        Command::Kv(arguments) => command::main(arguments.run()),
        Command::Replay { run } => command::main(replay(run)),
        Command::Completions { shell } => {
            command::main(async { command::completions(shell, Arguments::command()) })
        }
    }
}

fn archive() -> Archive {
    Archive::new(results_directory("jepsen"))
}

async fn replay(run: String) -> Result<u8, Failure> {
    let directory = run.parse().map_or_else(|_| run.into(), |number| archive().directory(number));
    let record = Record::read(&directory).map_err(Failure::with(UNUSABLE))?;
    let words = std::iter::once("jepsen").chain(record.arguments.iter().map(String::as_str));
    let parsed = Arguments::try_parse_from(words);
    let Ok(Arguments { command: Command::Run(arguments) }) = parsed else {
        let (directory, harness) = (directory.display(), record.harness);
        let text = format!(
            "{directory} was recorded by version {harness}, with arguments that this version does not accept"
        );
        return Err(Failure::unusable(text));
    };
    output::tell(&format!("{} {}", invocation("jepsen"), record.arguments.join(" ")));
    run_all(*arguments).await
}

fn list() -> String {
    let mut text = "workloads:\n".to_owned();
    for kind in Kind::ALL {
        let (name, question) = (kind.name(), kind.question());
        let (promise, arguments) = (question.promise(), question.arguments());
        text.extend([format!("  {name:21}  {}\n{:25}{promise}: {arguments}\n", kind.does(), "")]);
    }
    text += "faults:\n";
    for (number, nemesis) in catalogue::ALL.iter().chain(scaling::ALL).enumerate() {
        if number == catalogue::ALL.len() {
            text += "faults with --partitions:\n";
        }
        let catalogue::Nemesis { name, does, measured, .. } = nemesis;
        text.extend([format!("  {name:21}  {does}\n{:25}effect: {measured}\n", "")]);
        let aliases = catalogue::ALIASES.iter().filter(|(_, of)| of == name);
        text.extend(aliases.map(|(alias, _)| format!("{:25}alias: {alias}\n", "")));
    }
    text += "Faults compose: kill-leader+delay injects both at once. `all` injects each in turn, except those that\nneed root and those that break the clock assumption of leases (stopping-clock-leader, clock-jump).\n";
    let runs = archive().runs();
    if !runs.is_empty() {
        text += "runs, for `jepsen replay`:\n";
    }
    for (number, Record { arguments, verdict, .. }) in runs {
        let verdict = verdict.as_deref().unwrap_or("aborted");
        text.extend([format!("  {number:5}  {verdict:8}  {}\n", arguments.join(" "))]);
    }
    text
}

async fn run_all(arguments: RunArguments) -> Result<u8, Failure> {
    let faults = catalogue::faults(&arguments.faults).map_err(Failure::unusable)?;
    let workloads = parse_workloads(&arguments.workload)?;
    let target = target(&arguments, &workloads, &faults)?;
    let seconds_min = seconds_min(faults.len());
    if arguments.seconds < seconds_min {
        return Err(Failure::unusable(format!(
            "--seconds {} is too short for {} faults; at least {seconds_min}, or fewer in --faults",
            arguments.seconds,
            faults.len()
        )));
    }
    let last_seed = command::last_seed(arguments.seed, arguments.repeat)?;
    let out = arguments.out.clone().unwrap_or_else(|| results_directory("jepsen"));
    command::writable(&out, arguments.junit.as_deref())?;
    let progress = Progress::start();
    let server = match arguments.target {
        TargetName::Ringleader => command::programs(arguments.server.as_ref(), &[])?.0,
        TargetName::Etcd if arguments.endpoint.is_empty() => {
            command::installed("etcd", "Debian's package etcd-server", arguments.server.as_ref())?
        }
        TargetName::Dynamodb | TargetName::Etcd => PathBuf::new(),
    };
    let scenario = scenario(&arguments, &faults, &server)?;
    let mut runs = Vec::new();
    let mut rows: Vec<Row> = Vec::new();
    let mut summary = Summary::default();
    for seed in arguments.seed..=last_seed {
        let directory = match (&arguments.out, arguments.repeat) {
            (None, _) => archive().begin().map_err(|error| {
                Failure::unusable(format!("cannot keep a run in {}: {error}", out.display()))
            })?,
            (Some(out), 1) => out.clone(),
            (Some(out), _) => out.join(format!("seed-{seed}")),
        };
        let plan =
            plan(&arguments, (&workloads, &faults), &target, seed, server.clone(), directory);
        let mut record = Record::new(words(&arguments, seed));
        let kept = fs::create_dir_all(&plan.directory).map_err(anyhow::Error::from);
        kept.and_then(|()| record.write(&plan.directory)).map_err(Failure::with(UNUSABLE))?;
        let outcome = run_scenario(&plan, &scenario, &|text| progress.say(text)).await;
        let outcome = outcome.map_err(|error| {
            let foreign = arguments.server.is_some() && error.is::<NotANode>();
            Failure { code: if foreign { UNUSABLE } else { VOID }, error }
        })?;
        let verdict = outcome.verdict();
        progress.say(&format!("seed {seed}: {verdict}"));
        write_report(&plan, &outcome, &record.arguments).map_err(Failure::with(VOID))?;
        record.verdict = Some(verdict.word().to_owned());
        record.write(&plan.directory).map_err(Failure::with(VOID))?;
        if arguments.out.is_none() && verdict == Verdict::Holds {
            remove_disks(&plan.directory).map_err(|it| Failure::with(VOID)(it.into()))?;
        }
        summary.add(&outcome);
        if !arguments.json {
            command::print(&text(seed, &plan, &outcome), verdict.exit_code())?;
        }
        runs.push(document(seed, &outcome));
        let seeded = |row: Row| Row { part: format!("seed {seed}: {}", row.part), ..row };
        rows.extend(outcome.rows.into_iter().map(seeded));
    }
    if let Some(file) = &arguments.junit {
        command::write_junit(file, &junit("jepsen", &rows))?;
    }
    let verdict = overall(&rows);
    if arguments.json {
        let count = |wanted: &str| runs.iter().filter(|run| run["verdict"] == wanted).count();
        let held = count(Verdict::Holds.word());
        let document = json!({
            "version": 1, "verdict": verdict, "held": held, "summary": summary, "runs": runs,
        });
        command::print(&format!("{document}\n"), verdict.exit_code())?;
    } else if arguments.repeat > 1 {
        let sum = format!("{} runs: {verdict}\n{}", arguments.repeat, summary.text());
        command::print(&sum, verdict.exit_code())?;
    } else if !summary.faults.is_empty() {
        command::print(&summary.text(), verdict.exit_code())?;
    }
    Ok(match arguments.expect {
        Expected::Holds => verdict.exit_code(),
        Expected::Violation => match verdict {
            Verdict::Violated => Verdict::Holds.exit_code(),
            Verdict::Holds => {
                output::tell("a violation was expected, but none was found");
                Verdict::Violated.exit_code()
            }
            Verdict::Void => Verdict::Void.exit_code(),
        },
    })
}

/// What one run came to, for people.
fn text(seed: u64, plan: &Plan, outcome: &Outcome) -> String {
    let mut drawings = String::new();
    for (headline, drawing) in outcome.counterexamples() {
        drawings.extend([headline, ":\n\n".into(), drawing, "\n".into()]);
    }
    format!(
        "seed {seed}: {}\n{}\n{}  report: {}\n",
        outcome.verdict(),
        table(&outcome.rows),
        drawings,
        plan.directory.join("report.html").display()
    )
}

/// What is spoken, and to whom; nobody of ours is started if there is anybody.
fn target(
    arguments: &RunArguments,
    workloads: &[Kind],
    faults: &[Fault],
) -> Result<(Target, Vec<SocketAddr>), Failure> {
    let reads =
        if arguments.serializable { EtcdReads::Serializable } else { EtcdReads::Linearizable };
    let target = match arguments.target {
        TargetName::Ringleader | TargetName::Dynamodb => Target::Dynamo,
        TargetName::Etcd => Target::Etcd(reads),
    };
    if arguments.serializable && arguments.target != TargetName::Etcd {
        return Err(Failure::unusable("--serializable is for --target etcd".into()));
    }
    let started = arguments.endpoint.is_empty();
    let fits = match arguments.target {
        TargetName::Ringleader => started,
        TargetName::Dynamodb => !started,
        TargetName::Etcd => true,
    };
    if !fits {
        let text = "--endpoint is required for --target dynamodb, optional for etcd, and not allowed for ringleader";
        return Err(Failure::unusable(text.into()));
    }
    if let Some(kind) = workloads.iter().find(|kind| !target.supports(**kind)) {
        return Err(Failure::unusable(format!("etcd has no operations for --workload {kind}")));
    }
    let inside = faults.iter().find(|fault| !fault.is_outside());
    if let (false, Some(fault)) = (arguments.endpoint.is_empty(), inside) {
        return Err(Failure::unusable(format!(
            "the fault {fault} cannot be injected into an external server; \
             use --faults partition-clients or --faults none"
        )));
    }
    let strange = faults.iter().find(|fault| !fault.fits_etcd());
    if let (TargetName::Etcd, Some(fault)) = (arguments.target, strange) {
        return Err(Failure::unusable(format!("the fault {fault} needs --target ringleader")));
    }
    let address = |text: &String| {
        let authority = text.strip_prefix("http://").unwrap_or(text).trim_end_matches('/');
        let found = authority.to_socket_addrs().ok().and_then(|mut all| all.next());
        found.ok_or_else(|| Failure::unusable(format!("--endpoint {text} is not HOST:PORT")))
    };
    let endpoints: Result<Vec<SocketAddr>, Failure> =
        arguments.endpoint.iter().map(address).collect();
    Ok((target, endpoints?))
}

fn scenario(
    arguments: &RunArguments,
    faults: &[Fault],
    server: &Path,
) -> Result<Scenario, Failure> {
    let mut scenario = Scenario::default();
    scenario.large_tables = arguments.large_tables;
    scenario.partitions = arguments.partitions.unwrap_or(0).into();
    scenario.partition_bytes = arguments.partition_bytes;
    if let Some(fault) = faults.iter().find(|it| it.needs_partitions() && scenario.partitions == 0)
    {
        return Err(Failure::unusable(format!("the fault {fault} needs --partitions")));
    }
    let is_ours = arguments.target == TargetName::Ringleader;
    if scenario == Scenario::default() || (is_ours && scenario.is_supported_by(server)) {
        return Ok(scenario);
    }
    let text = "--large-tables and --partitions need --target ringleader, and a server with the settings memory_bytes and split_bytes";
    Err(Failure::unusable(text.into()))
}

fn parse_workloads(text: &str) -> Result<Vec<Kind>, Failure> {
    if text == "all" {
        return Ok(Kind::ALL.to_vec());
    }
    let mut kinds: Vec<Kind> = Vec::new();
    for name in text.split(',') {
        let kind = name.trim().parse().map_err(Failure::unusable)?;
        if kinds.contains(&kind) {
            return Err(Failure::unusable(format!("--workload {text} names {kind} twice")));
        }
        kinds.push(kind);
    }
    Ok(kinds)
}

fn plan(
    arguments: &RunArguments,
    (workloads, faults): (&[Kind], &[Fault]),
    (target, endpoints): &(Target, Vec<SocketAddr>),
    seed: u64,
    server: PathBuf,
    directory: PathBuf,
) -> Plan {
    Plan {
        server,
        directory,
        load_time: Duration::from_secs(arguments.seconds),
        reads: if arguments.read_index { Reads::ReadIndex } else { Reads::Lease },
        faults: faults.to_vec(),
        seed,
        load: Load {
            clients: usize::from(arguments.clients),
            rate: arguments.rate,
            timeout: Duration::from_millis(arguments.timeout_ms),
        },
        workloads: workloads.to_vec(),
        target: *target,
        endpoints: endpoints.clone(),
        size: Size {
            keys: usize::from(arguments.keys),
            operations_per_key: arguments.operations_per_key,
        },
        faults_min: faults.len(),
    }
}

fn write_report(plan: &Plan, outcome: &Outcome, words: &[String]) -> anyhow::Result<()> {
    let diagrams = outcome.counterexamples();
    let report = Report {
        title: "jepsen run",
        command: &format!("{} {}", invocation("jepsen"), words.join(" ")),
        seed: plan.seed,
        rows: &outcome.rows,
        diagrams: &diagrams,
        outcome: Some(outcome),
    };
    report::write(&plan.directory.join("report.html"), &report)?;
    Ok(())
}

/// What does the run of one seed again.
fn words(arguments: &RunArguments, seed: u64) -> Vec<String> {
    let name = |value: &dyn Fn() -> Option<PossibleValue>| {
        value().map(|it| it.get_name().to_owned()).unwrap_or_default()
    };
    let mut words = vec!["run".to_owned()];
    for (option, value) in [
        ("--workload", arguments.workload.clone()),
        ("--faults", arguments.faults.clone()),
        ("--seconds", arguments.seconds.to_string()),
        ("--seed", seed.to_string()),
        ("--clients", arguments.clients.to_string()),
        ("--keys", arguments.keys.to_string()),
        ("--rate", arguments.rate.to_string()),
        ("--operations-per-key", arguments.operations_per_key.to_string()),
        ("--timeout-ms", arguments.timeout_ms.to_string()),
        ("--target", name(&|| arguments.target.to_possible_value())),
        ("--expect", name(&|| arguments.expect.to_possible_value())),
    ] {
        words.extend([option.to_owned(), value]);
    }
    for endpoint in &arguments.endpoint {
        words.extend(["--endpoint".to_owned(), endpoint.clone()]);
    }
    if let Some(server) = &arguments.server {
        words.extend(["--server".to_owned(), server.display().to_string()]);
    }
    let flags = [
        (arguments.serializable, "--serializable"),
        (arguments.read_index, "--read-index"),
        (arguments.large_tables, "--large-tables"),
    ];
    words.extend(flags.iter().filter(|(given, _)| *given).map(|(_, flag)| (*flag).to_owned()));
    let numbers = [
        ("--partitions", arguments.partitions.map(u64::from)),
        ("--partition-bytes", arguments.partition_bytes),
    ];
    words.extend(numbers.iter().filter_map(|(flag, given)| Some(format!("{flag}={}", (*given)?))));
    words
}

fn document(seed: u64, outcome: &Outcome) -> serde_json::Value {
    let faults = outcome.faults.iter().map(|fault| {
        let mut document = json!(fault);
        document["next_write_ms"] = next_write_ms(&outcome.lines, fault).into();
        document
    });
    json!({
        "seed": seed,
        "verdict": outcome.verdict(),
        "parts": outcome.rows,
        "operations": outcome.counts,
        "faults": faults.collect::<Vec<_>>(),
        "counterexample": outcome.played.iter().find_map(|played| played.counterexample.as_ref()),
        "history": outcome.played.first().map(|played| &played.history),
        "histories": outcome.documents(),
    })
}
