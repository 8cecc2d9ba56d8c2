//! [`Member`]: the handle of an embedded member.

use super::config::Config;
use super::error::Error;
use super::pending::Pending;
use super::report::{Peer, Report, Status, short_id};
use super::thread::{Channels, Job, Reply, in_memory, on_disk};
use ringleader_replica::embed::{BYTES_MAX, DiskStateMachine, StateMachine};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

/// The open calls of a member. A call counts once more for each [`CALL_BYTES`] that it carries, so together
/// they hold at most 256 MiB.
const CALLS_MAX: usize = 4096;
const CALL_BYTES: usize = 64 << 10;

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
    reports: watch::Receiver<Report>,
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
        Self::spawn(config, |config, channels| in_memory(config, machine, channels))
    }

    /// [`Member::start`] for a state on disk. The member applies only the commands above
    /// [`DiskStateMachine::applied`], which must be 0 at its first start.
    ///
    /// # Errors
    /// Those of [`Member::start`]. [`Error::Failed`] also says that `machine` has lost commands that it had synced, or
    /// holds commands that this member has never had.
    pub fn start_on_disk(config: Config, machine: impl DiskStateMachine) -> Result<Self, Error> {
        Self::spawn(config, |config, channels| on_disk(config, Box::new(machine), channels))
    }

    fn spawn(
        config: Config,
        run: impl FnOnce(&Config, Channels) -> Result<(), Error> + Send + 'static,
    ) -> Result<Self, Error> {
        config.check().map_err(Error::Config)?;
        let ((jobs, queued), (end, ended)) = (mpsc::unbounded_channel(), watch::channel(None));
        let (stop, (started, has_started)) = (Arc::new(Notify::new()), std::sync::mpsc::channel());
        let (publisher, reports) = watch::channel(Report::default());
        let channels =
            Channels { started, jobs: queued, stop: Arc::clone(&stop), reports: publisher };
        let thread = thread::Builder::new().name(format!("member-{}", config.id));
        let thread = thread.spawn(move || drop(end.send_replace(Some(run(&config, channels)))));
        let (permits, thread) = (Semaphore::new(CALLS_MAX).into(), thread.map_err(Error::failed)?);
        let member =
            Self(Arc::new(Shared { jobs, permits, stop, reports, ended, thread: Some(thread) }));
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

    /// A linearizable read that runs on this member's own copy. The leader only confirms how far that copy must have
    /// caught up, so costly queries can be spread over followers and learners.
    pub fn query_local(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let query = query.into();
        self.submit(query.len(), Error::Stopped, |reply| Job::QueryLocal(query, reply))
    }

    /// Reads this member's own copy, which needs no leader and may be arbitrarily old. A member that is still joining,
    /// or was removed, asks another.
    pub fn query_stale(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let query = query.into();
        self.submit(query.len(), Error::Stopped, |reply| Job::QueryStale(query, reply))
    }

    /// What this member knows, without asking another. A change of role, term or leader shows at once, and the other
    /// fields are up to 50 ms old.
    #[must_use]
    pub fn report(&self) -> Report {
        self.0.reports.borrow().clone()
    }

    /// Waits for a [`Report`] that meets a condition, which may be the present one. It has no timeout, and fails with
    /// [`Error::Stopped`] if the member stops first.
    ///
    /// A report that is soon replaced may be missed. So to notice the end of a leadership, wait until
    /// [`Report::leads`] fails for its term.
    pub fn wait_for(
        &self,
        mut condition: impl FnMut(&Report) -> bool + Send + 'static,
    ) -> Pending<Report> {
        let mut reports = self.0.reports.clone();
        Pending::new(async move {
            loop {
                // A copy, so that a slow condition does not hold up the member.
                let report = reports.borrow_and_update().clone();
                if condition(&report) {
                    return Ok(report);
                }
                reports.changed().await.map_err(|_| Error::Stopped)?;
            }
        })
    }

    /// Adds the member that was started with this unused id and this address. It catches up first, and
    /// votes when the call returns.
    ///
    /// After [`Error::Unknown`] it may still be catching up, which delays other changes. Repeat the call to
    /// go on waiting, or cancel it with [`Member::remove`]. If the state is large, add a learner and promote it.
    pub fn add_voter(&self, id: u64, address: impl Into<String>) -> Pending<()> {
        self.admit_member(id, Some(address.into()), true)
    }

    /// Adds a member that receives every command and takes every call, but neither votes nor leads. The call returns
    /// before the learner has caught up; the leader's [`Peer::lag`] shows how far it is.
    pub fn add_learner(&self, id: u64, address: impl Into<String>) -> Pending<()> {
        self.admit_member(id, Some(address.into()), false)
    }

    /// Makes a learner a voter, once it has caught up. After [`Error::Unknown`], repeat the call.
    pub fn promote(&self, id: u64) -> Pending<()> {
        self.admit_member(id, None, true)
    }

    fn admit_member(&self, id: u64, address: Option<String>, votes: bool) -> Pending<()> {
        let bytes = address.as_ref().map_or(0, String::len);
        self.submit(bytes, Error::Unknown, |reply| Job::Admit { id, address, votes, reply })
    }

    /// Removes a voter or a learner, running or not. Its id cannot be used again. After [`Error::Unknown`], repeat the
    /// call.
    pub fn remove(&self, id: u64) -> Pending<()> {
        self.submit(0, Error::Unknown, |reply| Job::Remove(id, reply))
    }

    /// All members by id, by a linearizable read.
    pub fn membership(&self) -> Pending<BTreeMap<u64, Peer>> {
        self.submit(0, Error::Stopped, Job::Membership)
    }

    /// Has this voter lead, and returns once it does. Commands wait meanwhile, and none is lost.
    pub fn transfer_leadership(&self, id: u64) -> Pending<()> {
        self.submit(0, Error::Unknown, |reply| Job::Transfer(id, reply))
    }

    /// Takes a snapshot of this member's state now, and returns the index of its last command once it is durable. The
    /// log is trimmed as far as every voter has a snapshot.
    pub fn take_snapshot(&self) -> Pending<u64> {
        self.submit(0, Error::Stopped, Job::Snapshot)
    }

    /// After a majority is lost for good, makes this member the only one. **Commands that only the others hold are
    /// lost, even if they were answered.** So call it on the survivor with the greatest [`Report::last_entry`], and
    /// only once no other member runs. Then add new members.
    ///
    /// It is refused while this member reaches any other. A former member that starts again stops soon after it reaches the
    /// recovered cluster, and keeps its data. After [`Error::Unknown`], repeat the call.
    pub fn recover_alone(&self) -> Pending<()> {
        self.submit(0, Error::Unknown, Job::Recover)
    }

    /// [`Member::add_voter`] for an id below 256.
    pub fn add_member(&self, id: u8, address: impl Into<String>) -> Pending<()> {
        self.add_voter(id.into(), address)
    }

    /// [`Member::remove`] for an id below 256.
    pub fn remove_member(&self, id: u8) -> Pending<()> {
        self.remove(id.into())
    }

    /// The ids and addresses of the voters in [`Member::membership`]. It is refused if an id is above 255.
    pub fn members(&self) -> Pending<BTreeMap<u8, String>> {
        let membership = self.membership();
        Pending::new(async move {
            let voters = membership.await?.into_iter().filter(|(_, peer)| peer.votes);
            voters.map(|(id, peer)| Ok((short_id(id)?, peer.address))).collect()
        })
    }

    /// A part of [`Member::report`]. It is refused if an id is above 255.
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
