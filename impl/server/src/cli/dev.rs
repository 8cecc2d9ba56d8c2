//! `ringleader dev`: runs a cluster on this machine. Each node is a child process that runs this
//! same binary.

mod alone;
mod cluster;
mod encryption;
mod files;
mod memory;
mod ports;
mod regions;
mod report;

pub(super) use alone::Alone;
pub(super) use memory::Memory;

use super::serve::stop_request;
use cluster::Cluster;
use ringleader_config::admission::AdmissionMode;
use ringleader_config::archive::{Location, NamedBucket, S3};
use ringleader_config::{ErrorWording, defaults};
use ringleader_system::Random;
use ringleader_system::exit::Failure;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

/// The default number of nodes. A cluster of this size tolerates the loss of one node.
const NODES: u8 = 3;

const NODES_MAX: u8 = 32;

/// Run a whole cluster on this machine, with one process for each node.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader dev                        # three nodes, endpoints on ports 8000, 8001 and 8002
  ringleader dev --port 9000 --data /tmp/ringleader
  ringleader dev --nodes 5 --split-bytes 1000000 --heal-after 10   # watch http://127.0.0.1:8000/ringleader/
  ringleader dev --single --in-memory --port 0 --json   # for a program that starts it
  ringleader dev --regions east,west    # for global tables: east on ports 8000-8002, west on 8003-8005

Any access key is accepted unless --credentials names a file. Data is kept between starts. Ctrl-C stops all nodes.
A node that dies is reported and not restarted: start it again by the line that is printed.
Exit codes: 0 asked to stop, 2 arguments or a taken port, 4 a node could not start or all died.")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct Arguments {
    /// The address on which the API listens. Beyond loopback it needs --credentials or --insecure.
    #[arg(long, value_name = "IP", default_value_t = Ipv4Addr::LOCALHOST.into())]
    host: IpAddr,
    /// Let anyone who reaches --host read and change all data.
    #[arg(long)]
    insecure: bool,
    /// The first node's API port; the others have the next ones. With 0, each takes a free port.
    #[arg(long, default_value_t = 8000, value_parser = clap::value_parser!(u16).range(..=65_533))]
    port: u16,
    /// Print each event as a line of JSON. The first says that the cluster is ready, and has its addresses.
    #[arg(long)]
    json: bool,
    /// Stop when standard input ends, that is, when the parent process is gone.
    #[arg(long)]
    stop_with_stdin: bool,
    /// Stand in for the service in an application's tests: take any KMS key id, start sooner, and keep running when no node is left.
    #[arg(long = "stand-in")]
    stands_in: bool,
    /// The first node's peer port; the others have the next ones. By default they follow from --port.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_533))]
    peer_port: Option<u16>,
    /// Where the nodes keep their data.
    #[arg(long, value_name = "DIR", default_value = "ringleader-data")]
    data: PathBuf,
    /// Keep the data in memory. Writes do not wait for a disk, and the data is gone when the
    /// cluster stops.
    #[arg(long, conflicts_with = "data")]
    in_memory: bool,
    /// One node only: it survives no failure, and starts faster.
    #[arg(long)]
    single: bool,
    /// How many nodes to run. Every group has three replicas, in three zones. Fixed at the first start.
    #[arg(long, value_name = "N", default_value_t = NODES, conflicts_with = "single")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=i64::from(NODES_MAX)))]
    nodes: u8,
    /// Split a table or partition that is larger than this; 0 never does.
    #[arg(long, value_name = "BYTES", default_value_t = defaults::split_bytes())]
    split_bytes: u64,
    /// Split a table or partition that keeps getting more requests a second than this; 0 never does
    /// [default: 20000 with more than three nodes, otherwise 0].
    #[arg(long, value_name = "N")]
    split_load: Option<u64>,
    /// Replace the replicas of a node that has been silent for this long.
    #[arg(long, value_name = "SECONDS", default_value_t = defaults::heal_after())]
    heal_after: u64,
    /// The number of replication groups over which the tables are spread. Fixed at the first start.
    #[arg(long, value_name = "N", default_value_t = 1)]
    groups: u32,
    /// Accept only requests signed with a key from this file, which has the format of AWS's
    /// credentials file. Without it any access key is accepted.
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// The region's name in resource names, and in the scope of signatures.
    #[arg(long, value_name = "NAME", default_value = "local")]
    region: String,
    /// Let web pages of these origins use the API without credentials; `*` allows all.
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    allowed_origins: Vec<String>,
    /// The version of AWS's wording to use in error messages.
    #[arg(long, value_name = "WORDING", default_value = "latest")]
    error_wording: ErrorWording,
    /// Delay global indexes on purpose, to test an application.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    index_lag_ms: u64,
    /// Keep an expired item for this long on purpose, to test an application.
    #[arg(long, value_name = "SECONDS")]
    ttl_delay: Option<u64>,
    /// Throttle requests that exceed the capacity of their tables.
    #[arg(long, value_name = "MODE", default_value = "off")]
    admission: AdmissionMode,
    /// Change a limit of admission control, such as `burst_seconds=10`; may be given several times.
    #[arg(long, value_name = "NAME=VALUE")]
    admission_setting: Vec<String>,
    /// The folder or `s3://BUCKET/PREFIX` for backups [default: DIR/archive].
    #[arg(long, value_name = "LOCATION")]
    archive: Option<Location>,
    /// Buckets for exports and imports: `s3://NAME` or `NAME=LOCATION`. Any other is the folder DIR/buckets/NAME.
    #[arg(long, value_name = "BUCKET,...", value_delimiter = ',')]
    buckets: Vec<NamedBucket>,
    #[command(flatten)]
    s3: S3,
    #[command(flatten)]
    encryption: encryption::Encryption,
    #[command(flatten)]
    regions: regions::Regions,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    ringleader_system::process::create_private_files();
    super::serve::run_to_end(dev(arguments))
}

