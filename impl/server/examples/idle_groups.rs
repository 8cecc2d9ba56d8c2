//! Measures what idle replication groups cost: it starts three node processes, creates the groups on all of
//! them, waits until they sleep, and prints each node's CPU share and memory.
//!
//! ```sh
//! cargo run --release -p ringleader --example idle_groups -- --groups 5000
//! ```
//!
//! The nodes have the server's state machine, store and default timing, but no API port. It runs on Linux.

use clap::Parser;
use ringleader_core::group::{AnnounceCommit, AtElection, Config, Drift, Lease, Timing, Trim};
use ringleader_core::host::{Birth, GroupId, Member, NodeId, Roster};
use ringleader_core::ids::{ReplicaId, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_node::{Cluster, Node, NodeOptions, Options, Outcome};
use ringleader_replica::Tuning;
use ringleader_replica::host::{Opener, States};
use ringleader_state::{NodeState, encode_v3};
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::store::{Store, StoreOptions};
use ringleader_storage::wal::{self, Wal};
use ringleader_table::{partition, v3};
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity};
use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncBufReadExt;
use tokio::task::{JoinSet, LocalSet};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const NODES: u8 = 3;
/// Groups that are created at once.
const BATCH: u64 = 100;
/// How long a batch may take to get its leaders, and all groups to fall asleep.
const PATIENCE: Duration = Duration::from_mins(2);

/// Print the CPU share and the memory of three nodes with many idle groups.
#[derive(Parser)]
struct Arguments {
    /// How many groups to create, beside the home group.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    groups: u64,
    /// For how long to measure.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Run one node in this directory, and take commands on standard input.
    #[arg(long, hide = true)]
    node: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let Some(directory) = &arguments.node else { return measure(&arguments) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, serve(directory))
}

/// A node's process. It ends when its standard input does.
struct Process {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Process {
    fn start(directory: &Path) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--node").arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let answers = BufReader::new(child.stdout.take().ok_or("no standard output")?);
        Ok(Self { child, answers })
    }

    fn ask(&mut self, line: &str) -> Result<String> {
        writeln!(self.child.stdin.as_mut().ok_or("no standard input")?, "{line}")?;
        let mut answer = String::new();
        if self.answers.read_line(&mut answer)? == 0 {
            return Err("a node has ended".into());
        }
        Ok(answer.trim().to_owned())
    }

    /// How many replicas it has, how many know a leader, how many sleep, and the sum of their terms.
    fn census(&mut self) -> Result<[u64; 4]> {
        let answer = self.ask("census")?;
        let numbers: Vec<u64> = answer.split(' ').flat_map(str::parse).collect();
        numbers.try_into().map_err(|_| format!("no census: {answer}").into())
    }

    /// The CPU time of all its threads.
    fn cpu_time(&self) -> Result<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()))?;
        let fields = stat.rsplit_once(')').ok_or("no name in stat")?.1.split_whitespace();
        // User and system time, in hundredths of a second.
        let ticks: u64 = fields.skip(11).take(2).flat_map(str::parse::<u64>).sum();
        Ok(Duration::from_millis(10 * ticks))
    }

    fn resident_kib(&self) -> Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).ok_or("no VmRSS")?;
        Ok(line.trim().trim_end_matches(" kB").parse()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Waiting closes its standard input.
        let _ = self.child.wait();
    }
}

/// Waits until the census of every node has `wanted` at `index`.
fn wait_for(nodes: &mut [Process], index: usize, wanted: u64) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    for node in nodes {
        while node.census()?[index] < wanted {
            if Instant::now() > deadline {
                return Err(
                    format!("waited for {wanted} groups; found {:?}", node.census()?).into()
                );
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }
    Ok(())
}

fn measure(&Arguments { groups, seconds, .. }: &Arguments) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let start = |id| Process::start(&directory.path().join(format!("node-{id}")));
    let mut nodes = (0..NODES).map(start).collect::<Result<Vec<_>>>()?;
    let addresses = nodes.iter_mut().map(|node| node.ask("address")).collect::<Result<Vec<_>>>()?;
    for (id, node) in nodes.iter_mut().enumerate() {
        node.ask(&format!("{id} {}", addresses.join(" ")))?;
    }
    wait_for(&mut nodes, 2, 1)?;
    let empty = nodes.iter().map(Process::resident_kib).collect::<Result<Vec<_>>>()?;

    let began = Instant::now();
    for upto in (1..=groups.div_ceil(BATCH)).map(|batch| groups.min(batch * BATCH)) {
        nodes[0].ask(&upto.to_string())?;
        wait_for(&mut nodes, 1, upto + 1)?;
    }
    wait_for(&mut nodes, 2, groups + 1)?;
    println!("{groups} groups were created and fell asleep in {:.1?}", began.elapsed());

    let sample = |node: &mut Process| Ok((node.census()?[3], node.cpu_time()?, Instant::now()));
    let before = nodes.iter_mut().map(sample).collect::<Result<Vec<_>>>()?;
    std::thread::sleep(Duration::from_secs(seconds));
    println!("node  replicas  asleep  new terms  CPU % of a core  resident MiB  KiB per replica");
    for (id, (node, (terms, cpu, since))) in nodes.iter_mut().zip(before).enumerate() {
        let share = 100.0 * node.cpu_time()?.saturating_sub(cpu).div_duration_f64(since.elapsed());
        let (resident, [replicas, _, asleep, later]) = (node.resident_kib()?, node.census()?);
        let (mib, each) = (resident >> 10, resident.saturating_sub(empty[id]) / groups);
        let elections = later - terms;
        println!(
            "{id:4}  {replicas:8}  {asleep:6}  {elections:9}  {share:15.2}  {mib:12}  {each:15}"
        );
    }
    Ok(())
}

