//! [`Member`]: the handle of an embedded member, and the thread that runs its node.

use super::config::Config;
use super::error::Error;
use super::pending::Pending;
use super::service::{Service, Status};
use crate::node::Node;
use ring::rand::{SystemRandom, generate};
use ringleader_replica::embed::{BYTES_MAX, Embedded, Limits, StateMachine};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::task::{LocalSet, spawn_local};

/// The open calls of a member. A call counts once more for each [`CALL_BYTES`] that it carries, so together
/// they hold at most 256 MiB.
const CALLS_MAX: usize = 4096;
const CALL_BYTES: usize = 64 << 10;

type Reply<T> = oneshot::Sender<Result<T, Error>>;

/// A call on its way to the node's thread.
enum Job {
    Apply(Vec<u8>, Reply<Vec<u8>>),
    Query(Vec<u8>, Reply<Vec<u8>>),
    QueryStale(Vec<u8>, Reply<Vec<u8>>),
    Add(u8, String, Reply<()>),
    Remove(u8, Reply<()>),
    Members(Reply<BTreeMap<u8, String>>),
    Status(Reply<Status>),
}

/// A running member of a cluster. Every call works on every member, which forwards it to the leader.
///
/// Clones are the same member, and any thread may use them. Dropping the last one stops the member and
/// waits for that.
#[derive(Clone, Debug)]
pub struct Member(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The permits bound it.
    jobs: mpsc::UnboundedSender<(Job, OwnedSemaphorePermit)>,
    permits: Arc<Semaphore>,
    stop: Arc<Notify>,
    /// How the member has ended. It is set once the port and the directory are free.
    ended: watch::Receiver<Option<Result<(), Error>>>,
    thread: Option<JoinHandle<()>>,
}

impl Member {
    /// Starts a member from its data directory, which [`Config::init`] has created. `machine` is the state
    /// before the first command, which must be the same on every member.
    ///
    /// It blocks until the last snapshot is restored and the port is open. It does not wait for the other
    /// members.
    ///
    /// # Errors
    /// [`Error::NotInitialized`], [`Error::Directory`], [`Error::Config`] or [`Error::Failed`].
    pub fn start(
        config: Config,
        machine: impl StateMachine + Send + 'static,
    ) -> Result<Self, Error> {
        config.check().map_err(Error::Config)?;
        let ((jobs, queued), (end, ended)) = (mpsc::unbounded_channel(), watch::channel(None));
        let (stop, (started, has_started)) = (Arc::new(Notify::new()), std::sync::mpsc::channel());
        let stopping = Arc::clone(&stop);
        let thread =
            thread::Builder::new().name(format!("member-{}", config.id)).spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                let result = runtime.map_err(Error::failed).and_then(|runtime| {
                    let member = run(&config, machine, started, queued, &stopping);
                    LocalSet::new().block_on(&runtime, member)
                });
                end.send_replace(Some(result));
            });
        let (permits, thread) = (Semaphore::new(CALLS_MAX).into(), thread.map_err(Error::failed)?);
        let member = Self(Arc::new(Shared { jobs, permits, stop, ended, thread: Some(thread) }));
        match has_started.recv() {
            Ok(()) => Ok(member),
            Err(_) => member.stopped().wait().and(Err(Error::Stopped)),
        }
    }

    /// Has every member apply a command, and returns the answer of [`StateMachine::apply`] once a majority
    /// has the command on disk. The command is retried until [`Config::timeout`], also across a change of
    /// leader, and is applied at most once. Calls that overlap may be applied in any order.
    pub fn apply(&self, command: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let command = command.into();
        self.submit(command.len(), Error::Unknown, |reply| Job::Apply(command, reply))
    }

    /// A linearizable read: [`StateMachine::query`] sees every command that was answered before this call.
    pub fn query(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let query = query.into();
        self.submit(query.len(), Error::Stopped, |reply| Job::Query(query, reply))
    }

    /// Reads this member's own copy, which needs no leader and may be arbitrarily old. A member that does
    /// not vote asks another.
    pub fn query_stale(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let query = query.into();
        self.submit(query.len(), Error::Stopped, |reply| Job::QueryStale(query, reply))
    }

    /// Adds the member that was started with this unused id and this address. It catches up first, and
    /// votes when the call returns.
    ///
    /// After [`Error::Unknown`] it may still be catching up, which delays other changes. Repeat the call to
    /// go on waiting, or cancel it with [`Member::remove_member`].
    pub fn add_member(&self, id: u8, address: impl Into<String>) -> Pending<()> {
        let address = address.into();
        self.submit(address.len(), Error::Unknown, |reply| Job::Add(id, address, reply))
    }

    /// Removes a member, running or not. Its id cannot be used again. After [`Error::Unknown`], repeat the
    /// call.
    pub fn remove_member(&self, id: u8) -> Pending<()> {
        self.submit(0, Error::Unknown, |reply| Job::Remove(id, reply))
    }

    /// The ids and addresses of the voting members, by a linearizable read.
    pub fn members(&self) -> Pending<BTreeMap<u8, String>> {
        self.submit(0, Error::Stopped, Job::Members)
    }

    /// What this member knows, without asking another.
    pub fn status(&self) -> Pending<Status> {
        self.submit(0, Error::Stopped, Job::Status)
    }

    /// Hands the leadership over, takes a snapshot and stops. Open calls fail. The result is that of
    /// [`Member::stopped`].
    pub fn stop(&self) -> Pending<()> {
        self.0.stop.notify_one();
        self.stopped()
    }

    /// Waits until the member has ended, and its port and directory are free. It fails with
    /// [`Error::Failed`] if the member ended by itself, so a service should watch it.
    pub fn stopped(&self) -> Pending<()> {
        let mut ended = self.0.ended.clone();
        Pending::new(async move {
            let result = ended.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            result.unwrap_or_else(|| Err(Error::failed("its thread has panicked")))
        })
    }

    /// Queues a call that carries `bytes`. It fails with `if_dropped` if the member ends while it is open.
    fn submit<T: Send + 'static>(
        &self,
        bytes: usize,
        if_dropped: Error,
        job: impl FnOnce(Reply<T>) -> Job,
    ) -> Pending<T> {
        let (reply, answer) = oneshot::channel();
        let queued = self
            .admit(bytes)
            .and_then(|permit| self.0.jobs.send((job(reply), permit)).map_err(|_| Error::Stopped));
        Pending::new(async move {
            queued?;
            answer.await.unwrap_or(Err(if_dropped))
        })
    }

    fn admit(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        let permits = u32::try_from(1 + bytes / CALL_BYTES).ok().filter(|_| bytes <= BYTES_MAX);
        let permits = permits.ok_or_else(|| {
            Error::Refused(format!("{bytes} bytes exceed the limit of {BYTES_MAX}"))
        })?;
        Arc::clone(&self.0.permits)
            .try_acquire_many_owned(permits)
            .map_err(|_| Error::Unavailable("this member has too many open calls".to_owned()))
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.stop.notify_one();
        // The state machine itself may have held the last handle.
        if let Some(thread) = self.thread.take_if(|it| it.thread().id() != thread::current().id()) {
            // The panic hook has reported a panic.
            let _ = thread.join();
        }
    }
}

