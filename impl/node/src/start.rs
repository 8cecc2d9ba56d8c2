//! Starts a node's replicas and their tasks.

use crate::clock::{Clock, Skew};
use crate::cluster::Cluster;
use crate::driver::{Backlog, Driver};
use crate::handle::Handle;
use crate::handshake::Peers;
use crate::inbound::Inbound;
use crate::limits::{APPLY_SLICE, INPUTS_MAX, REPAIRS_MAX, STORED_READS_MAX};
use crate::link::Link;
use crate::log_tasks::{read_stored, trim_log};
use crate::log_thread;
use crate::reader::Reader;
use crate::repair;
use crate::requests::Requests;
use crate::transport::PeerTls;
use ringleader_core::group::Config;
use ringleader_core::ids::ReplicaId;
use ringleader_replica::{
    FoundLog, RecoverError, Replica, ReplicatedState, StateError, StoredError, Timers, Tuning,
};
use ringleader_storage::wal::{Lsn, Recovered, Wal, WriteError};
use ringleader_wire::frame::{GroupNumber, Incarnation};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// What a node is told when it starts.
#[derive(Clone, Debug)]
pub struct Options {
    /// The replica and its group.
    pub group: Config,
    /// Where this node reaches the nodes of its peers, present and future: whoever is not among them is
    /// not heard.
    pub peers: BTreeMap<ReplicaId, String>,
    /// Encrypts what nodes say to each other. All nodes of a group have it, or none.
    pub tls: Option<PeerTls>,
    /// When checkpoints are made, and the like.
    pub tuning: Tuning,
    /// Names this process among those of this node, and seeds the jitter of its timers: random.
    pub incarnation: u64,
    /// Makes its clock wrong on purpose, for fault injection only.
    pub skew: Option<Skew>,
    /// The crash dump directory: a replica that halts on a broken invariant writes its flight recording
    /// to a new file there.
    pub evidence: Option<PathBuf>,
}

/// Why a node did not start, or ended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// What the disk holds is not the state of a replica.
    #[error("{0}")]
    Recover(#[from] RecoverError),
    /// The log cannot be written.
    #[error("write-ahead log: {0}")]
    Write(#[from] WriteError),
    /// The log cannot be read.
    #[error("write-ahead log: {0}")]
    Read(#[from] StoredError),
    /// The tree failed.
    #[error("{0}")]
    State(#[from] StateError),
    /// The thread that writes the log has gone.
    #[error("write-ahead log: its thread has ended")]
    LogThreadGone,
    /// No thread could be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// A running node: ends when it was stopped or its storage failed.
pub type Running = std::pin::Pin<Box<dyn Future<Output = Result<(), NodeError>>>>;

/// A node that was started.
pub struct Started<S: ReplicatedState> {
    /// Its replicas, one of each group.
    pub replicas: Vec<Hosted<S>>,
    /// To be polled for as long as it is to run.
    pub running: Running,
}

/// A replica of a node that was started.
pub struct Hosted<S: ReplicatedState> {
    /// Asks it, or the leader of its group.
    pub handle: Handle,
    /// Looks at what it holds.
    pub reader: Reader<S>,
}

impl<S: ReplicatedState> Clone for Hosted<S> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), reader: self.reader.clone() }
    }
}

/// Starts a node from what its disk holds: a replica for each state, in as many groups of the same nodes.
/// They share the log, the links and the thread; whoever leads one group need not lead another. Its
/// tasks live on the current `LocalSet`.
///
/// # Errors
/// When the disk does not hold the state of a replica, or no thread can be started.
///
/// # Panics
/// Outside of a `LocalSet` of a tokio runtime with I/O and time.
pub fn start<S: ReplicatedState + 'static>(
    options: Options,
    wal: Wal,
    recovered: &Recovered,
    states: Vec<S>,
    listener: TcpListener,
) -> Result<Started<S>, NodeError> {
    start_with(options, None, (wal, recovered), states, listener)
}

/// Starts a node as [`start`] does, but one that knows its cluster: it refuses nodes of other clusters,
/// and nodes without the cluster's secret.
///
/// # Errors
/// As for [`start`].
///
/// # Panics
/// As for [`start`].
pub fn start_in_cluster<S: ReplicatedState + 'static>(
    options: Options,
    cluster: Cluster,
    wal: Wal,
    recovered: &Recovered,
    states: Vec<S>,
    listener: TcpListener,
) -> Result<Started<S>, NodeError> {
    start_with(options, Some(cluster), (wal, recovered), states, listener)
}

