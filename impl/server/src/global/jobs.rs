//! A leader's work. The state of a group says which jobs it needs, and each runs until it has nothing left to do.

use super::Global;
use super::groups::command;
use crate::router::encoding;
use crate::service::notices::Notice;
use crate::system::task::spawn_until_stopped;
use ringleader_api::ApiError;
use ringleader_core::global::{MemberId, Roll, State};
use ringleader_core::host::GroupId;
use ringleader_node::{LocalBoxFuture, Outcome};
use ringleader_state::NodeState;
use ringleader_table::global::{Replica, Share, Step};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Job {
    pub(super) group: GroupId,
    pub(super) replica: Replica,
    pub(super) kind: Kind,
}

/// The last three run in the home group for as long as the table is global.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    SendLog(MemberId),
    SendPasses(MemberId),
    Tidy,
    Shift,
    Exchange(MemberId),
    Reconcile,
    Collect,
}

/// What a job keeps in memory, across its failures.
pub(super) struct Running {
    /// The group has applied another entry.
    pub(super) woken: Notify,
    /// The peer has the log below this position, although the group may not have noted that yet.
    pub(super) delivered: Cell<u64>,
    /// When the oldest record was logged that the peer lacks, in milliseconds since 1970.
    pub(super) oldest_ms: Cell<Option<u64>>,
    /// Its latest error, until it next succeeds.
    pub(super) error: RefCell<Option<String>>,
    /// When it began or last succeeded.
    pub(super) succeeded: Cell<Instant>,
    /// The replicas in the last answer of the peer.
    pub(super) peer_knows: RefCell<Roll>,
    /// How long the peer had been silent at the last relay.
    pub(super) relayed_after: Cell<Duration>,
    /// When the exchange next asks the peer to vouch for its history, unless the peer has done so since the last failure.
    pub(super) vouches_at: Cell<Option<Instant>>,
    /// Whether the peer has been shown that this replica is active.
    pub(super) is_announced: Cell<bool>,
    /// When a dismissed peer was last known to reach a region that stays, or was first seen as dismissed.
    pub(super) could_deliver: Cell<Option<Instant>>,
    /// Present while the peer's region answers without the replica.
    pub(super) notice: RefCell<Option<Notice>>,
}

impl Running {
    pub(super) fn note_success(&self) {
        self.error.take();
        self.succeeded.set(Instant::now());
        self.relayed_after.take();
    }
}

impl Global {
    fn needed(&self, share: Share<'_>) -> Vec<Kind> {
        let mut kinds = Vec::from_iter(self.needed_shift(&share).map(|_| Kind::Shift));
        let Share { outbox, replication, is_home, has_garbage, .. } = share;
        let exists = |peer| replication.is_some_and(|it| it.view.state(peer) > State::Invited);
        for (&peer, link) in &outbox.links {
            kinds
                .extend((exists(peer) && link.cursor < outbox.next).then_some(Kind::SendLog(peer)));
            kinds.extend(
                (exists(peer) && !link.passes.is_empty()).then_some(Kind::SendPasses(peer)),
            );
            kinds.extend(is_home.then_some(Kind::Exchange(peer)));
        }
        if has_garbage || outbox.next - outbox.needed_from() > self.backlog_bytes_max() {
            kinds.push(Kind::Tidy);
        }
        if is_home && replication.is_some() {
            kinds.extend([Kind::Reconcile, Kind::Collect]);
        }
        kinds
    }

    fn backlog_bytes_max(&self) -> u64 {
        self.backlog_bytes.min(self.service.backlog_room())
    }

    /// What `look` finds in a group that this node leads.
    pub(super) fn at_leader<T>(
        &self,
        group: GroupId,
        look: impl FnOnce(&NodeState) -> Option<T>,
    ) -> Option<T> {
        let node = &self.service.node;
        (node.leader(group) == Some(node.id()))
            .then(|| node.reader(group).read_eventual(look))??
    }

