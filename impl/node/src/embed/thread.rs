//! The thread behind a [`Member`](super::Member): it starts the node, and serves calls until the node has ended.

use super::config::Config;
use super::directory::Opened;
use super::error::Error;
use super::report::{Peer, Report, Role, Status};
use super::service::Service;
use crate::node::Node;
use ring::rand::{SystemRandom, generate};
use ringleader_replica::embed::{
    DiskStateMachine, Embedded, EmbeddedState, GROUP, Limits, OnDisk, StateMachine, Workers,
};
use ringleader_replica::host::States;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

pub(super) type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A call on its way to the node's thread.
pub(super) enum Job {
    Apply(Vec<u8>, Reply<Vec<u8>>),
    Query(Vec<u8>, Reply<Vec<u8>>),
    QueryLocal(Vec<u8>, Reply<Vec<u8>>),
    QueryStale(Vec<u8>, Reply<Vec<u8>>),
    Admit { id: u64, address: Option<String>, votes: bool, reply: Reply<()> },
    Remove(u64, Reply<()>),
    Membership(Reply<BTreeMap<u64, Peer>>),
    Transfer(u64, Reply<()>),
    Snapshot(Reply<u64>),
    Recover(Reply<()>),
    Status(Reply<Status>),
}

/// The thread's ends of the channels to its handle.
pub(super) struct Channels {
    pub(super) started: std::sync::mpsc::Sender<()>,
    pub(super) jobs: mpsc::UnboundedReceiver<(Job, OwnedSemaphorePermit)>,
    pub(super) stop: Arc<Notify>,
    pub(super) reports: watch::Sender<Report>,
}

pub(super) fn in_memory(
    config: &Config,
    machine: impl StateMachine + 'static,
    channels: Channels,
) -> Result<(), Error> {
    run(config, channels, |opened, _, _| {
        Ok(Embedded::states(machine, opened.store.clone(), Limits::default()))
    })
}

pub(super) fn on_disk(
    config: &Config,
    machine: Box<dyn DiskStateMachine>,
    channels: Channels,
) -> Result<(), Error> {
    run(config, channels, |opened, seed, progress| {
        let workers = Workers::new(move |job| {
            let progress = Arc::clone(&progress);
            spawn_blocking(move || {
                job();
                progress.notify_one();
            });
        });
        let storage = (opened.store.clone(), Arc::clone(&opened.disk));
        OnDisk::states(machine, storage, (Limits::default(), seed), workers).map_err(Error::failed)
    })
}

/// Runs a member. `states` gets a random number, and what to notify when a job of the state has ended. The port, the
/// directory and the state machine are released when it returns.
fn run<S: EmbeddedState>(
    config: &Config,
    channels: Channels,
    states: impl FnOnce(&Opened, u64, Arc<Notify>) -> Result<States<S>, Error>,
) -> Result<(), Error> {
    let random = generate(&SystemRandom::new()).map_err(|_| Error::failed("no random numbers"))?;
    let (seed, reports) = (u64::from_le_bytes(random.expose()), channels.reports.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Error::failed)?;
    let result = LocalSet::new().block_on(&runtime, serve(config, channels, seed, states));
    reports.send_modify(|it| (it.role, it.leader) = (Role::Stopped, None));
    result
}

async fn serve<S: EmbeddedState>(
    config: &Config,
    Channels { started, mut jobs, stop, reports }: Channels,
    seed: u64,
    states: impl FnOnce(&Opened, u64, Arc<Notify>) -> Result<States<S>, Error>,
) -> Result<(), Error> {
    let (opened, progress) =
        (config.data_directory().open(S::IS_ON_DISK)?, Arc::new(Notify::new()));
    let states = states(&opened, seed, Arc::clone(&progress))?;
    let Opened { wal, recovered, disk, store } = opened;
    let (node, mut running) = Node::start(
        config.node_options(seed, S::IS_ON_DISK),
        wal,
        &recovered,
        states,
        config.bind()?,
    )
    .map_err(Error::failed)?;
    drop((recovered, disk, store));
    let service = Rc::new(Service::new(node.clone(), config, seed, reports));
    service
        .with_replica(|it| it.state().check_start(it.group()))
        .transpose()
        .map_err(Error::failed)?;
    service.listen();
    spawn_local(resume_after_jobs(node.clone(), progress));
    // `Member::start` waits for it.
    let _ = started.send(());
    let serve = async {
        while let Some((job, permit)) = jobs.recv().await {
            spawn_local(carry_out(Rc::clone(&service), job, permit));
        }
    };
    let result = tokio::select! {
        ended = &mut running => return ended.map_err(Error::failed),
        error = service.keep_up() => Err(error),
        () = service.tidy_table() => Ok(()),
        () = stop.notified() => Ok(()),
        () = serve => Ok(()),
    };
    jobs.close();
    node.hand_over().await;
    node.stop().await;
    running.await.map_err(Error::failed).and(result)
}

async fn resume_after_jobs<S: EmbeddedState>(node: Node<S>, progress: Arc<Notify>) {
    loop {
        progress.notified().await;
        node.0.local.change_host(|host| host.repeat_pending(GROUP));
        node.0.local.wake_driver();
    }
}

/// The caller may have dropped its [`Pending`](super::Pending), so no reply is checked. The rare calls are boxed, which
/// keeps the task of a command small.
async fn carry_out<S: EmbeddedState>(
    service: Rc<Service<S>>,
    job: Job,
    _permit: OwnedSemaphorePermit,
) {
    match job {
        Job::Apply(command, reply) => drop(reply.send(service.apply(&command).await)),
        Job::Query(query, reply) => drop(reply.send(service.query(&query).await)),
        Job::QueryLocal(query, reply) => {
            drop(reply.send(Box::pin(service.query_local(&query)).await));
        }
        Job::QueryStale(query, reply) => {
            drop(reply.send(Box::pin(service.query_stale(&query)).await));
        }
        Job::Admit { id, address, votes, reply } => {
            answer(&service, reply, Box::pin(service.admit(id, address.as_deref(), votes)).await);
        }
        Job::Remove(id, reply) => answer(&service, reply, Box::pin(service.remove(id)).await),
        Job::Membership(reply) => answer(&service, reply, Box::pin(service.membership()).await),
        Job::Transfer(id, reply) => answer(&service, reply, Box::pin(service.transfer(id)).await),
        Job::Snapshot(reply) => answer(&service, reply, Box::pin(service.take_snapshot()).await),
        Job::Recover(reply) => answer(&service, reply, Box::pin(service.recover_alone()).await),
        Job::Status(reply) => drop(reply.send(Status::of(&service.node))),
    }
}

/// Answers a call, after the report shows what this member knows of its effect.
fn answer<S: EmbeddedState, T>(service: &Service<S>, reply: Reply<T>, result: Result<T, Error>) {
    service.publish();
    drop(reply.send(result));
}