fn start_with<S: ReplicatedState + 'static>(
    options: Options,
    cluster: Option<Cluster>,
    (wal, recovered): (Wal, &Recovered),
    states: Vec<S>,
    listener: TcpListener,
) -> Result<Started<S>, NodeError> {
    let Options { group: config, peers, tls, tuning, incarnation: seed, skew, evidence } = options;
    let (id, incarnation) = (config.id, Incarnation(seed));
    let peers = Rc::new(Peers { id, incarnation, addresses: peers, tls, cluster });
    let clock = Clock::start(skew);
    let (inputs, receivers): (Vec<_>, Vec<_>) =
        states.iter().map(|_| mpsc::channel(INPUTS_MAX)).unzip();
    let mut tasks = JoinSet::new();
    let mut links = BTreeMap::new();
    for to in peers.others() {
        let (link, task) = Link::new(Rc::clone(&peers), to, inputs.clone());
        tasks.spawn_local(task);
        links.insert(to, link);
    }
    let (trims, trimmed) = watch::channel(vec![Lsn(0); states.len()]);
    if let Some(first) = inputs.first() {
        tasks.spawn_local(trim_log(trimmed, wal.trimmer(), first.clone()));
    }
    let (askers, asked) = mpsc::channel(REPAIRS_MAX);
    let inbound = Inbound::new(Rc::clone(&peers), inputs.clone()).with_repairs(askers);
    tasks.spawn_local(inbound.run(listener));
    tasks.spawn_local(async move { peers.compare().await });
    let apply_slice = APPLY_SLICE / u32::try_from(states.len().max(1)).unwrap_or(u32::MAX);
    let stored = wal.reader();
    let logs = log_thread::start(wal, states.len()).map_err(NodeError::Thread)?;
    let (mut drivers, mut replicas) = (JoinSet::new(), Vec::new());
    let parts = states.into_iter().zip(logs).zip(inputs.into_iter().zip(receivers));
    for (group, ((state, log), (inputs, receiver))) in (0..).zip(parts) {
        let stream = u64::from(group);
        let found = FoundLog { records: recovered.records(), stream, trimmed: recovered.trimmed };
        let replica = Replica::recover(&config, tuning, state, found, clock.now())?;
        let links: BTreeMap<_, _> =
            links.iter().map(|(&to, link)| (to, link.of(GroupNumber(group)))).collect();
        let (stored_reads, ranges) = mpsc::channel(STORED_READS_MAX);
        let reading = read_stored(ranges, (stored.clone(), stream), links.clone(), inputs.clone());
        tasks.spawn_local(reading);
        let standing = Rc::new(Cell::new(replica.status()));
        let replica = Rc::new(RefCell::new(replica));
        let reader = Reader { replica: Rc::downgrade(&replica), clock: clock.clone() };
        let driver = Driver {
            id,
            incarnation,
            replica,
            log,
            links,
            stored_reads,
            trims: trims.clone(),
            group: replicas.len(),
            crash_dumps: evidence.clone(),
            replay: tuning.replay,
            apply_slice,
            timers: Timers::new(seed.wrapping_add(stream)),
            started: Instant::now(),
            status: Rc::clone(&standing),
            requests: Requests::default(),
            clock: clock.clone(),
            hand_over: None,
            changes: BTreeMap::new(),
            backlog: Backlog::default(),
            stalls_at: None,
            retry_at: None,
            last_leader: None,
            told: BTreeMap::new(),
            owes_news: false,
            actions: Vec::new(),
        };
        drivers.spawn_local(driver.run(receiver));
        replicas.push(Hosted { handle: Handle { id, inputs, status: standing }, reader });
    }
    tasks.spawn_local(repair::serve(asked, config.voters, replicas.clone()));
    let running = Box::pin(async move {
        let ended = all_ended(drivers).await;
        // Sockets and log are free again when this returns.
        tasks.shutdown().await;
        ended
    });
    Ok(Started { replicas, running })
}

/// Waits until every replica was stopped. One whose storage fails ends them all.
async fn all_ended(mut drivers: JoinSet<Result<(), NodeError>>) -> Result<(), NodeError> {
    let mut thread_is_gone = false;
    while let Some(ended) = drivers.join_next().await {
        match ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())) {
            Ok(()) => {}
            // Another one knows why, and ends as well.
            Err(NodeError::LogThreadGone) => thread_is_gone = true,
            Err(error) => {
                drivers.shutdown().await;
                return Err(error);
            }
        }
    }
    if thread_is_gone { Err(NodeError::LogThreadGone) } else { Ok(()) }
}
