//! The messages on the driver's input channel, and the channels that return a request's outcome.

use crate::outcome::{ChangeOutcome, Outcome};
use ringleader_core::group::Change;
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_protocols::host::{GroupId, NodeId, PeerId, PeerList};
use ringleader_protocols::recovery::Force;
use ringleader_replica::host::AssignRefusal;
use ringleader_replica::{Event, StateError};
use ringleader_storage::wal::WriteError;
use ringleader_wire::Command;
use ringleader_wire::frame::{Frame, Incarnation};
use ringleader_wire::packet::Packet;
use ringleader_wire::peer::PeerFrame;
use std::cell::RefCell;
use std::rc::Rc;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// An input to the driver, other than a disk completion or a timer.
#[derive(Debug)]
pub(crate) enum Input {
    /// A request from one of this node's clients.
    Request { request: Request, reply: Reply },
    /// The frames received in one read from a peer's socket.
    Frames { from: NodeId, incarnation: Incarnation, frames: Vec<Arrived> },
    /// The link to a peer broke.
    LinkDown(NodeId),
    /// A peer has replaced its connection to this node, so any answers in transit on the old
    /// connection are lost.
    PeerRedialed(NodeId),
    /// The long read of the request with this number has ended.
    LongRead(u64, LongReadEnd),
    /// The log could not be trimmed.
    Untrimmed(WriteError),
    /// A request to assign a peer list to a group.
    Assign {
        group: GroupId,
        peer_list: PeerList,
        create: bool,
        reply: oneshot::Sender<Result<(), AssignRefusal>>,
    },
    /// A request to change a group's membership.
    Change { group: GroupId, change: Change, reply: oneshot::Sender<ChangeOutcome> },
    /// A request to transfer a group's leadership to the replica `to`.
    Transfer { group: GroupId, to: ReplicaId, reply: oneshot::Sender<ChangeOutcome> },
    /// A request to transfer a group's leadership to any other replica. `done` is dropped once the
    /// local replica is not the leader, or once it is clear that no peer can take over.
    HandOver { group: GroupId, done: oneshot::Sender<()> },
    /// Sets a group's permanent learners.
    Learners { group: GroupId, learners: Vec<PeerId> },
    /// A request for a group's local replica to take a checkpoint.
    Checkpoint(GroupId),
    /// A recovery forces a configuration on a group.
    Force { group: GroupId, force: Force },
    /// A recovery starts a group again, with a peer list of this version.
    Recreate { group: GroupId, version: u64 },
    /// A request to stop the node.
    Stop,
}

/// How a long read ends. It is `None` if the read got no turn in time.
pub(crate) type LongReadEnd = Result<Option<ringleader_replica::Outcome>, StateError>;

tokio::task_local! {
    /// A number for the client on whose behalf a task sends requests. Clients with different
    /// numbers take turns with their long reads.
    pub static CLIENT: u64;
}

/// Who has sent a request. All the clients of another node count as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Client {
    Local(u64),
    Peer(NodeId),
}

/// A frame from a peer.
#[derive(Debug)]
pub(crate) enum Arrived {
    /// A frame, together with the group that was last named on its connection.
    Plain(GroupId, Frame),
    Packet(Packet),
    Peer(PeerFrame),
}

/// A request of a client of this node.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) group: GroupId,
    pub(crate) asked: Asked,
    pub(crate) command: Command,
    /// Nodes that may hold a replica of the group.
    pub(crate) hints: Option<Rc<[NodeId]>>,
    /// The time at which the client began to send the request to the driver.
    pub(crate) sent: Instant,
    /// The sender's [`CLIENT`], or 0 if it has none.
    pub(crate) client: u64,
}

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Write,
    /// A write that is refused at once unless the local replica leads.
    WriteHere,
    Read,
    ReadEventual,
}

impl Asked {
    pub(crate) fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::WriteHere)
    }

    /// Returns the event that passes a request of this kind to a replica.
    pub(crate) fn event(self, id: RequestId, command: Command) -> Event {
        match self {
            Self::Write | Self::WriteHere => Event::Write { id, command },
            Self::Read => Event::Read { id, query: command },
            Self::ReadEventual => Event::ReadEventual { id, query: command },
        }
    }
}

/// The outcomes of a pipe's completed writes, each with the write's number.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    pub(crate) outcomes: RefCell<Vec<(u64, Outcome)>>,
    pub(crate) some: Notify,
}

/// The destination of a request's outcome.
#[derive(Debug)]
pub(crate) enum Reply {
    /// A caller that waits for this request alone.
    One(oneshot::Sender<Outcome>),
    /// A pipe, whose owner waits for any of many writes.
    Piped(PipedReply),
}

/// The reply handle of one write in a pipe. If it is dropped without an outcome, it reports the
/// outcome as unknown, because a write that a stopping node had accepted may be in the log.
#[derive(Debug)]
pub(crate) struct PipedReply {
    number: u64,
    /// The destination of the outcome, or `None` once the outcome has been delivered.
    ended: Option<Rc<Ended>>,
}

impl Reply {
    /// Reports the outcome. It is not an error if the caller has stopped waiting.
    pub(crate) fn send(self, outcome: Outcome) {
        match self {
            Self::One(reply) => drop(reply.send(outcome)),
            Self::Piped(mut reply) => reply.end(outcome),
        }
    }
}

impl From<oneshot::Sender<Outcome>> for Reply {
    fn from(reply: oneshot::Sender<Outcome>) -> Self {
        Self::One(reply)
    }
}

impl PipedReply {
    pub(crate) fn new(number: u64, ended: Rc<Ended>) -> Self {
        Self { number, ended: Some(ended) }
    }

    fn end(&mut self, outcome: Outcome) {
        let Some(ended) = self.ended.take() else { return };
        let mut outcomes = ended.outcomes.borrow_mut();
        // Notify only for the first outcome since the outcomes were last collected.
        if outcomes.is_empty() {
            ended.some.notify_one();
        }
        outcomes.push((self.number, outcome));
    }
}

impl Drop for PipedReply {
    fn drop(&mut self) {
        self.end(Outcome::Unknown);
    }
}