/// One node. It answers the first line with its address, and starts at the second, which has its id and all
/// addresses. Any further line is `census`, or the number of groups that there are to be.
async fn serve(directory: &Path) -> Result<()> {
    let mut lines = tokio::io::BufReader::new(tokio::io::stdin()).lines();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    lines.next_line().await?;
    println!("{}", listener.local_addr()?);
    let line = lines.next_line().await?.ok_or("no addresses")?;
    let mut words = line.split(' ');
    let id: u8 = words.next().ok_or("no id")?.parse()?;
    let peers = (0..NODES).map(ReplicaId).zip(words.map(str::to_owned)).collect();

    std::fs::create_dir_all(directory.join("log"))?;
    let log: Arc<dyn Disk> = Arc::new(DirectoryDisk::open(directory.join("log"))?);
    let (wal, recovered) = Wal::open_or_create(&log, wal::Options::new(id.into()))?;
    let store = Store::open_lsm(directory, StoreOptions::new(256 << 20, store_id(id)))?;
    let open: Opener<NodeState> = Box::new(|_, view| NodeState::open(view, 256 << 10));
    let states = States::Stored { store, home_groups: 1, open };
    let (group, tuning, incarnation) = (config(id), Tuning::default(), std::process::id().into());
    let options =
        Options { group, peers, tls: None, tuning, incarnation, skew: None, evidence: None };
    let identity = Identity::new(Some(ClusterId::from_bytes([1; 16])), FeatureLevel::THIRD);
    let options = NodeOptions::new(options, Cluster::new(identity, None));
    let (node, running) = Node::start(options, wal, &recovered, states, listener)?;
    println!("started");

    let commands = async {
        let mut created = 0;
        while let Some(line) = lines.next_line().await? {
            if let Ok(upto) = line.parse() {
                let mut all = JoinSet::new();
                for number in std::mem::replace(&mut created, upto)..upto {
                    all.spawn_local(create(node.clone(), number));
                }
                all.join_all().await.into_iter().collect::<Result<()>>()?;
            }
            println!("{}", census(&node));
        }
        Ok(())
    };
    tokio::select! {
        ended = running => Ok(ended?),
        ended = commands => ended,
    }
}

fn store_id(node: u8) -> u64 {
    u64::from(node) + 1
}

/// The server's defaults.
fn config(id: u8) -> Config {
    let lease = Lease { span: Tick(200_000), drift: Drift { parts: 1, of: 10 } };
    Config {
        id: ReplicaId(id),
        voters: ReplicaSet::first(NODES),
        election_timeout: Tick(300_000),
        heartbeat_interval: Tick(50_000),
        append_entries_max: 64,
        inflight_entries_max: 1024,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        timing: Timing {
            evidence: Some(Tick(150_000)),
            quorum_timeout: Some(Tick(600_000)),
            lease: Some(lease),
            promise: Some(lease.wait()),
        },
        trim: Trim::BelowEveryCheckpoint,
        log_replicas: ReplicaSet::default(),
    }
}

/// Has the home group fork an empty group. Repeating the command is harmless.
async fn create(node: Node<NodeState>, number: u64) -> Result<()> {
    let member = |id| Member::new(ReplicaId(id), NodeId(id.into()), store_id(id), store_id(id));
    let roster = Roster::new(1, (0..NODES).map(member).collect());
    let (group, expected) = (GroupId(GroupId::FIRST_PARTITION.0 + number), roster.membership());
    let operation =
        partition::Operation::CreateGroup { birth: Birth::new(group, roster, expected) };
    let command = encode_v3(&v3::Command::new(operation, 0))?;
    let deadline = Instant::now() + PATIENCE;
    loop {
        match node.write(GroupId(0), &[], command.clone()).await {
            Outcome::Done(_) => return Ok(()),
            failed @ (Outcome::Refused(_) | Outcome::Unknown) if Instant::now() > deadline => {
                return Err(format!("group {group} was not created: {failed:?}").into());
            }
            Outcome::Refused(_) | Outcome::Unknown => {}
        }
    }
}

fn census(node: &Node<NodeState>) -> String {
    let (mut replicas, mut led, mut asleep, mut terms) = (0, 0, 0, 0);
    for report in node.groups().into_iter().filter_map(|group| node.report(group)) {
        replicas += 1;
        led += u64::from(report.leader.is_some());
        asleep += u64::from(report.asleep);
        terms += report.status.term.0;
    }
    format!("{replicas} {led} {asleep} {terms}")
}
