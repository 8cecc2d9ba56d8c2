//! How requests, membership changes and calls end.

use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::NodeId;
use ringleader_replica::{Outcome as ReplicaOutcome, Refusal};
use ringleader_wire::Command;

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The state machine's answer, in its encoding.
    Done(Command),
    /// The request has had no effect, and never will.
    Refused(RefusedBecause),
    /// The request may or may not have taken effect, and may still take effect later.
    Unknown,
}

/// How a membership change or leadership transfer ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// The change is committed.
    Done,
    /// This node is not the leader. The change has had no effect, and never will.
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<ReplicaId>,
    },
    /// The change was refused. It has had no effect, and never will.
    Refused(Refusal),
    /// This node is no longer the leader, and does not know whether the change will take effect.
    Unknown,
}

impl From<ReplicaOutcome> for ChangeOutcome {
    fn from(outcome: ReplicaOutcome) -> Self {
        match outcome {
            ReplicaOutcome::Done(_) => Self::Done,
            ReplicaOutcome::NotLeader { leader } => Self::NotLeader { leader },
            ReplicaOutcome::Refused(refusal) => Self::Refused(refusal),
            ReplicaOutcome::Unknown | ReplicaOutcome::GivesWay => Self::Unknown,
        }
    }
}

/// The reason that a request was refused. A refused request has had no effect, and never will.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RefusedBecause {
    /// This node's replica refused the request.
    #[error(transparent)]
    Replica(#[from] Refusal),
    /// The leader's node refused the request, because it has too many requests or its replica has
    /// stopped.
    #[error("the leader refused the request")]
    LeaderBusy,
    /// Too many requests of this node's clients are open.
    #[error(
        "{} requests are open on this node, which is the limit",
        crate::limits::CLIENT_REQUESTS_MAX
    )]
    Overloaded,
    /// This node's disk has stalled, and is not completing its queued writes.
    #[error("the disk of this node has stalled")]
    Stalled,
    /// No leader could be reached.
    #[error("no leader was reached within {} ms", crate::limits::LEADERLESS_MAX.as_millis())]
    NoLeader,
    /// A read was not answered in time.
    #[error("the read was not answered within {} ms", crate::limits::REQUEST_TIMEOUT.as_millis())]
    TimedOut,
    /// The node is stopping.
    #[error("this node is stopping")]
    Stopping,
    /// None of the nodes that were asked holds a replica of the group.
    #[error("no node that was asked holds a replica of the group")]
    NoReplica,
    /// The leader takes no writes until its store has caught up, or a long read got no turn in time.
    #[error("the node is behind with its work; retry later")]
    Behind,
    /// The command adds data, and the disk of this member of the group is full.
    #[error(
        "the disk of node {0} is full: writes are refused until it has more free space; reads and \
         deletes still work"
    )]
    DiskFull(NodeId),
}

/// The reason that a call returned no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The service did not run: the node is unreachable or busy, or has no such service, or the request is
    /// too long.
    #[error("the call was not delivered")]
    NotSent,
    /// The service may have run.
    #[error("the call was not answered")]
    Unknown,
}
