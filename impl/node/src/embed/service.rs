//! Defines [`Service`], the state that the tasks of one group share. The sibling modules add methods
//! to it.
//!
//! Each process has a *root* group, which keeps the addresses and the cluster's id. On a host, the
//! root's state is the table of the other groups, which are called *hosted*.

use super::agreement::Agreement;
use super::config::Config;
use super::error::Error;
use super::lane::Deadline;
use super::lanes::Lanes;
use super::leading::Rivals;
use super::progress::Position;
use super::report::{AppliedBy, Report};
use super::rest::Rest;
use super::thread::Seat;
use super::vetting::Dialect;
use crate::input::Input;
use crate::limits::{LEADERLESS_MAX, REQUEST_TIMEOUT};
use crate::node::Node;
use crate::outcome::RefusedBecause;
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::member_table::Standing;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::Replica;
use ringleader_replica::embed::{Bridge, Errand, GROUP, Members, Place, Response};
use ringleader_wire::Command;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, Notify, watch};
use tokio::time::{Instant, sleep, timeout};

/// The wait before a call is tried again.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The state of a member, whose machine can be lent to another thread.
pub(super) use ringleader_replica::embed::EmbeddedState as State;

pub(super) struct Service<S: State> {
    pub(super) node: Node<S>,
    pub(super) group: GroupId,
    /// The root, if this group is hosted.
    pub(super) root: Weak<Self>,
    /// The hosted groups, if this is the root.
    pub(super) hosted: RefCell<BTreeMap<GroupId, Rc<Self>>>,
    pub(super) rest: Rest,
    pub(super) lanes: Arc<Lanes>,
    pub(super) bridge: Rc<Bridge>,
    /// Wakes the command task when answers have arrived, or when the leader or the cluster id has
    /// changed.
    pub(super) stirred: Rc<Notify>,
    /// The lock that a task must hold while it borrows the state machine.
    pub(super) lending: Mutex<()>,
    pub(super) agreement: Agreement,
    pub(super) rivals: Rivals,
    pub(super) dialect: Option<Dialect>,
    /// The leap of the index that must be written before anything else.
    pub(super) leap: RefCell<Option<Command>>,
    pub(super) timeout: Duration,
    pub(super) cluster: [u8; 16],
    pub(super) founders: ReplicaSet,
    pub(super) reports: watch::Sender<Report>,
    /// Wakes the upkeep task, so that it runs at once.
    pub(super) changed: Notify,
    /// The newest member table that another member has sent.
    pub(super) offered: RefCell<Members>,
    /// The applied index that each other member reported while this member was its leader.
    pub(super) applied_by: RefCell<AppliedBy>,
    /// Set when a peer reports that a recovery has excluded this member. Holds the peer's id, and
    /// the time at which this member will stop.
    pub(super) given_up_by: Cell<Option<(u64, Instant)>>,
}

impl<S: State> Service<S> {
    pub(super) fn new(node: Node<S>, config: &Config, seat: &Seat, agreement: Agreement) -> Self {
        Self {
            node,
            group: seat.group,
            root: Weak::new(),
            hosted: RefCell::default(),
            rest: Rest::new(),
            lanes: Arc::clone(&seat.lanes),
            bridge: Rc::clone(&seat.bridge),
            stirred: Rc::clone(&seat.stirred),
            lending: Mutex::new(()),
            agreement,
            rivals: Rivals::new(config.priority),
            dialect: config.dialect,
            leap: RefCell::default(),
            timeout: config.timeout,
            cluster: config.cluster_id(),
            founders: config.founders(),
            reports: seat.reports.clone(),
            changed: Notify::new(),
            offered: RefCell::default(),
            applied_by: RefCell::default(),
            given_up_by: Cell::new(None),
        }
    }

    pub(super) fn is_hosted(&self) -> bool {
        self.group != GROUP
    }

    /// Returns the service of a group. Call this on the root.
    pub(super) fn find(self: &Rc<Self>, group: GroupId) -> Option<Rc<Self>> {
        if group == GROUP {
            Some(Rc::clone(self))
        } else {
            self.hosted.borrow().get(&group).cloned()
        }
    }