    /// The same for the share that a job works on.
    pub(super) fn with_share<T>(
        &self,
        job: &Job,
        look: impl FnOnce(Share<'_>) -> Option<T>,
    ) -> Option<T> {
        self.at_leader(job.group, |state| look(state.tables().global_share(&job.replica)?))
    }

    /// Returns the jobs that a group needs, whether or not they run, if this node leads it.
    pub(super) fn needed_jobs(&self, group: GroupId) -> Vec<Job> {
        let jobs_of = |share: Share<'_>| {
            let replica = Replica { table: share.table.clone(), id: share.outbox.own };
            self.needed(share).into_iter().map(move |kind| Job {
                group,
                replica: replica.clone(),
                kind,
            })
        };
        self.at_leader(group, |it| Some(it.tables().global_shares().flat_map(jobs_of).collect()))
            .unwrap_or_default()
    }

    /// Starts or wakes the jobs that a group needs.
    pub(crate) fn wake(self: &Rc<Self>, group: GroupId) {
        for job in self.needed_jobs(group) {
            let start = |job: &Job| {
                let (woken, delivered, oldest_ms, error, peer_knows, relayed_after) =
                    Default::default();
                let running = Rc::new(Running {
                    woken,
                    delivered,
                    oldest_ms,
                    error,
                    succeeded: Instant::now().into(),
                    peer_knows,
                    relayed_after,
                    vouches_at: Some(Instant::now()).into(),
                    is_announced: Cell::default(),
                    could_deliver: Cell::default(),
                    notice: RefCell::default(),
                });
                spawn_until_stopped(
                    &self.service.node,
                    Box::pin(Rc::clone(self).run(job.clone(), Rc::clone(&running))),
                );
                running
            };
            self.jobs.borrow_mut().entry(job).or_insert_with_key(start).woken.notify_one();
        }
    }

    async fn run(self: Rc<Self>, job: Job, running: Rc<Running>) {
        let (job, running, mut pause) = (&job, &*running, RETRY_MIN);
        while self.with_share(job, |it| Some(self.needed(it).contains(&job.kind))) == Some(true) {
            let result = match job.kind {
                Kind::SendLog(peer) => Box::pin(self.send_log(job, running, peer)).await,
                Kind::SendPasses(peer) => Box::pin(self.send_pass(job, running, peer)).await,
                Kind::Tidy => {
                    let tidy =
                        if self.service.has_level_7() { Step::TidyInTurn } else { Step::Tidy };
                    self.propose(job, tidy(self.backlog_bytes_max())).await
                }
                Kind::Shift => Box::pin(self.shift(job)).await,
                Kind::Exchange(peer) => Box::pin(self.exchange(job, running, peer)).await,
                Kind::Reconcile => Box::pin(self.reconcile(job)).await,
                Kind::Collect => Box::pin(self.collect(job)).await,
            };
            let Err(error) = result else {
                running.error.take();
                continue;
            };
            let (table, cause) = (job.replica.table.as_str(), error.message());
            let is_first = running.error.replace(Some(cause.to_owned())).is_none();
            if is_first && matches!(job.kind, Kind::Exchange(_) | Kind::Reconcile) {
                tracing::warn!(table, cause, "replication has to wait");
            }
            pause = if is_first { RETRY_MIN } else { RETRY_MAX.min(2 * pause) };
            sleep(pause).await;
            if matches!(job.kind, Kind::SendLog(_)) {
                // The disk may have filled up, although the group has applied nothing since.
                self.wake(job.group);
            }
        }
        self.jobs.borrow_mut().remove(job);
    }

    /// Applies a step in a job's group, if this node still leads it.
    pub(super) fn propose(&self, job: &Job, step: Step) -> LocalBoxFuture<Result<(), ApiError>> {
        let (node, group) = (self.service.node.clone(), job.group);
        let entry = self.service.router.encoder().command(command(&job.replica, step));
        Box::pin(async move { done(node.write_here(group, entry?).await).map(drop) })
    }
}

pub(super) fn done(outcome: Outcome) -> Result<ringleader_wire::Command, ApiError> {
    match outcome {
        Outcome::Done(bytes) => Ok(bytes),
        Outcome::Unknown => Err(ApiError::outcome_unknown()),
        Outcome::Refused(because) => Err(encoding::refused(because)),
    }
}
