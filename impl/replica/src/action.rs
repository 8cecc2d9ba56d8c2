//! A replica's inputs (events), outputs (actions), request outcomes and status.

use crate::stored::StoredRange;
use ringleader_core::group::{Change, ChangeRefusal, Message, Timer};
use ringleader_core::ids::{IoNumber, LogIndex, ReplicaId, RequestId, Term, Tick};
use ringleader_core::quorum::ReplicaSet;
use ringleader_storage::wal::Lsn;
use ringleader_wire::Command;

/// An input of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// An armed timer fired.
    Timer(Timer),
    /// A peer's message arrived.
    Receive {
        /// The sender.
        from: ReplicaId,
        /// The message.
        message: Message<Command>,
    },
    /// Append this command to the log, and reply with the result of applying it.
    Write {
        /// The request's id, which must be unique among the open requests.
        id: RequestId,
        /// The command.
        command: Command,
    },
    /// Answer this query.
    Read {
        /// The request's id, which must be unique among the open requests.
        id: RequestId,
        /// The query, in the encoding of the state machine.
        query: Command,
    },
    /// An eventually consistent read of the local state, which is committed but may be stale.
    ReadEventual {
        /// The request's id, which must be unique among the open requests.
        id: RequestId,
        /// The query, in the encoding of the state machine.
        query: Command,
    },
    /// Transfer leadership to this peer. The outcome is [`Outcome::GivesWay`] if the transfer has
    /// started.
    Transfer {
        /// The request's id, which must be unique among the open requests.
        id: RequestId,
        /// The peer that should become the leader.
        to: ReplicaId,
    },
    /// Change the membership. The outcome is an empty [`Outcome::Done`] once the change is
    /// committed. To cancel the addition of a member that is still a learner, remove the learner.
    Change {
        /// The request's id, which must be unique among the open requests.
        id: RequestId,
        /// The membership change to make.
        change: Change,
    },
    /// One or more log records have become durable.
    Durable {
        /// The I/O number of the last durable record.
        io: IoNumber,
        /// The log position of each record that has become durable since the previous `Durable`
        /// event, in order.
        positions: Vec<Lsn>,
    },
}

/// An output of a replica. The driver carries out the actions in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message to a peer. The network may lose it.
    Send {
        /// The receiver.
        to: ReplicaId,
        /// The message.
        message: Message<Command>,
    },
    /// Read entries from the log and send them; see [`crate::StoredReader`].
    SendStored(StoredRange),
    /// Make this record durable after all earlier records, then report it with [`Event::Durable`].
    Log(LogRecord),
    /// Trim the log. The replica does not need the records before `below` anymore.
    TrimLog {
        /// The position of the first record that is still needed.
        below: Lsn,
    },
    /// Reply to a request that has ended.
    Reply {
        /// The request.
        id: RequestId,
        /// The request's outcome.
        outcome: Outcome,
    },
    /// Set a timer to fire once, after `delay` plus a random part of `jitter`. The new deadline
    /// replaces any earlier deadline of the same timer.
    Arm {
        /// The timer to set.
        timer: Timer,
        /// The minimum time to wait.
        delay: Tick,
        /// The maximum random time that is added to `delay`.
        jitter: Tick,
    },
    /// Cancel a timer.
    Disarm {
        /// The timer to cancel.
        timer: Timer,
    },
    /// An invariant is broken: this replica has stopped, and refuses requests from now on.
    Halted {
        /// The invariant.
        invariant: &'static str,
    },
}

/// One record for the write-ahead log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// The highest I/O number that this record covers. Once the record is durable, so is every I/O
    /// up to this number.
    pub io: IoNumber,
    /// The encoded record.
    pub bytes: Vec<u8>,
}

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The state machine's answer, in its encoding.
    Done(Command),
    /// This replica is not the leader. The request has no effect.
    NotLeader {
        /// The leader, if this replica knows it.
        leader: Option<ReplicaId>,
    },
    /// The replica refused the request, which has no effect.
    Refused(Refusal),
    /// The request may or may not take effect, now or later.
    Unknown,
    /// A leadership transfer has started. The leader accepts no more writes, and tells the target
    /// to start an election once the target's log has caught up.
    GivesWay,
}

/// Why a replica refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Too many requests are open.
    #[error("{} requests are open, which is the limit", crate::limits::OPEN_REQUESTS_MAX)]
    Overloaded,
    /// The command exceeds the size limit of a log entry.
    #[error(
        "the command is longer than the limit of {} bytes",
        ringleader_wire::limits::COMMAND_LENGTH_MAX
    )]
    TooLong,
    /// The target of a leadership transfer is not a peer, or another transfer is in progress.
    #[error("cannot transfer leadership: no such peer, or another transfer is in progress")]
    NoTransfer,
    /// The leader refused a membership change.
    #[error("membership change refused: {}", why(*.0))]
    Change(ChangeRefusal),
    /// The replica stopped because an invariant broke.
    #[error("this replica has stopped: {0}")]
    Halted(&'static str),
}

fn why(refusal: ChangeRefusal) -> &'static str {
    match refusal {
        ChangeRefusal::NothingCommitted => {
            "the leader has not committed an entry of its term yet; retry"
        }
        ChangeRefusal::AnotherChange => {
            "another change is in progress (removing a learner cancels its add)"
        }
        ChangeRefusal::NoChange => {
            "it is so already, no storage replica would be left, or the add was cancelled"
        }
        ChangeRefusal::TooFewCopies => {
            "too few of the remaining members hold every committed entry; retry"
        }
    }
}

/// A replica's role in its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The replica is the leader of its term.
    Leader,
    /// The replica is campaigning to become the leader.
    Candidate,
    /// The replica follows a leader, or is waiting for one.
    Follower,
    /// An invariant was violated, and the replica has stopped.
    Halted,
}

/// A replica's role, indexes and configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// The current term.
    pub term: Term,
    /// The replica's role in the current term.
    pub role: Role,
    /// The leader of the term, if known.
    pub leader: Option<ReplicaId>,
    /// The highest index that is known to be committed.
    pub commit: LogIndex,
    /// The index of the last applied entry.
    pub applied: LogIndex,
    /// The index of the last entry in the log.
    pub last: LogIndex,
    /// The index of the last entry that was trimmed from the log.
    pub start: LogIndex,
    /// The voters in the latest configuration.
    pub voters: ReplicaSet,
    /// The voters that hold only a log.
    pub log_replicas: ReplicaSet,
    /// Whether the group's membership and this replica's local configuration disagree about its
    /// kind (log replica or storage replica). Such a replica keeps voting, because the group may
    /// need its vote for the majority that removes it.
    pub is_of_another_kind: bool,
}