    /// Calls `look` on the replica. A hosted replica counts only once it has its first snapshot,
    /// because it knows no members until then.
    pub(super) fn with_replica<T>(&self, look: impl FnOnce(&Replica<S>) -> T) -> Option<T> {
        self.node.0.local.with_replica(self.group, |it| {
            (!self.is_hosted() || it.state().members().table().is_some()).then(|| look(it))
        })?
    }

    /// Returns the processes that may be members of this group, other than this one.
    pub(super) fn others(&self) -> Vec<NodeId> {
        if !self.is_hosted() {
            return self.node.peers();
        }
        let listed = self.with_replica(|it| it.state().members().listed()).unwrap_or_default();
        listed.into_iter().map(|it| it.0.node).filter(|&it| it != self.node.id()).collect()
    }

    /// Returns the reports that show the versions of the application. A host that is no member of a
    /// hosted group takes those of all hosts.
    pub(super) fn versions(&self) -> watch::Receiver<Report> {
        let root = self.root.upgrade().filter(|_| !self.has_own_copy());
        root.as_deref().unwrap_or(self).reports.subscribe()
    }

    /// Makes the upkeep task run at once.
    pub(super) fn note_change(&self) {
        self.rouse();
        self.changed.notify_one();
    }

    pub(super) fn applied_members(&self) -> Members {
        self.with_replica(|it| it.state().members().clone()).unwrap_or_default()
    }

    /// Passes an input to the driver. The input is dropped if the node has stopped.
    pub(super) async fn tell(&self, input: Input) {
        let _ = self.node.0.inputs.send(input).await;
    }

    /// Returns the deadline for a new queue. The timeout is raised if necessary, so that a call can
    /// always outlast an election.
    pub(super) fn deadline(&self) -> Deadline {
        let timeout = self.timeout.max(LEADERLESS_MAX);
        Deadline { timeout, progress: std::time::Instant::now(), restarted: None }
    }

    /// Returns the progress of this member's copy of the state, if it has one.
    pub(super) fn position(&self) -> Option<Position> {
        self.with_replica(|replica| {
            let status = replica.status();
            let command = replica.state().bookkeeping().held();
            Position { committed: status.commit, applied: status.applied, command }
        })
    }

    /// Returns whether this member receives every command, as a voter or a learner, and its state is
    /// not known to be wrong.
    pub(super) fn has_own_copy(&self) -> bool {
        let has_one = |replica: &Replica<S>| {
            let is_listed = || {
                let listed = replica.state().members().table()?.member(self.node.id());
                listed.filter(|(own, standing)| {
                    own.slot == replica.group().id() && *standing != Standing::Leaving
                })
            };
            self.node.0.local.is_member(self.group, replica) || is_listed().is_some()
        };
        self.with_replica(has_one) == Some(true) && !self.bridge.is_wrong()
    }

    /// Takes a snapshot of everything that has been applied, and returns its index.
    pub(super) async fn take_snapshot(&self) -> Result<u64, Error> {
        let applied = self.with_replica(|it| it.state().applied());
        let applied =
            applied.ok_or_else(|| Error::Refused("this member has no state".to_owned()))?;
        let (failures, _) = self.bridge.snapshot_failures();
        self.tell(Input::Checkpoint(self.group)).await;
        let taken = |it: &Replica<S>| match self.bridge.snapshot_failures() {
            _ if it.checkpointed() >= applied => {
                Some(Ok(it.state().bookkeeping().index_of(it.group(), it.checkpointed())))
            }
            // Ignore failures for an on-disk state. Its snapshot is only a sync, so the failure
            // must have come from a snapshot transfer.
            (count, Some(why)) if count > failures && !S::IS_ON_DISK => {
                Some(Err(Error::Unavailable(why)))
            }
            _ => None,
        };
        self.until("the snapshot is still being taken", taken).await?
    }