/// Starts the node, reports that to `started`, and serves calls until the node has ended.
async fn run<M: StateMachine + 'static>(
    config: &Config,
    machine: M,
    started: std::sync::mpsc::Sender<()>,
    mut jobs: mpsc::UnboundedReceiver<(Job, OwnedSemaphorePermit)>,
    stop: &Notify,
) -> Result<(), Error> {
    let random = generate(&SystemRandom::new()).map_err(|_| Error::failed("no random numbers"))?;
    let incarnation = u64::from_le_bytes(random.expose());
    let (wal, recovered, store) = config.data_directory().open()?;
    let states = Embedded::states(machine, store, Limits::default());
    let options = config.node_options(incarnation);
    let (node, mut running) =
        Node::start(options, wal, &recovered, states, config.bind()?).map_err(Error::failed)?;
    drop(recovered);
    let service = Rc::new(Service::new(node.clone(), incarnation, config.timeout));
    // `Member::start` waits for it.
    let _ = started.send(());
    let serve = async {
        while let Some((job, permit)) = jobs.recv().await {
            spawn_local(carry_out(Rc::clone(&service), job, permit));
        }
    };
    let result = tokio::select! {
        ended = &mut running => return ended.map_err(Error::failed),
        error = service.supervise() => Err(error),
        () = stop.notified() => Ok(()),
        () = serve => Ok(()),
    };
    jobs.close();
    node.hand_over().await;
    node.stop().await;
    running.await.map_err(Error::failed).and(result)
}

/// The caller may have dropped its [`Pending`], so no reply is checked.
async fn carry_out<M: StateMachine + 'static>(
    service: Rc<Service<M>>,
    job: Job,
    _permit: OwnedSemaphorePermit,
) {
    match job {
        Job::Apply(command, reply) => drop(reply.send(service.apply(&command).await)),
        Job::Query(query, reply) => drop(reply.send(service.query(&query).await)),
        Job::QueryStale(query, reply) => drop(reply.send(service.query_stale(&query).await)),
        Job::Add(id, address, reply) => drop(reply.send(service.add(id, &address).await)),
        Job::Remove(id, reply) => drop(reply.send(service.remove(id).await)),
        Job::Members(reply) => drop(reply.send(service.members().await)),
        Job::Status(reply) => drop(reply.send(service.status())),
    }
}
