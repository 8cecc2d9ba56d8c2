//! Loads a node of Ringleader over the native protocol, or one of etcd over gRPC, in the same way, and
//! says how many operations a second it takes, how long they take, and what processor time they cost the
//! servers.
//!
//! ```text
//! cargo run --release -p ringleader-client --example load -- native 127.0.0.1:8000 --put
//! cargo run --release -p ringleader-client --example load -- etcd 127.0.0.1:2379 --put --rate 5000
//! ```
//!
//! Without `--rate` each client asks again as soon as it is answered. With it, operations begin at fixed
//! times, whatever became of those before, and latency counts from the time at which each was to begin: a
//! server that stops for a second is charged for all that would have come in that second.

#![allow(clippy::unwrap_used, reason = "a tool for measuring: what it does not expect ends it")]

mod etcd;
mod servers;

use std::cell::RefCell;
use std::fmt;
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use hdrhistogram::Histogram;
use ringleader_client::item::{Get, Item, PackedItem, Put, TableName};
use ringleader_client::{Native, Outcome};
use serde_json::json;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::servers::Used;

const TABLE: &str = "load";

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

/// Wait for one answer.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    Native,
    Etcd,
}

#[derive(Debug, Parser)]
struct Arguments {
    /// What the server speaks.
    protocol: Protocol,
    /// Where; the leader, best.
    address: SocketAddr,
    /// Write instead of reading.
    #[arg(long)]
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
    /// Connections that they share.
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

/// A failure that certainly had no effect. Any other has an unknown outcome.
#[derive(Debug)]
struct Refused(String);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Refused {}

/// A connection, whatever is at its other end.
#[derive(Clone)]
enum Connection {
    Native(Native, TableName),
    Etcd(etcd::Connection),
}

impl Connection {
    async fn open(protocol: Protocol, address: SocketAddr) -> Result<Self> {
        Ok(match protocol {
            Protocol::Native => {
                let table = TableName::new(TABLE)?;
                Self::Native(Native::connect(address, TIMEOUT).await?, table)
            }
            Protocol::Etcd => Self::Etcd(etcd::Connection::open(address).await?),
        })
    }

    /// Makes what operations need.
    async fn prepare(&self) -> Result<()> {
        let Self::Native(node, _) = self else { return Ok(()) };
        let table = json!({
            "TableName": TABLE, "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
        });
        let made = node.call("CreateTable", &table).await;
        let exists =
            matches!(&made, Outcome::Refused(reason) if reason.code == "ResourceInUseException");
        ensure!(exists || matches!(made, Outcome::Ok(_)), "cannot create a table: {made:?}");
        Ok(())
    }

    async fn put(&self, key: u64, value: &str) -> Result<()> {
        match self {
            Self::Native(node, table) => {
                let item = Item::from([("id", key_of(key).as_str().into()), ("v", value.into())]);
                let put = Put::new(table.clone(), PackedItem::pack(&item));
                let stored = node.put(put).await;
                ensure!(!matches!(stored, Outcome::Refused(_)), Refused(format!("{stored:?}")));
                ensure!(matches!(stored, Outcome::Ok(_)), "{stored:?}");
                Ok(())
            }
            Self::Etcd(node) => node.put(&key_of(key), value).await,
        }
    }

    async fn put_all(&self, keys: Range<u64>, value: &str) -> Result<()> {
        if let Self::Etcd(node) = self {
            return node.put_all(&keys.map(key_of).collect::<Vec<_>>(), value).await;
        }
        for key in keys {
            self.put(key, value).await?;
        }
        Ok(())
    }

    async fn get(&self, key: u64) -> Result<()> {
        match self {
            Self::Native(node, table) => {
                let key = Item::from([("id", key_of(key).as_str().into())]);
                let get = Get::new(table.clone(), key);
                let found = node.get(get).await;
                ensure!(matches!(found, Outcome::Ok(Some(_))), "{found:?}");
                Ok(())
            }
            Self::Etcd(node) => node.get(&key_of(key)).await,
        }
    }
}

/// Sixteen bytes.
fn key_of(key: u64) -> String {
    format!("key-{key:012}")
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
    value: String,
    /// What operations are numbered from.
    first: u64,
    /// Operations that end before it do not count.
    counts_from: Instant,
    end: Instant,
    measured: RefCell<Measured>,
}

impl Run {
    async fn operate(&self, connection: &Connection, number: u64, begun: Instant) {
        // In an order without a pattern, and another one in each run.
        let key = (self.first + number).wrapping_mul(0x9E37_79B9_7F4A_7C15) % self.arguments.keys;
        let ended = if self.arguments.put {
            connection.put(key, &self.value).await
        } else {
            connection.get(key).await
        };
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
    async fn client(&self, connection: Connection, client: usize) {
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

async fn measure(arguments: Arguments) -> Result<()> {
    let mut connections = Vec::new();
    for _ in 0..arguments.connections.min(arguments.clients) {
        connections.push(Connection::open(arguments.protocol, arguments.address).await?);
    }
    connections[0].prepare().await?;
    if arguments.fill_only {
        let Failures { count, unknown, first } = fill(&connections, &arguments).await?;
        println!("{}", json!({"failed": count, "unknown": unknown, "first_failure": first}));
        return Ok(());
    }
    if arguments.fill || !arguments.put {
        fill(&connections, &arguments).await?;
    }
    let counted = Duration::from_secs_f64(arguments.seconds);
    let counts_from = Instant::now() + counted / 10;
    let run = Rc::new(Run {
        value: "v".repeat(arguments.value_bytes),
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
async fn fill(connections: &[Connection], arguments: &Arguments) -> Result<Failures> {
    let value = "v".repeat(arguments.value_bytes);
    let batch = match arguments.protocol {
        Protocol::Native => 1,
        Protocol::Etcd => (FILL_BATCH_BYTES / value.len().max(1)).clamp(1, FILL_BATCH_KEYS),
    };
    let failures = Rc::new(RefCell::new(Failures::default()));
    let mut clients = JoinSet::new();
    let count = connections.len() * FILLING_CLIENTS.div_ceil(batch);
    for (client, connection) in connections.iter().cycle().take(count).enumerate() {
        let (connection, value) = (connection.clone(), value.clone());
        let (failures, keys) = (Rc::clone(&failures), arguments.keys);
        clients.spawn_local(async move {
            for first in ((client * batch) as u64..keys).step_by(count * batch) {
                let (begun, end) = (Instant::now(), keys.min(first + batch as u64));
                while let Err(error) = connection.put_all(first..end, &value).await {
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
        "operation": if run.arguments.put { "put" } else { "get" },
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
