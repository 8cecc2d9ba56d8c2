//! One database of `ringleader local`: a single-node cluster that runs on its own thread in this
//! process.
//!
//! A node has many timers, so 50 idle nodes would keep a core busy. To avoid that, an idle node
//! blocks its whole thread, as if its machine were suspended, until the next request arrives or an
//! item expires.

use crate::cli::dev::Alone;
use crate::cli::serve::run_to_end;
use ringleader_backend::{self as node, Backend};
use ringleader_backup::Backups;
use ringleader_cluster::clock::unix_ms;
use ringleader_cluster::store::{self, Start, Store};
use ringleader_config::Config;
use ringleader_frontend as frontend;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_protocols::host::GroupId;
use ringleader_replica::flight::Replay;
use ringleader_system::Listener;
use ringleader_system::exit::Failure;
use ringleader_system::task::{STACK_BYTES, spawn};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;

/// How long a node stays awake after its last request, and after it has woken.
const AWAKE_MIN: Duration = Duration::from_millis(200);

/// How often a paused node that is waiting for a wall-clock time checks the clock again, in case
/// the clock has been changed.
const CLOCK_INTERVAL: Duration = Duration::from_secs(2);

/// How often a starting node checks whether it has applied its log.
const START_INTERVAL: Duration = Duration::from_millis(5);

/// The settings that all databases share.
#[derive(Clone)]
pub(super) struct Settings {
    pub(super) origins: Vec<String>,
    pub(super) is_in_memory: bool,
    pub(super) ttl_delay: Option<u64>,
    pub(super) connections: usize,
}

/// A handle to a running database. Dropping the handle asks the node to stop.
pub(super) struct Database {
    demand: Arc<Demand>,
    phase: watch::Receiver<Phase>,
}

enum Phase {
    Starting,
    Serving(SocketAddr),
    Failed(Failure),
}

/// The state shared between requests and a node's thread, which decides whether the node runs,
/// pauses or stops.
struct Demand {
    state: Mutex<DemandState>,
    changed: Condvar,
}

struct DemandState {
    requests: usize,
    last_end: Instant,
    is_stopping: bool,
}

/// A request's hold on a database. While a lease exists, the database stays awake and is not
/// stopped to make room for another.
pub(super) struct Lease {
    demand: Arc<Demand>,
    phase: watch::Receiver<Phase>,
}

impl Database {
    /// Starts a node on the directory `data`, on a new thread. A failure to start is reported
    /// through the first lease.
    pub(super) fn start(name: &str, data: PathBuf, settings: Settings) -> Result<Self, Failure> {
        let state = DemandState { requests: 0, last_end: Instant::now(), is_stopping: false };
        let demand = Arc::new(Demand { state: state.into(), changed: Condvar::new() });
        let ((report, phase), its_demand) = (watch::channel(Phase::Starting), Arc::clone(&demand));
        let span = tracing::warn_span!("database", name);
        // The thread drops `report` only after the node has closed its files, even on a panic.
        // `stop` relies on this.
        let work = move || {
            let _named = span.enter();
            if let Err(failure) = run_to_end(serve(data, settings, &its_demand, &report)) {
                tracing::error!("{failure}");
                report.send_replace(Phase::Failed(failure));
            }
        };
        let thread = std::thread::Builder::new().name("database".to_owned());
        let started = thread.stack_size(STACK_BYTES).spawn(work);
        started.map_err(|it| Failure::NoAnswer(format!("cannot start a thread: {it}")))?;
        Ok(Self { demand, phase })
    }

    pub(super) fn lease(&self) -> Lease {
        self.demand.change(|it| it.requests += 1);
        Lease { demand: Arc::clone(&self.demand), phase: self.phase.clone() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.demand.state().requests == 0
    }

    /// Returns whether the node has failed or has been asked to stop.
    pub(super) fn is_over(&self) -> bool {
        self.demand.state().is_stopping || self.phase.has_changed().is_err()
    }

    /// Stops the node, and waits until its directory can be opened again.
    pub(super) async fn stop(&mut self) {
        self.demand.change(|it| it.is_stopping = true);
        while self.phase.changed().await.is_ok() {}
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        self.demand.change(|it| it.is_stopping = true);
    }
}

impl Lease {
    /// Waits until the node serves, and returns its API address.
    pub(super) async fn address(&mut self) -> Result<SocketAddr, Failure> {
        let phase = self.phase.wait_for(|it| !matches!(it, Phase::Starting)).await;
        match phase.as_deref() {
            Ok(Phase::Serving(address)) => Ok(*address),
            Ok(Phase::Failed(Failure::Configuration(cause))) => {
                Err(Failure::Configuration(cause.clone()))
            }
            Ok(Phase::Failed(failure)) => Err(Failure::Storage(failure.to_string())),
            Ok(Phase::Starting) | Err(_) => {
                Err(Failure::Storage("the database has ended at its start".to_owned()))
            }
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.demand.state();
        (state.requests, state.last_end) = (state.requests - 1, Instant::now());
    }
}

impl Demand {
    fn state(&self) -> MutexGuard<'_, DemandState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut DemandState)) {
        change(&mut self.state());
        self.changed.notify_one();
    }