async fn dev(arguments: &Arguments) -> Result<(), Failure> {
    // Listen for a stop request before printing anything, because the parent may stop us as soon as
    // it reads "ready".
    let mut asked = stop_request(arguments.stop_with_stdin)?;
    let (report, mut cluster) = (report::Report { is_json: arguments.json }, Cluster::default());
    let serving = async {
        cluster.start(arguments).await?;
        report.ready(&cluster);
        while let Some((at, status)) = cluster.next_death().await {
            report.died(&cluster.nodes[at], &status);
        }
        if arguments.stands_in {
            // Keep running, because a test may restart the nodes and needs their data for that.
            std::future::pending::<()>().await;
        }
        Err(Failure::Storage("no node is left".to_owned()))
    };
    tokio::select! {
    _ = &mut asked => {}
    failed = serving => return failed,
    }
    report.event("stopping", "stopping");
    if !cluster.stop().await {
        report.event("killed", "a node did not stop, and was killed");
    }
    Ok(())
}

fn in_data(data: &Path, action: &str, error: impl std::fmt::Display + 'static) -> Failure {
    use std::io::ErrorKind::{QuotaExceeded, StorageFull};
    let message = format!("{}: {action}: {error}", data.display());
    let cause = (&error as &dyn std::any::Any).downcast_ref().map(std::io::Error::kind);
    if matches!(cause, Some(StorageFull | QuotaExceeded)) {
        Failure::Storage(message)
    } else {
        Failure::Configuration(message)
    }
}

/// Returns the path of a file with a shared secret, and creates the file if it is missing or empty.
fn secret(data: &Path, name: &str) -> Result<PathBuf, Failure> {
    let path = data.join(name);
    if fs::metadata(&path).map_or(true, |it| it.len() == 0) {
        let secret = format!("{:032x}\n", u128::from_be_bytes(Random::secret()));
        fs::write(&path, secret).map_err(|error| in_data(&path, "write", error))?;
    }
    Ok(path)
}