    /// Waits until no query or command has the state machine, because the final snapshot needs it,
    /// and lets no other begin. Returns `None` if one of them is stuck.
    pub(super) async fn recall_machine(&self) -> Option<MutexGuard<'_, ()>> {
        let place = self.with_replica(|it| it.state().place().clone());
        let is_called = || matches!(place.as_ref().and_then(Place::trip), Some((_, Errand::Call)));
        let mut recalled = std::pin::pin!(async {
            let turn = self.lending.lock().await;
            place.as_ref().inspect(|it| it.set_wanted(true));
            while is_called() {
                sleep(Duration::from_millis(1)).await;
            }
            turn
        });
        loop {
            match timeout(self.timeout.max(LEADERLESS_MAX), &mut recalled).await {
                Ok(turn) => return Some(turn),
                Err(_) if is_called() => {
                    place.iter().for_each(Place::give_up);
                    return None;
                }
                Err(_) => {}
            }
        }
    }

    /// Returns whether another member has announced the version of the application that this one
    /// runs. If not, neither may understand the other's queries or answers.
    pub(super) fn speaks_like(&self, other: NodeId) -> bool {
        let theirs = self.with_replica(|it| it.state().bookkeeping().version_of(other));
        theirs == Some(self.agreement.version)
    }

    /// Calls `look` on the replica after each turn of the driver, until it returns `Some`. On a
    /// timeout, fails with `obstacle` as the message.
    pub(super) async fn until<T>(
        &self,
        obstacle: &str,
        look: impl Fn(&Replica<S>) -> Option<T>,
    ) -> Result<T, Error> {
        let found = async {
            loop {
                match self.with_replica(&look).flatten() {
                    Some(found) => return found,
                    None => self.node.0.local.next_turn().await,
                }
            }
        };
        let time_limit = self.timeout.max(REQUEST_TIMEOUT);
        tokio::select! {
            biased;
            found = timeout(time_limit, found) => found.map_err(|_| Error::Unavailable(obstacle.to_owned())),
            () = self.node.stopped() => Err(Error::Stopped),
        }
    }

    /// Returns whether a failed call should be tried again, and if so, first waits for the retry
    /// delay.
    pub(super) async fn may_retry(&self, began: Instant, error: &Error) -> bool {
        let retries = *error != Error::Stopped && began.elapsed() < self.timeout;
        if retries {
            sleep(RETRY_DELAY).await;
        }
        retries
    }
}

pub(super) fn result_of(response: Option<Response<'_>>) -> Result<Vec<u8>, Error> {
    match response {
        Some(Response::Done(answer)) => Ok(answer.to_vec()),
        Some(Response::TooLong(length)) => Err(Error::AnswerTooLong(length)),
        Some(Response::Refused(reason)) => Err(Error::Refused(reason.to_owned())),
        Some(Response::NeedsUpgrade(reason)) => Err(Error::NeedsUpgrade(reason.to_owned())),
        Some(Response::Lost) => Err(Error::AnswerLost),
        Some(_) | None => Err(Error::Unknown),
    }
}

pub(super) fn removed() -> Error {
    Error::Refused("this member was removed from the cluster".to_owned())
}

pub(super) fn no_leader() -> Error {
    Error::Unavailable("no leader was reached in time".to_owned())
}

/// Returns the error for a call whose last attempt was refused.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other messages also suit a whole call")]
pub(super) fn refused(why: RefusedBecause) -> Error {
    match why {
        RefusedBecause::Stopping => Error::Stopped,
        RefusedBecause::LeaderBusy => Error::Unavailable(
            "the leader refused the request, because it is busy or this process is no member"
                .to_owned(),
        ),
        // Replace the standard messages of these two refusals. They state the time limit of one
        // attempt, but a call makes several attempts.
        RefusedBecause::NoLeader => no_leader(),
        RefusedBecause::TimedOut => {
            Error::Unavailable("the read was not answered in time".to_owned())
        }
        _ => Error::Unavailable(why.to_string()),
    }
}
