//! Loads Ringleader over the native protocol or signed HTTP, or etcd over gRPC, in the same way, and
//! says how many operations a second it takes, how long they take, and what processor time they cost the
//! servers.
//!
//! ```text
//! cargo run --profile dist --example load -- native 127.0.0.1:8000 --put
//! cargo run --profile dist --example load -- http 127.0.0.1:8000,127.0.0.1:8001 --workload a
//! cargo run --profile dist --example load -- etcd 127.0.0.1:2379 --put --rate 5000
//! ```
//!
//! Without `--rate` each client asks again as soon as it is answered. With it, operations begin at fixed
//! times, whatever became of those before, and latency counts from the time at which each was to begin: a
//! server that stops for a second is charged for all that would have come in that second.

#![allow(clippy::unwrap_used, reason = "a tool for measuring: what it does not expect ends it")]

mod connection;
mod etcd;
mod http;
mod servers;
mod workload;

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use hdrhistogram::Histogram;
use serde_json::json;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::connection::{Connection, Protocol, Refused, Table};
use crate::servers::Used;
use crate::workload::{Kind, Workload};

/// Those on each connection that store every key before a run. `h2` takes hundreds of small answers at
/// once for an attack.
const FILLING_CLIENTS: usize = 16;

/// etcd is filled by transactions of this many puts, its default limit, or of about so many bytes.
const FILL_BATCH_KEYS: usize = 128;
const FILL_BATCH_BYTES: usize = 128 << 10;

/// The pause of a client after a failure.
const BACKOFF: Duration = Duration::from_millis(20);

/// Filling ends with an error when one put has failed for this long.
const FILL_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, Parser)]
struct Arguments {
    /// What the server speaks.
    protocol: Protocol,
    /// The leader, or several nodes with commas.
    #[arg(required = true, value_delimiter = ',')]
    addresses: Vec<SocketAddr>,
    /// What to do, on keys that are stored already. Without it, every key is stored and then read.
    #[arg(long)]
    workload: Option<Kind>,
    #[arg(long, default_value = "load")]
    table: Table,
    /// The same as `--workload put`.
    #[arg(long, conflicts_with = "workload")]
    put: bool,
    /// Store every key first, as before reading.
    #[arg(long)]
    fill: bool,
    /// Store every key, report the failures on the way, and stop.
    #[arg(long)]
    fill_only: bool,
    /// Clients that ask at the same time.
    #[arg(long, default_value_t = 256)]
    clients: usize,
    /// Connections that they share. Over HTTP each has its own.
    #[arg(long, default_value_t = 16)]
    connections: usize,
    /// For so long, after a tenth of it that does not count.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Different keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u64,
    /// Bytes of a value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Operations a second, begun at fixed times.
    #[arg(long)]
    rate: Option<f64>,
    /// Processes whose processor time and bytes on disk count, with commas.
    #[arg(long, value_delimiter = ',')]
    servers: Vec<u32>,
}

/// What was measured.
struct Measured {
    /// Also of those that ended too late to be `done`: they may be the slowest.
    micros: Histogram<u64>,
    done: u64,
    failures: Failures,
}

/// Failed operations, also those of the warm-up.
#[derive(Default)]
struct Failures {
    count: u64,
    /// Those that may have had an effect.
    unknown: u64,
    first: Option<String>,
}

impl Failures {
    fn add(&mut self, error: &anyhow::Error) {
        self.count += 1;
        self.unknown += u64::from(!error.is::<Refused>());
        self.first.get_or_insert_with(|| error.to_string());
    }
}

struct Run {
    arguments: Arguments,
    workload: Rc<Workload>,
    /// What operations are numbered from.
    first: u64,
    /// Operations that end before it do not count.
    counts_from: Instant,
    end: Instant,
    measured: RefCell<Measured>,
}

impl Run {
    async fn operate(&self, connection: &Connection, number: u64, begun: Instant) {
        let ended = self.workload.operate(connection, self.first + number).await;
        let now = Instant::now();
        if let Err(error) = ended {
            self.measured.borrow_mut().failures.add(&error);
            sleep(BACKOFF).await;
        } else if now >= self.counts_from {
            let mut measured = self.measured.borrow_mut();
            measured.micros.saturating_record(u64::try_from((now - begun).as_micros()).unwrap());
            measured.done += u64::from(now <= self.end);
        }
    }

    /// One client: its operations are those whose numbers leave the same rest.
    async fn client(&self, connection: Rc<Connection>, client: usize) {
        let step = self.arguments.clients as u64;
        let start = Instant::now();
        for round in 0.. {
            let number = client as u64 + round * step;
            let begun = match self.arguments.rate {
                None => Instant::now(),
                Some(rate) => {
                    #[expect(clippy::cast_precision_loss, reason = "no run has 2^52 operations")]
                    let due = start + Duration::from_secs_f64(number as f64 / rate);
                    sleep_until(due).await;
                    due
                }
            };
            if begun >= self.end {
                break;
            }
            self.operate(&connection, number, begun).await;
        }
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, measure(arguments))
}

