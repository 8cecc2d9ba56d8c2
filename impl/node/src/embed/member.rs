//! [`Member`]: the handle of an embedded member.

use super::commands::Command;
use super::config::Config;
use super::error::Error;
use super::lane::{Budget, Lane, Work};
use super::pending::{Pending, Reply};
use super::reads::{Closure, Kind, Read};
use super::report::{Peer, Report, Status, short_id};
use super::thread::{Change, Channels, IS_MEMBERS_THREAD, Job, Lanes, in_memory, on_disk};
use ringleader_replica::embed::{BYTES_MAX, DiskStateMachine, StateMachine};
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use tokio::sync::{oneshot, watch};

/// A running member of a cluster. Every call works on every member, which forwards it to the leader.
///
/// Clones are the same member, and any thread may use them. Dropping the last one stops the member. It also waits for that,
/// unless the member was started by [`Member::start_async`] or [`Member::start_on_disk_async`].
///
/// Commands, reads and all other calls each have a budget of 4,096 open calls, in which a call counts once more for each
/// 64 KiB that it carries. A call beyond its budget fails with [`Error::Unavailable`], except on a
/// [waiting](Member::waiting) handle.
#[derive(Clone)]
pub struct Member {
    shared: Arc<Shared>,
    waits: bool,
}

