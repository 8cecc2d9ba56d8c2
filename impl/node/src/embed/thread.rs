//! The thread behind a [`Member`](super::Member): it starts the node, and serves calls until the node has ended.

use super::agreement::Agreement;
use super::commands::Command;
use super::config::Config;
use super::directory::Opened;
use super::error::Error;
use super::lane::{Budget, Lane, Work};
use super::pending::Reply;
use super::reads::{Kind, Read};
use super::report::{Peer, Report, Role};
use super::service::{Service, State};
use crate::limits::APPLY_SLICE;
use crate::node::Node;
use ring::rand::{SystemRandom, generate};
use ringleader_replica::embed::{
    Bridge, DiskStateMachine, Embedded, Feed, GROUP, Limits, OnDisk, StateMachine, Workers, guarded,
};
use ringleader_replica::host::States;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

thread_local! {
    /// Whether this is one of the threads on which a member runs the application's code.
    pub(super) static IS_MEMBERS_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// The stack size of the threads that run the application's code. Only the part in use takes up
/// memory. The default of 2 MiB is barely enough to encode the most deeply nested typed state in a
/// debug build.
pub(super) const STACK_BYTES: usize = 32 << 20;

/// An administrative call. Such calls are rare and take several steps, so each gets its own task.
pub(super) enum Job {
    Change(Change, Reply<()>),
    Membership(Reply<BTreeMap<u64, Peer>>),
    Snapshot(Reply<u64>),
    Backup(PathBuf, Reply<u64>),
}

/// An administrative call that changes the cluster.
pub(super) enum Change {
    Admit { id: u64, address: Option<String>, votes: bool },
    Demote(u64),
    Remove(u64),
    Cancel(u64),
    Transfer(u64),
    Recover,
}

impl Work for Job {
    fn is_abandoned(&self, _: bool) -> bool {
        false
    }

    fn fail(&mut self, error: Error) {
        match self {
            Self::Change(_, reply) => reply.send(Err(error)),
            Self::Membership(reply) => reply.send(Err(error)),
            Self::Snapshot(reply) | Self::Backup(_, reply) => reply.send(Err(error)),
        }
    }
}

/// The queues of calls to the member's thread, with a budget for each kind of call.
#[derive(Default)]
pub(super) struct Lanes {
    pub(super) commands: (Budget, Lane<Command>),
    /// The read queues, indexed by [`Kind`], and their shared budget.
    pub(super) reads: (Budget, [Lane<Read>; Kind::ALL.len()]),
    pub(super) jobs: (Budget, Lane<Job>),
    pub(super) stop: Notify,
    /// The way back, for events.
    pub(super) feed: Arc<Feed>,
}

/// The thread's ends of the channels to its handle.
pub(super) struct Channels {
    pub(super) started: oneshot::Sender<()>,
    pub(super) lanes: Arc<Lanes>,
    pub(super) reports: watch::Sender<Report>,
}

/// A guard that closes the lanes and reports the member as stopped, regardless of how the thread
/// ends.
struct Ending(Arc<Lanes>, watch::Sender<Report>);

impl Lanes {
    fn close(&self) {
        self.commands.1.close();
        self.reads.1.iter().for_each(Lane::close);
        self.jobs.1.close();
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.close();
        self.0.feed.close();
        self.1.send_modify(|it| (it.role, it.leader) = (Role::Stopped, None));
    }
}

/// The resources of a member that are needed to construct its state.
struct Surroundings<'a> {
    opened: &'a Opened,
    random: u64,
    bridge: Rc<Bridge>,
    workers: Workers,
}

/// The states for the host, the state machine's applied index if it stores one, and whether it
/// gives digests.
type Made<S> = Result<(States<S>, u64, bool), Error>;

pub(super) fn in_memory(
    config: &Config,
    machine: impl StateMachine,
    channels: Channels,
) -> Result<(), Error> {
    run(config, channels, |Surroundings { opened, bridge, workers, .. }| {
        let gives_digests = !matches!(guarded("digest", || machine.digest()), Ok(None));
        let settings = (Limits::default(), bridge);
        Ok((Embedded::states(machine, opened.store.clone(), settings, workers), 0, gives_digests))
    })
}