async fn measure(mut arguments: Arguments) -> Result<()> {
    let mut connections = Vec::new();
    let kind = arguments.workload.unwrap_or(if arguments.put { Kind::Put } else { Kind::Get });
    let workload = Rc::new(Workload::new(kind, arguments.keys, arguments.value_bytes));
    if matches!(arguments.protocol, Protocol::Http | Protocol::Kv) {
        arguments.connections = arguments.clients;
    }
    for &address in
        arguments.addresses.iter().cycle().take(arguments.connections.min(arguments.clients))
    {
        connections
            .push(Rc::new(Connection::open(arguments.protocol, address, arguments.table).await?));
    }
    connections[0].prepare().await?;
    if arguments.fill_only {
        let Failures { count, unknown, first } = fill(&connections, &workload, &arguments).await?;
        println!("{}", json!({"failed": count, "unknown": unknown, "first_failure": first}));
        return Ok(());
    }
    if arguments.fill || !arguments.put && arguments.workload.is_none() {
        fill(&connections, &workload, &arguments).await?;
    }
    let counted = Duration::from_secs_f64(arguments.seconds);
    let counts_from = Instant::now() + counted / 10;
    let run = Rc::new(Run {
        workload,
        first: u64::from(SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos()),
        counts_from,
        end: counts_from + counted,
        measured: RefCell::new(Measured {
            micros: Histogram::new_with_max(60_000_000, 3)?,
            done: 0,
            failures: Failures::default(),
        }),
        arguments,
    });
    let mut clients = JoinSet::new();
    for client in 0..run.arguments.clients {
        let connection = connections[client % connections.len()].clone();
        let run = Rc::clone(&run);
        clients.spawn_local(async move { run.client(connection, client).await });
    }
    sleep_until(run.counts_from).await;
    let before = servers::used(&run.arguments.servers)?;
    sleep_until(run.end).await;
    let used = servers::used(&run.arguments.servers)? - before;
    while let Some(ended) = clients.join_next().await {
        ended?;
    }
    report(&run, used);
    Ok(())
}

/// Stores every key, and repeats what fails.
async fn fill(
    connections: &[Rc<Connection>],
    workload: &Rc<Workload>,
    arguments: &Arguments,
) -> Result<Failures> {
    let batch = match arguments.protocol {
        Protocol::Native | Protocol::Http | Protocol::Kv => 1,
        Protocol::Etcd => {
            (FILL_BATCH_BYTES / arguments.value_bytes.max(1)).clamp(1, FILL_BATCH_KEYS)
        }
    };
    let failures = Rc::new(RefCell::new(Failures::default()));
    let mut clients = JoinSet::new();
    let count = connections.len() * FILLING_CLIENTS.div_ceil(batch);
    for (client, connection) in connections.iter().cycle().take(count).enumerate() {
        let (connection, workload) = (Rc::clone(connection), Rc::clone(workload));
        let (failures, keys) = (Rc::clone(&failures), arguments.keys);
        clients.spawn_local(async move {
            for first in ((client * batch) as u64..keys).step_by(count * batch) {
                let (begun, end) = (Instant::now(), keys.min(first + batch as u64));
                while let Err(error) = connection.put_all(first..end, workload.value(first)).await {
                    ensure!(begun.elapsed() < FILL_TIMEOUT, error);
                    failures.borrow_mut().add(&error);
                    sleep(BACKOFF).await;
                }
            }
            Ok(())
        });
    }
    while let Some(ended) = clients.join_next().await {
        ended?.context("while storing every key")?;
    }
    Ok(failures.take())
}

#[expect(clippy::cast_precision_loss, reason = "figures of three digits")]
fn report(run: &Run, used: Used) {
    let measured = run.measured.borrow();
    let done = measured.done;
    // Without processes there is nothing to tell.
    let each = |sum: f64| (!run.arguments.servers.is_empty()).then_some(sum / done as f64);
    let at = |quantile| measured.micros.value_at_quantile(quantile);
    let document = json!({
        "protocol": format!("{:?}", run.arguments.protocol).to_lowercase(),
        "operation": format!("{:?}", run.workload.kind).to_lowercase(),
        "keys": run.workload.next_insert.get(),
        "clients": run.arguments.clients,
        "connections": run.arguments.connections,
        "rate": run.arguments.rate,
        "per_second": (done as f64 / run.arguments.seconds).round(),
        "p50_us": at(0.5),
        "p99_us": at(0.99),
        "p999_us": at(0.999),
        "server_cpu_us": each(used.cpu_seconds * 1e6),
        "server_disk_bytes": each(used.disk_bytes),
        "failed": measured.failures.count,
        "unknown": measured.failures.unknown,
        "first_failure": measured.failures.first,
    });
    println!("{document}");
}