struct Shared {
    lanes: Arc<Lanes>,
    reports: watch::Receiver<Report>,
    /// How the member has ended. It is set once the port and the directory are free.
    ended: watch::Receiver<Option<Result<(), Error>>>,
    /// The thread that the last handle waits for.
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
        Self::spawn(config, true, |config, channels| in_memory(config, machine, channels)).wait()
    }

    /// [`Member::start`] for a state on disk. The member applies only the commands above
    /// [`DiskStateMachine::applied`], which must be 0 at its first start.
    ///
    /// # Errors
    /// Those of [`Member::start`]. [`Error::Failed`] also says that `machine` has lost commands that it had synced, or
    /// holds commands that this member has never had.
    pub fn start_on_disk(config: Config, machine: impl DiskStateMachine) -> Result<Self, Error> {
        Self::spawn(config, true, |config, channels| on_disk(config, Box::new(machine), channels))
            .wait()
    }

    /// [`Member::start`] for an asynchronous program. Neither this call nor dropping the last handle blocks, so await
    /// [`Member::stop`] before the program exits or opens the directory again.
    pub fn start_async(
        config: Config,
        machine: impl StateMachine + Send + 'static,
    ) -> Pending<Self> {
        Self::spawn(config, false, |config, channels| in_memory(config, machine, channels))
    }

    /// [`Member::start_async`] for a state on disk.
    pub fn start_on_disk_async(config: Config, machine: impl DiskStateMachine) -> Pending<Self> {
        Self::spawn(config, false, |config, channels| on_disk(config, Box::new(machine), channels))
    }

    /// Starts the member's thread. With `joins`, the last handle waits for the end of that thread.
    fn spawn(
        config: Config,
        joins: bool,
        run: impl FnOnce(&Config, Channels) -> Result<(), Error> + Send + 'static,
    ) -> Pending<Self> {
        if let Err(why) = config.check() {
            return Pending::failed(Error::Config(why));
        }
        let (lanes, (end, ended)) = (Arc::<Lanes>::default(), watch::channel(None));
        let (started, has_started) = oneshot::channel();
        let (publisher, reports) = watch::channel(Report::default());
        let channels = Channels { started, lanes: Arc::clone(&lanes), reports: publisher };
        let thread = thread::Builder::new()
            .name(format!("member-{}", config.id))
            .stack_size(super::thread::STACK_BYTES);
        let thread = thread.spawn(move || drop(end.send_replace(Some(run(&config, channels)))));
        let thread = match thread {
            Ok(thread) => joins.then_some(thread),
            Err(error) => return Pending::failed(Error::failed(error)),
        };
        let member =
            Self { shared: Arc::new(Shared { lanes, reports, ended, thread }), waits: false };
        Pending::new(async move {
            match has_started.await {
                Ok(()) => Ok(member),
                Err(_) => member.stopped().await.and(Err(Error::Stopped)),
            }
        })
    }

    /// A handle of the same member whose calls wait for room, instead of failing when too many are open. They time out only
    /// if their queue stands still for [`Config::timeout`]. Dropping the [`Pending`] of such a command cancels it
    /// unless it has been sent, so the member holds no more commands than its callers wait for.
    #[must_use]
    pub fn waiting(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), waits: true }
    }

    /// Has every member apply a command, and returns the answer of [`StateMachine::apply`] once a majority
    /// has the command on disk. The command is retried until [`Config::timeout`], also across a change of
    /// leader, and is applied at most once.
    ///
    /// The commands of one member are applied in the order of their calls, so a caller need not wait for one before it
    /// makes the next. A command that fails does not hold up the later ones.
    pub fn apply(&self, command: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        self.apply_requiring(0, command)
    }

    /// [`Member::apply`] for a command that needs at least this [version](Config::version) of the application. It fails with
    /// [`Error::NeedsUpgrade`] until every member has announced that version. Once such a command has been applied, a member
    /// with a lower version stops rather than apply it.
    pub fn apply_requiring(&self, version: u64, command: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        let (bytes, (budget, lane)) = (command.into(), &self.shared.lanes.commands);
        self.submit((budget, lane), bytes.len(), |reply| Command {
            bytes,
            required: version,
            reply,
        })
    }

    /// A linearizable read: [`StateMachine::query`] sees every command that was answered before this call.
    pub fn query(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        self.submit_query(Kind::AtLeader, query.into())
    }

    /// A linearizable read that runs on this member's own copy. The leader only confirms how far that copy must have
    /// caught up, so costly queries can be spread over followers and learners.
    pub fn query_local(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        self.submit_query(Kind::Local, query.into())
    }

    /// Reads this member's own copy, which needs no leader and may be arbitrarily old. A member that is still joining,
    /// or was removed, asks another.
    pub fn query_stale(&self, query: impl Into<Vec<u8>>) -> Pending<Vec<u8>> {
        self.submit_query(Kind::Stale, query.into())
    }

    /// [`Member::query_local`] with a closure in place of a query, so that nothing is encoded. `M` is the type of the
    /// machine that this member was started with, and any other is refused. The closure must not wait for this member.
    pub fn read<M: Any, T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        self.submit_read(Kind::Closure, 0, |reply| {
            Read::Closure(Box::new(Closure::new(read, reply)))
        })
    }

    /// [`Member::read`] of a copy that may be arbitrarily old. It needs no leader.
    pub fn read_stale<M: Any, T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        let closure = |reply| Read::Closure(Box::new(Closure::new(read, reply)));
        self.submit_read(Kind::StaleClosure, 0, closure)
    }

    /// What this member knows, without asking another. A change of role, term or leader shows at once, and the other
    /// fields are up to 50 ms old.
    #[must_use]
    pub fn report(&self) -> Report {
        self.shared.reports.borrow().clone()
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
        let mut reports = self.shared.reports.clone();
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
    ///
    /// If the address was wrong, repeat the call with the same id and the right address.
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

    /// Makes a voter a learner. A leader that is demoted hands over. After [`Error::Unknown`], repeat the call.
    pub fn demote(&self, id: u64) -> Pending<()> {
        self.change(Change::Demote(id))
    }

    /// Cancels a member's [`Peer::pending`] change. A voter that was to be removed or demoted stays a voter, and a member that
    /// was to become a voter stays a learner. It is refused if the change has taken effect.
    pub fn cancel_change(&self, id: u64) -> Pending<()> {
        self.change(Change::Cancel(id))
    }

    fn admit_member(&self, id: u64, address: Option<String>, votes: bool) -> Pending<()> {
        let bytes = address.as_ref().map_or(0, String::len);
        self.submit_job(bytes, |reply| Job::Change(Change::Admit { id, address, votes }, reply))
    }

    /// Removes a voter or a learner, running or not. Its id cannot be used again. After [`Error::Unknown`] the removal may be
    /// [pending](Peer::pending), and then takes effect as soon as it can. Repeat the call to wait for that, or
    /// [cancel](Member::cancel_change) it.
    pub fn remove(&self, id: u64) -> Pending<()> {
        self.change(Change::Remove(id))
    }

    /// All members by id, by a linearizable read.
    pub fn membership(&self) -> Pending<BTreeMap<u64, Peer>> {
        self.submit_job(0, Job::Membership)
    }

    /// Has this voter lead, and returns once it does. Commands wait meanwhile, and none is lost.
    pub fn transfer_leadership(&self, id: u64) -> Pending<()> {
        self.change(Change::Transfer(id))
    }

    /// Takes a snapshot of this member's state now, and returns the index of its last command once it is durable. The
    /// log is trimmed as far as every voter has a snapshot.
    pub fn take_snapshot(&self) -> Pending<u64> {
        self.submit_job(0, Job::Snapshot)
    }

    /// Writes the state to a file on this member's machine, and returns the index of its last command once the file is durable.
    /// It holds every command that was answered before this call. [`Config::init_from`] founds a new cluster from it.
    pub fn backup(&self, path: impl Into<PathBuf>) -> Pending<u64> {
        let path = path.into();
        self.submit_job(0, |reply| Job::Backup(path, reply))
    }

    /// After a majority is lost for good, makes this member the only one. **Commands that only the others hold are
    /// lost, even if they were answered.** So call it on the survivor with the greatest [`Report::last_entry`], and
    /// only once no other member runs. Then add new members.
    ///
    /// It is refused while this member reaches any other. A former member that starts again stops soon after it reaches the
    /// recovered cluster, and keeps its data. After [`Error::Unknown`], repeat the call.
    pub fn recover_alone(&self) -> Pending<()> {
        self.change(Change::Recover)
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
        self.submit_job(0, Job::Status)
    }

    /// Hands the leadership over, takes a snapshot and stops. Open calls fail. The result is that of
    /// [`Member::stopped`].
    pub fn stop(&self) -> Pending<()> {
        self.shared.lanes.stop.notify_one();
        self.stopped()
    }

    /// Waits until the member has ended, and its port and directory are free. It fails with
    /// [`Error::Failed`] if the member ended by itself, so a service should watch it.
    pub fn stopped(&self) -> Pending<()> {
        let mut ended = self.shared.ended.clone();
        Pending::new(async move {
            let result = ended.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            result.unwrap_or_else(|| Err(Error::failed("its thread has panicked")))
        })
    }

    fn submit_query(&self, kind: Kind, query: Vec<u8>) -> Pending<Vec<u8>> {
        self.submit_read(kind, query.len(), |reply| Read::Query(query, reply))
    }

    fn submit_read<T: Send + 'static>(
        &self,
        kind: Kind,
        bytes: usize,
        read: impl FnOnce(Reply<T>) -> Read,
    ) -> Pending<T> {
        let (budget, lanes) = &self.shared.lanes.reads;
        self.submit((budget, &lanes[kind as usize]), bytes, read)
    }

    fn change(&self, change: Change) -> Pending<()> {
        self.submit_job(0, |reply| Job::Change(change, reply))
    }

    fn submit_job<T: Send + 'static>(
        &self,
        bytes: usize,
        job: impl FnOnce(Reply<T>) -> Job,
    ) -> Pending<T> {
        // An operator's call starts at once and cannot be cancelled, so it must not overdraw its budget.
        let (budget, lane) = &self.shared.lanes.jobs;
        submit((budget, lane), false, bytes, job)
    }

    fn submit<T: Send + 'static, W: Work>(
        &self,
        way: (&Budget, &Lane<W>),
        bytes: usize,
        work: impl FnOnce(Reply<T>) -> W,
    ) -> Pending<T> {
        submit(way, self.waits, bytes, work)
    }
}

/// Queues a call that carries `bytes`.
fn submit<T: Send + 'static, W: Work>(
    (budget, lane): (&Budget, &Lane<W>),
    waits: bool,
    bytes: usize,
    work: impl FnOnce(Reply<T>) -> W,
) -> Pending<T> {
    if bytes > BYTES_MAX {
        let why = format!("{bytes} bytes exceed the limit of {BYTES_MAX}");
        return Pending::failed(Error::Refused(why));
    }
    match budget.take(bytes, waits) {
        Ok(permit) => {
            let (reply, pending) = Pending::open(permit);
            lane.push(work(reply), waits);
            pending
        }
        Err(error) => Pending::failed(error),
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("id", &self.shared.reports.borrow().id)
            .finish_non_exhaustive()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.lanes.stop.notify_one();
        // The state machine or a closure may have held the last handle.
        if let Some(thread) = self.thread.take_if(|_| !IS_MEMBERS_THREAD.get()) {
            // The panic hook has reported a panic.
            let _ = thread.join();
        }
    }
}
