//! The handle through which a server sends requests to a group.

use crate::input::{Asked, Input, Request};
use crate::local::Statuses;
use crate::outcome::{ChangeOutcome, Outcome, RefusedBecause};
use ringleader_core::group::Change;
use ringleader_core::ids::{LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::{Refusal, Role, Status};
use ringleader_wire::Command;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Sends requests to one group through a node. Clones are interchangeable, and must stay on the
/// node's thread.
#[derive(Clone)]
pub struct Handle {
    pub(super) route: Route,
    statuses: Rc<dyn Statuses>,
    /// The slot and the status of the local replica when it was last seen.
    seen: Rc<Cell<(ReplicaId, Status)>>,
}

/// The information needed to reach a group: the driver's input channel, and hints about which nodes
/// to ask for the leader.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) inputs: mpsc::Sender<Input>,
    pub(crate) group: GroupId,
    pub(crate) hints: Option<Rc<[NodeId]>>,
}

impl Handle {
    pub(crate) fn new(route: Route, statuses: Rc<dyn Statuses>) -> Self {
        let seen = statuses.status(route.group).unwrap_or_else(|| (ReplicaId(0), no_replica()));
        Self { route, statuses, seen: Rc::new(Cell::new(seen)) }
    }

    /// Returns the id of this node's replica of the group. If the replica has been removed, returns
    /// the last id that was seen.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.look().0
    }

    /// Returns the status of the local replica. If there is no local replica, returns the last
    /// status that was seen, changed to that of a follower with no known leader.
    #[must_use]
    pub fn status(&self) -> Status {
        self.look().1
    }

    fn look(&self) -> (ReplicaId, Status) {
        let found = self.statuses.status(self.route.group).unwrap_or_else(|| {
            let (id, last) = self.seen.get();
            let role = if last.role == Role::Halted { Role::Halted } else { Role::Follower };
            (id, Status { role, leader: None, ..last })
        });
        self.seen.set(found);
        found
    }

    /// Applies a command through the group's leader, which may be on another node, and returns the
    /// outcome.
    pub async fn write(&self, command: Command) -> Outcome {
        self.route.ask(Asked::Write, command).await
    }

    /// Runs a linearizable query, which reflects every write that was acknowledged before it.
    pub async fn read(&self, query: Command) -> Outcome {
        self.route.ask(Asked::Read, query).await
    }

    /// Runs an eventually consistent query on this node's replica, which works even without a
    /// leader. The result reflects some prefix of the acknowledged writes, and may be stale. If the
    /// local replica keeps no state or is not a member, another node answers.
    pub async fn read_eventual(&self, query: Command) -> Outcome {
        self.route.ask(Asked::ReadEventual, query).await
    }

    /// Changes the group's membership. A new member must catch up first, which may take a long
    /// time. Dropping the future does not cancel the change.
    pub async fn change(&self, change: Change) -> ChangeOutcome {
        self.route.change(change).await
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle").field("group", &self.route.group).finish_non_exhaustive()
    }
}

impl Route {
    pub(super) fn request(&self, asked: Asked, command: Command) -> Request {
        Request {
            group: self.group,
            asked,
            command,
            hints: self.hints.clone(),
            sent: Instant::now(),
            client: crate::CLIENT.try_get().unwrap_or_default(),
        }
    }

    pub(crate) async fn ask(&self, asked: Asked, command: Command) -> Outcome {
        if command.len() > COMMAND_LENGTH_MAX {
            return Outcome::Refused(Refusal::TooLong.into());
        }
        let (request, (reply, answer)) = (self.request(asked, command), oneshot::channel());
        let stopping = Outcome::Refused(RefusedBecause::Stopping);
        if self.inputs.send(Input::Request { request, reply: reply.into() }).await.is_err() {
            return stopping;
        }
        // A write that a stopping node had accepted may be in the log.
        answer.await.unwrap_or(if asked.is_write() { Outcome::Unknown } else { stopping })
    }

    pub(crate) async fn change(&self, change: Change) -> ChangeOutcome {
        let (reply, answer) = oneshot::channel();
        self.ask_leader(Input::Change { group: self.group, change, reply }, answer).await
    }

    pub(crate) async fn transfer(&self, to: ReplicaId) -> ChangeOutcome {
        let (reply, answer) = oneshot::channel();
        self.ask_leader(Input::Transfer { group: self.group, to, reply }, answer).await
    }

    /// Starts a leadership transfer to the best peer. The returned channel closes when the transfer
    /// has ended, whether or not it succeeded.
    pub(crate) async fn begin_hand_over(&self) -> oneshot::Receiver<()> {
        let (done, ended) = oneshot::channel();
        let _ = self.inputs.send(Input::HandOver { group: self.group, done }).await;
        ended
    }

    async fn ask_leader(
        &self,
        input: Input,
        answer: oneshot::Receiver<ChangeOutcome>,
    ) -> ChangeOutcome {
        // If the send fails, the node is stopping and has not accepted the request.
        if self.inputs.send(input).await.is_err() {
            return ChangeOutcome::NotLeader { leader: None };
        }
        answer.await.unwrap_or(ChangeOutcome::Unknown)
    }
}

/// The status of a replica that does not exist.
fn no_replica() -> Status {
    let (none, empty) = (LogIndex(0), ReplicaSet::default());
    Status {
        term: Term(0),
        role: Role::Follower,
        leader: None,
        commit: none,
        applied: none,
        last: none,
        start: none,
        voters: empty,
        log_replicas: empty,
        is_of_another_kind: false,
    }
}
