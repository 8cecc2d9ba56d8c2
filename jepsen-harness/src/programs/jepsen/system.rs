//! Turns the arguments of `jepsen run` into a system under test, and runs it once.

use std::fs;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::archive::Record;
use crate::binaries::invocation;
use crate::cluster::{NODES, NODES_WITH_PARTITIONS, NotANode, Reads};
use crate::command::{self, Failure, UNUSABLE, VOID};
use crate::exec::{self, Choices, Test, USUAL_FAULTS, Unusable};
use crate::nemesis::schedule::{Timing, seconds_min};
use crate::nemesis::{Fault, catalog};
use crate::outcome::Outcome;
use crate::report::{self, Report};
use crate::run::{Plan, run_scenario};
use crate::scenario::Scenario;
use crate::workload::{EtcdReads, Kind, Load, Size, Target};

use super::{RunArguments, TargetName, words};

/// The default faults for a server that the harness has not started.
const EXTERNAL_FAULTS: &str = "cut-clients";

/// A system with its workloads and faults.
pub(super) enum System {
    /// A system whose API the harness implements itself.
    Known {
        workloads: Vec<Kind>,
        faults: Vec<Fault>,
        target: (Target, Vec<SocketAddr>),
        server: PathBuf,
        scenario: Scenario,
    },
    Exec(Box<Test>),
}