pub(super) fn on_disk(
    config: &Config,
    mut machine: Box<dyn DiskStateMachine>,
    channels: Channels,
) -> Result<(), Error> {
    run(config, channels, |Surroundings { opened, random, bridge, workers }| {
        config.data_directory().restore_seed(opened, &mut *machine)?;
        let held = machine.applied().map_err(|error| {
            Error::Failed(format!("the state machine's `applied` failed: {error}"))
        })?;
        let gives_digests = !matches!(guarded("digest", || machine.digest()), Ok(Ok(None)));
        let settings = (Limits::default(), random, bridge);
        let storage = (opened.store.clone(), Arc::clone(&opened.disk));
        Ok((OnDisk::states(machine, storage, settings, workers), held, gives_digests))
    })
}

/// Runs a member. The port, the directory and the state machine are released when it returns.
fn run<S: State>(
    config: &Config,
    channels: Channels,
    states: impl FnOnce(Surroundings<'_>) -> Made<S>,
) -> Result<(), Error> {
    let _ending = Ending(Arc::clone(&channels.lanes), channels.reports.clone());
    // The thread runs nothing else, so every line that it logs names the member.
    let _span = tracing::error_span!("member", id = config.id).entered();
    IS_MEMBERS_THREAD.set(true);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name(format!("member-{}", config.id))
        .thread_stack_size(STACK_BYTES)
        .on_thread_start(|| IS_MEMBERS_THREAD.set(true))
        .build()
        .map_err(Error::failed)?;
    let result = LocalSet::new().block_on(&runtime, serve(config, channels, states));
    if result == Err(stuck()) {
        runtime.shutdown_background();
    }
    result
}

fn stuck() -> Error {
    Error::failed("it has stopped without a snapshot, because a query or a command does not return")
}

fn random() -> Result<u64, Error> {
    let random = generate(&SystemRandom::new()).map_err(|_| Error::failed("no random numbers"))?;
    Ok(u64::from_le_bytes(random.expose()))
}

async fn serve<S: State>(
    config: &Config,
    Channels { started, lanes, reports }: Channels,
    states: impl FnOnce(Surroundings<'_>) -> Made<S>,
) -> Result<(), Error> {
    let (random, progress, stirred) = (random()?, Arc::new(Notify::new()), Rc::new(Notify::new()));
    let directory = config.data_directory();
    let opened = directory.open(S::IS_ON_DISK, config.origin(), random)?;
    let woken = Rc::clone(&stirred);
    let (feed, ended) = (Arc::clone(&lanes.feed), Arc::clone(&progress));
    let bridge = Rc::new(Bridge::new(config.version, feed, random, move || woken.notify_one()));
    let workers = Workers::new(move |job| {
        let ended = Arc::clone(&ended);
        spawn_blocking(move || {
            job();
            ended.notify_one();
        });
    });
    let workers = workers.with_slice(APPLY_SLICE);
    let (states, held, gives_digests) =
        states(Surroundings { opened: &opened, random, bridge: Rc::clone(&bridge), workers })?;
    let Opened { wal, recovered, disk, store, origin, final_id, runs } = opened;
    let (lineage, log_end) = (config.lineage(origin, S::IS_ON_DISK), wal.durable().0);
    let options = config.node_options(random, lineage, final_id);
    let (node, mut running) =
        Node::start(options, wal, &recovered, states, config.bind()?).map_err(Error::failed)?;
    drop((recovered, disk, store));
    let local = &node.0.local;
    local
        .with_replica(GROUP, |it| it.state().check_start(it.group()))
        .unwrap_or_else(|| OnDisk::check_start_without_replica(held))
        .map_err(Error::failed)?;
    config.joined_addresses().for_each(|(member, address)| node.set_address(member, address));
    let agreement = Agreement::new(config, lineage, random, gives_digests);
    let service =
        Rc::new(Service::new(node.clone(), config, (bridge, stirred), agreement, reports));
    service.follow_identity()?;
    service.listen();
    spawn_local(node.start_data_loss_detection(runs, log_end));
    spawn_local(resume_after_jobs(node.clone(), progress));
    spawn_local(serve_lanes(Rc::clone(&service), Arc::clone(&lanes), random));
    // Unblock `Member::start`, which waits for this signal.
    let _ = started.send(());
    let result = tokio::select! {
        ended = &mut running => return ended.map_err(Error::failed),
        by = node.contradicted() => Err(Error::failed(format!(
            "member {by} knows of data that this member has forgotten, so its directory is an old copy or was \
             initialized again, or member {by} is left over from an earlier cluster; replace the outdated member \
             by one with a new id"
        ))),
        error = service.keep_up(&directory) => Err(error),
        () = service.tidy_table() => Ok(()),
        () = service.keep_agreement() => Ok(()),
        () = service.keep_time() => Ok(()),
        () = service.keep_best_leader() => Ok(()),
        () = lanes.stop.notified() => Ok(()),
    };
    if let Err(error) = &result {
        tracing::error!(%error, "this member stops");
    }
    lanes.close();
    node.hand_over().await;
    let turn = service.recall_machine().await;
    node.stop().await;
    running.await.map_err(Error::failed)?;
    turn.ok_or_else(stuck).and(result)
}

async fn resume_after_jobs<S: State>(node: Node<S>, progress: Arc<Notify>) {
    loop {
        progress.notified().await;
        node.0.local.change_host(|host| host.repeat_pending(GROUP));
        node.0.local.wake_driver();
    }
}

/// Serves all calls, after waiting until data-loss detection has cleared this member. Each lane has
/// its own task, which keeps running after a request to stop, so that calls in flight can complete
/// during the leadership transfer.
async fn serve_lanes<S: State>(service: Rc<Service<S>>, lanes: Arc<Lanes>, caller: u64) {
    service.node.cleared().await;
    for kind in Kind::ALL {
        let (service, lanes) = (Rc::clone(&service), Arc::clone(&lanes));
        spawn_local(async move { service.serve_reads(&lanes.reads.1[kind as usize], kind).await });
    }
    spawn_local({
        let (service, lanes) = (Rc::clone(&service), Arc::clone(&lanes));
        async move { service.serve_commands(&lanes.commands.1, caller).await }
    });
    let mut jobs = VecDeque::new();
    loop {
        lanes.jobs.1.take(&mut jobs);
        for job in jobs.drain(..) {
            spawn_local(carry_out(Rc::clone(&service), job.work));
        }
        lanes.jobs.1.filled(1).await;
    }
}

async fn carry_out<S: State>(service: Rc<Service<S>>, job: Job) {
    match job {
        Job::Change(change, mut reply) => {
            reply.is_in_doubt = true;
            let result = match change {
                Change::Admit { id, address, votes } => {
                    service.admit(id, address.as_deref(), votes).await
                }
                Change::Demote(id) => service.demote(id).await,
                Change::Remove(id) => service.remove(id).await,
                Change::Cancel(id) => service.cancel_change(id).await,
                Change::Transfer(id) => service.transfer(id).await,
                Change::Recover => service.recover_alone().await,
            };
            answer(&service, reply, result);
        }
        Job::Membership(reply) => answer(&service, reply, service.membership().await),
        Job::Snapshot(reply) => answer(&service, reply, service.take_snapshot().await),
        Job::Backup(path, reply) => answer(&service, reply, service.backup(path).await),
    }
}

/// Publishes a new report and then answers a call, so that the caller sees the call's effect in the
/// report as far as this member knows it.
fn answer<S: State, T>(service: &Service<S>, mut reply: Reply<T>, result: Result<T, Error>) {
    service.publish();
    reply.send(result);
}
