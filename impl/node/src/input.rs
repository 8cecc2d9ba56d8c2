//! What reaches the driver through its input channel, and how a request's outcome gets back.

use crate::outcome::{ChangeOutcome, Outcome};
use ringleader_core::group::Change;
use ringleader_core::host::{GroupId, NodeId, PeerId, PeerList};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_core::recovery::Force;
use ringleader_replica::Event;
use ringleader_replica::host::AssignRefusal;
use ringleader_storage::wal::WriteError;
use ringleader_wire::Command;
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::frame::{Frame, Incarnation};
use ringleader_wire::packet::Packet;
use ringleader_wire::peer::PeerFrame;
use std::cell::RefCell;
use std::rc::Rc;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// An input of the driver, beside completions and timers.
#[derive(Debug)]
pub(crate) enum Input {
    /// A client of this node asks.
    Request { request: Request, reply: Reply },
    /// What one read from a peer's socket has brought.
    Frames { from: NodeId, incarnation: Incarnation, frames: Vec<Arrived> },
    /// The link to a peer broke.
    LinkDown(NodeId),
    /// A peer has replaced its connection to this node, so the answers that were in the old one are lost.
    PeerRedialed(NodeId),
    /// The cluster's feature level has risen.
    Level(FeatureLevel),
    /// The log could not be trimmed.
    Untrimmed(WriteError),
    /// A group gets a peer list.
    Assign {
        group: GroupId,
        roster: PeerList,
        create: bool,
        reply: oneshot::Sender<Result<(), AssignRefusal>>,
    },
    /// The members of a group are to change.
    Change { group: GroupId, change: Change, reply: oneshot::Sender<ChangeOutcome> },
    /// This replica is to lead a group.
    Transfer { group: GroupId, to: ReplicaId, reply: oneshot::Sender<ChangeOutcome> },
    /// Any other replica is to lead a group. `done` is dropped when this one leads no more, or must go on.
    HandOver { group: GroupId, done: oneshot::Sender<()> },
    /// These are a group's lasting learners.
    Learners { group: GroupId, learners: Vec<PeerId> },
    /// A group's replica is to take a checkpoint.
    Checkpoint(GroupId),
    /// A recovery forces a configuration on a group.
    Force { group: GroupId, force: Force },
    /// A recovery starts a group again, with a peer list of this version.
    Recreate { group: GroupId, version: u64 },
    /// The node is to stop, or its replica of one home group.
    Stop(Option<GroupId>),
}

/// A frame from a peer.
#[derive(Debug)]
pub(crate) enum Arrived {
    /// A frame of feature level 1 or 2, with the group that its connection had named last.
    Legacy(GroupId, Frame),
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
    /// When the client began to send it to the driver.
    pub(crate) sent: Instant,
}

/// What a request wants.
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

    /// Returns the event that hands such a request to a replica.
    pub(crate) fn event(self, id: RequestId, command: Command) -> Event {
        match self {
            Self::Write | Self::WriteHere => Event::Write { id, command },
            Self::Read => Event::Read { id, query: command },
            Self::ReadEventual => Event::ReadEventual { id, query: command },
        }
    }
}

/// The writes of a pipe that ended, by their numbers.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    pub(crate) outcomes: RefCell<Vec<(u64, Outcome)>>,
    pub(crate) some: Notify,
}

/// Where the outcome of a request goes.
#[derive(Debug)]
pub(crate) enum Reply {
    /// A caller that waits for this one alone.
    One(oneshot::Sender<Outcome>),
    /// One who waits for any of many.
    Piped(PipedReply),
}

/// One write of a pipe. Dropped without an outcome, it says that it is unknown: what a node that stops had
/// accepted may be in the log.
#[derive(Debug)]
pub(crate) struct PipedReply {
    number: u64,
    /// Where its outcome goes; nothing once it is there.
    ended: Option<Rc<Ended>>,
}

impl Reply {
    /// Reports the outcome. The caller may be gone.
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
        // Once for all that ended since the last look.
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