    /// Blocks this thread until a request needs the node, or at the latest until `until_ms`, a Unix
    /// time in milliseconds.
    fn pause(&self, until_ms: Option<u64>) {
        let mut state = self.state();
        while state.requests == 0 && !state.is_stopping && state.last_end.elapsed() >= AWAKE_MIN {
            let left = until_ms.map(|it| Duration::from_millis(it.saturating_sub(unix_ms())));
            state = match left {
                Some(Duration::ZERO) => return,
                Some(left) => {
                    let waited = self.changed.wait_timeout(state, left.min(CLOCK_INTERVAL));
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
        }
    }
}

/// Runs the node until it is asked to stop, or fails.
async fn serve(
    data: PathBuf,
    settings: Settings,
    demand: &Demand,
    report: &watch::Sender<Phase>,
) -> Result<(), Failure> {
    let ((api, address), (peers, peer_address)) = (listen().await?, listen().await?);
    let directory = Alone::prepare(data, (address, peer_address), settings.origins)?;
    let config = Config {
        ttl_delay: settings.ttl_delay,
        has_sparse_log: settings.is_in_memory,
        frontend_threads: Some(0),
        ..directory.config.clone()
    };
    let store = open(&config, if directory.is_first { Start::First } else { Start::Again })?;
    let shared_store = store.shared.clone();
    let mut tuning = config.tuning();
    tuning.replay = Replay::OnRequest;
    let (backend, running) = node::start(&config, tuning, None, store, peers, None)?;
    let clients = frontend::Settings::of(&config, settings.connections)?;
    let serving = async {
        let Backend { service, backups, .. } = &backend;
        let (node, backups) = (service.node.clone(), Rc::clone(backups));
        let (stop_serving, stopped) = oneshot::channel::<()>();
        node.cleared().await;
        let clients = spawn(frontend::run(api, clients, backend, async { drop(stopped.await) }));
        while !has_applied_its_log(&node) && !demand.state().is_stopping {
            sleep(START_INTERVAL).await;
        }
        directory.remember()?;
        report.send_replace(Phase::Serving(address));
        while !demand.state().is_stopping {
            sleep(AWAKE_MIN).await;
            demand.pause(next_work_ms(&node, &backups, config.ttl_delay_ms()));
        }
        drop(stop_serving);
        let _ = clients.await;
        node.stop().await;
        std::future::pending().await
    };
    let ended = tokio::select! {
        biased;
        ended = running => ended.map_err(|it| node::failure(&config, &it)),
        failed = serving => failed,
    };
    store::damage::note(&config, &shared_store);
    ended
}

async fn listen() -> Result<(Listener, SocketAddr), Failure> {
    let bound = Listener::bind((Ipv4Addr::LOCALHOST, 0).into()).await;
    let bound = bound.and_then(|listener| listener.local_addr().map(|it| (listener, it)));
    bound.map_err(|error| Failure::NoAnswer(format!("no port for the database: {error}")))
}

/// Opens a database's store. Only one store is opened at a time, because opening reads a whole log
/// segment into memory.
fn open(config: &Config, start: Start) -> Result<Store, Failure> {
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    Store::open(config, start, None)
}

/// Returns whether the node has a leader and has applied its whole log. From then on, a read cannot
/// return older data than a read before the last stop.
fn has_applied_its_log(node: &Node<NodeState>) -> bool {
    node.report(GroupId(0))
        .is_some_and(|it| it.leader.is_some() && it.status.applied == it.status.last)
}

/// Returns when the node next has background work to do, as a Unix time in milliseconds, or `None`
/// if it has none.
fn next_work_ms(node: &Node<NodeState>, backups: &Backups, ttl_delay_ms: u64) -> Option<u64> {
    let now_ms = unix_ms();
    let of_group = |group| {
        let look = |state: &NodeState| state.tables().next_work(now_ms, ttl_delay_ms);
        // An error means that the answer must first be loaded from disk, so treat the work as due
        // now.
        node.reader(group).read_eventual(look)?.unwrap_or(Some(now_ms))
    };
    let of_backups = backups.has_work().then_some(now_ms);
    node.groups().into_iter().filter_map(of_group).chain(of_backups).min()
}