impl System {
    /// Validates the arguments, and sets up the system that they describe. Calls `prepare` after
    /// validation, but before any program is built.
    pub(super) fn of(
        arguments: &RunArguments,
        prepare: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<Self, Failure> {
        if let Some(test) = test(arguments)? {
            fit(arguments.seconds, test.faults())?;
            prepare()?;
            return Ok(Self::Exec(Box::new(test)));
        }
        let usual = if arguments.endpoint.is_empty() { USUAL_FAULTS } else { EXTERNAL_FAULTS };
        let faults = arguments.faults.as_deref().unwrap_or(usual);
        let faults = catalog::faults(faults).map_err(Failure::unusable)?;
        let workloads = parse_workloads(arguments.workload.as_deref().unwrap_or("item"))?;
        let target = target(arguments, &workloads, &faults)?;
        fit(arguments.seconds, &faults)?;
        let own = if arguments.partitions.is_some() { NODES_WITH_PARTITIONS } else { NODES };
        let nodes = if target.1.is_empty() { own } else { target.1.len() };
        faults.iter().try_for_each(|it| it.check_nodes(nodes)).map_err(Failure::unusable)?;
        prepare()?;
        let server = match arguments.target {
            TargetName::Ringleader => command::programs(arguments.server.as_ref(), &[])?.0,
            TargetName::Etcd if arguments.endpoint.is_empty() => command::installed(
                "etcd",
                "Debian's package etcd-server",
                arguments.server.as_ref(),
            )?,
            TargetName::Dynamodb | TargetName::Etcd | TargetName::Exec => PathBuf::new(),
        };
        let scenario = scenario(arguments, &faults, &server)?;
        Ok(Self::Known { workloads, faults, target, server, scenario })
    }

    /// Returns the names of the system's workloads and of its faults.
    pub(super) fn names(&self) -> (Vec<String>, Vec<String>) {
        let (workloads, faults) = match self {
            Self::Known { workloads, faults, .. } => {
                (workloads.iter().map(|it| it.name()).collect(), &faults[..])
            }
            Self::Exec(test) => (test.workloads(), test.faults()),
        };
        (
            workloads.into_iter().map(str::to_owned).collect(),
            faults.iter().map(Fault::to_string).collect(),
        )
    }

    /// Runs one seed, and writes its record and its report to `directory`.
    pub(super) async fn run(
        &self,
        arguments: &RunArguments,
        seed: u64,
        directory: &Path,
        progress: &dyn Fn(&str),
    ) -> Result<Outcome, Failure> {
        let mut record = Record::new(words(arguments, self, seed));
        let kept = fs::create_dir_all(directory).map_err(anyhow::Error::from);
        kept.and_then(|()| record.write(directory)).map_err(Failure::with(UNUSABLE))?;
        let outcome = match self {
            Self::Known { workloads, faults, target, server, scenario } => {
                let plan = plan(
                    arguments,
                    (workloads, faults),
                    target,
                    seed,
                    server.clone(),
                    directory.to_owned(),
                );
                run_scenario(&plan, scenario, progress).await
            }
            Self::Exec(test) => {
                let (load_time, (load, size)) =
                    (Duration::from_secs(arguments.seconds), load(arguments));
                let directory = directory.to_owned();
                test.run(&exec::Run { directory, load_time, seed, load, size }, progress).await
            }
        };
        let outcome = outcome.map_err(|error| {
            let is_unusable =
                error.is::<Unusable>() || arguments.server.is_some() && error.is::<NotANode>();
            Failure { code: if is_unusable { UNUSABLE } else { VOID }, error }
        })?;
        let report = Report {
            title: "jepsen run",
            command: &command_line(&record.arguments),
            seed,
            rows: &outcome.rows,
            diagrams: &outcome.counterexamples(),
            outcome: Some(&outcome),
        };
        report::write(&directory.join("report.html"), &report)
            .map_err(|it| Failure::with(VOID)(it.into()))?;
        record.verdict = Some(outcome.verdict().word().to_owned());
        record.write(directory).map_err(Failure::with(VOID))?;
        Ok(outcome)
    }
}

/// Formats the `jepsen` command with these arguments, quoted for a shell.
pub(super) fn command_line(words: &[String]) -> String {
    let quoted = words.iter().map(|word| command::quoted(word));
    std::iter::once(invocation("jepsen")).chain(quoted).collect::<Vec<_>>().join(" ")
}

fn fit(seconds: u64, faults: &[Fault]) -> Result<(), Failure> {
    let (count, least) = (faults.len(), seconds_min(faults.iter().map(|it| it.duration)));
    if seconds >= least {
        return Ok(());
    }
    Err(Failure::unusable(format!(
        "--seconds {seconds} is too short for {count} faults; at least {least}, or fewer in --faults"
    )))
}

/// Loads the test for `--target exec`, or returns `None` for any other target. Rejects options that
/// do not apply to the target.
fn test(arguments: &RunArguments) -> Result<Option<Test>, Failure> {
    let is_exec = arguments.target == TargetName::Exec;
    let options = [
        ("--config", true, arguments.config.is_some()),
        ("--level", true, arguments.level.is_some()),
        ("--env", true, !arguments.env.is_empty()),
        ("--endpoint", false, !arguments.endpoint.is_empty()),
        ("--server", false, arguments.server.is_some()),
        ("--serializable", false, arguments.serializable),
        ("--leases", false, arguments.leases),
        ("--read-index", false, arguments.read_index),
        ("--large-tables", false, arguments.large_tables),
        ("--validate", false, arguments.validate),
        ("--partitions", false, arguments.partitions.is_some()),
    ];
    if let Some((option, ..)) =
        options.iter().find(|(_, for_exec, is_given)| *is_given && *for_exec != is_exec)
    {
        let relation = if is_exec { "does not apply to" } else { "needs" };
        return Err(Failure::unusable(format!("{option} {relation} --target exec")));
    }
    if !is_exec {
        return Ok(None);
    }
    let file = arguments
        .config
        .as_ref()
        .ok_or_else(|| Failure::unusable("--target exec needs --config FILE".into()))?;
    let RunArguments { workload, faults, level, env, .. } = arguments;
    let choices = Choices {
        workloads: workload.clone(),
        faults: faults.clone(),
        level: level.clone(),
        env: env.clone(),
        fault_order: arguments.fault_order,
        failover_seconds: arguments.failover_seconds,
    };
    Test::read(file, &choices).map(Some).map_err(Failure::with(UNUSABLE))
}

fn load(arguments: &RunArguments) -> (Load, Size) {
    let RunArguments { clients, rate, timeout_ms, keys, operations_per_key, .. } = *arguments;
    let load = Load { clients: clients.into(), rate, timeout: Duration::from_millis(timeout_ms) };
    (load, Size { keys: keys.into(), operations_per_key })
}

/// Returns the API to use and the addresses of the external servers. If there are external servers,
/// the harness starts no nodes.
fn target(
    arguments: &RunArguments,
    workloads: &[Kind],
    faults: &[Fault],
) -> Result<(Target, Vec<SocketAddr>), Failure> {
    let reads =
        if arguments.serializable { EtcdReads::Serializable } else { EtcdReads::Linearizable };
    let target = match arguments.target {
        TargetName::Ringleader | TargetName::Dynamodb | TargetName::Exec => Target::Dynamo,
        TargetName::Etcd => Target::Etcd(reads),
    };
    if arguments.serializable && arguments.target != TargetName::Etcd {
        return Err(Failure::unusable("--serializable is for --target etcd".into()));
    }
    let started = arguments.endpoint.is_empty();
    let fits = match arguments.target {
        TargetName::Ringleader | TargetName::Exec => started,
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
             use --faults cut-clients or --faults none"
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
    let scenario = Scenario {
        large_tables: arguments.large_tables,
        partitions: arguments.partitions.unwrap_or(0).into(),
        partition_bytes: arguments.partition_bytes,
        validates: arguments.validate,
        ..Scenario::default()
    };
    if let Some(fault) = faults.iter().find(|it| it.needs_partitions() && scenario.partitions == 0)
    {
        return Err(Failure::unusable(format!("the fault {fault} needs --partitions")));
    }
    let is_ours = arguments.target == TargetName::Ringleader;
    if scenario == Scenario::default() || (is_ours && scenario.is_supported_by(server)) {
        let timing = Timing::default().with(arguments.fault_order, arguments.failover_seconds);
        return Ok(Scenario { timing, ..scenario });
    }
    let text = if scenario.validates {
        "--validate needs --target ringleader, and a server with the setting flight_dir"
    } else {
        "--large-tables and --partitions need --target ringleader, and a server with the settings memory_bytes and split_bytes"
    };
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
    let (load, size) = load(arguments);
    let has_leases =
        arguments.leases || !arguments.read_index && faults.iter().any(Fault::breaks_leases);
    Plan {
        server,
        directory,
        load_time: Duration::from_secs(arguments.seconds),
        reads: if has_leases { Reads::Lease } else { Reads::ReadIndex },
        faults: faults.to_vec(),
        seed,
        load,
        workloads: workloads.to_vec(),
        target: *target,
        endpoints: endpoints.clone(),
        size,
        faults_min: faults.len(),
    }
}
