//! The queues of one group's calls, and the tasks that serve them.

use super::commands::Command;
use super::error::Error;
use super::lane::{Budget, Lane, Work};
use super::pending::Reply;
use super::reads::{Kind, Read};
use super::report::{Peer, Report, Role};
use super::service::{Service, State};
use ringleader_replica::embed::Feed;
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;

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
    /// The way back, for events.
    pub(super) feed: Arc<Feed>,
}

impl Lanes {
    pub(super) fn close(&self) {
        self.commands.1.close();
        self.reads.1.iter().for_each(Lane::close);
        self.jobs.1.close();
    }
}

/// A handle's ends of the channels to one group.
#[derive(Clone)]
pub(super) struct Door {
    pub(super) lanes: Arc<Lanes>,
    pub(super) reports: watch::Receiver<Report>,
}

/// The thread's ends of those channels. Dropping this closes the lanes and reports the member as
/// stopped, regardless of how the thread ends.
#[derive(Default)]
pub(super) struct Ending {
    pub(super) lanes: Arc<Lanes>,
    pub(super) reports: watch::Sender<Report>,
}

impl Ending {
    pub(super) fn door(&self) -> Door {
        Door { lanes: Arc::clone(&self.lanes), reports: self.reports.subscribe() }
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        self.lanes.close();
        self.lanes.feed.close();
        self.reports.send_modify(|it| (it.role, it.leader) = (Role::Stopped, None));
    }
}

impl<S: State> Service<S> {
    /// Serves all calls, after waiting until data-loss detection has cleared this member. Each lane
    /// has its own task, which keeps running after a request to stop, so that calls in flight can
    /// complete during the leadership transfer.
    pub(super) async fn serve_lanes(self: Rc<Self>, caller: u64) {
        self.node.cleared().await;
        let (mut tasks, mut jobs) = (JoinSet::new(), VecDeque::new());
        for kind in Kind::ALL {
            let it = Rc::clone(&self);
            tasks.spawn_local(async move {
                it.serve_reads(&it.lanes.reads.1[kind as usize], kind).await;
            });
        }
        let it = Rc::clone(&self);
        tasks.spawn_local(async move { it.serve_commands(&it.lanes.commands.1, caller).await });
        loop {
            while tasks.try_join_next().is_some() {}
            self.lanes.jobs.1.take(&mut jobs);
            for job in jobs.drain(..) {
                self.rouse();
                tasks.spawn_local(carry_out(Rc::clone(&self), job.work));
            }
            self.lanes.jobs.1.filled(1).await;
        }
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
