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
        /// The peer.
        from: ReplicaId,
        /// What it says.
        message: Message<Command>,
    },
    /// Append this command, and answer with what applying it returns.
    Write {
        /// Names the request; unique among those that are open.
        id: RequestId,
        /// The command.
        command: Command,
    },
    /// Answer this query.
    Read {
        /// Names the request; unique among those that are open.
        id: RequestId,
        /// The query, in the encoding of the state machine.
        query: Command,
    },
    /// An eventually consistent read of the local state, which is committed but may be stale.
    ReadEventual {
        /// Names the request; unique among those that are open.
        id: RequestId,
        /// The query, in the encoding of the state machine.
        query: Command,
    },
    /// Transfer leadership to this peer. The outcome is [`Outcome::GivesWay`] if the transfer has
    /// started.
    Transfer {
        /// Names the request; unique among those that are open.
        id: RequestId,
        /// Who is to lead.
        to: ReplicaId,
    },
    /// Change the membership. The outcome is an empty [`Outcome::Done`] once the change is
    /// committed. Removing the learner cancels its add.
    Change {
        /// Names the request; unique among those that are open.
        id: RequestId,
        /// What is to change.
        change: Change,
    },
    /// Log records are durable.
    Durable {
        /// The last of them.
        io: IoNumber,
        /// Where they are, one for each record since the last event of this kind, in order.
        positions: Vec<Lsn>,
    },
}

/// An output of a replica. The driver carries them out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Hand this to the network; it may be lost.
    Send {
        /// The receiver.
        to: ReplicaId,
        /// What to say.
        message: Message<Command>,
    },
    /// Read entries from the log and send them; see [`crate::StoredReader`].
    SendStored(StoredRange),
    /// Make this durable, after all records before it, and report it by [`Event::Durable`].
    Log(LogRecord),
    /// Records before this position are not needed any more: the log may be trimmed up to there.
    TrimLog {
        /// The first record that is needed.
        below: Lsn,
    },
    /// A request has ended.
    Reply {
        /// The request.
        id: RequestId,
        /// How it ended.
        outcome: Outcome,
    },
    /// Fire this timer once, `delay` plus a random share of `jitter` from now, instead of when it
    /// was to fire before.
    Arm {
        /// Which timer.
        timer: Timer,
        /// The least time to wait.
        delay: Tick,
        /// The upper bound of the random addition.
        jitter: Tick,
    },
    /// Forget a timer.
    Disarm {
        /// Which timer.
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
    /// With this record, every I/O up to this one is on the disk.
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
    /// The request has no effect.
    Refused(Refusal),
    /// The request may or may not take effect, now or later.
    Unknown,
    /// A leadership transfer has started: the leader accepts no more writes, and lets the peer
    /// campaign once it holds the log.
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
    /// The target of a leadership transfer is no peer, or another transfer is in progress.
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
    /// Leads its term.
    Leader,
    /// Campaigns.
    Candidate,
    /// Follows, or waits for a leader.
    Follower,
    /// An invariant was violated, and the replica has stopped.
    Halted,
}

/// A replica's role, indexes and configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// Its term.
    pub term: Term,
    /// What it is doing.
    pub role: Role,
    /// The leader of the term, if known.
    pub leader: Option<ReplicaId>,
    /// Entries up to here are known to be committed.
    pub commit: LogIndex,
    /// Entries up to here are applied.
    pub applied: LogIndex,
    /// The last entry of its log.
    pub last: LogIndex,
    /// The last entry that was trimmed from its log.
    pub start: LogIndex,
    /// The voters of its latest configuration.
    pub voters: ReplicaSet,
    /// The voters that hold only a log.
    pub log_replicas: ReplicaSet,
    /// The group and this replica's own configuration disagree on whether it is a log replica. It
    /// keeps voting, because without it there may be no majority to remove it.
    pub is_of_another_kind: bool,
}
