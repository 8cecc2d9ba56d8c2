//! A replica's inputs and outputs: messages, client requests and answers, timers, disk writes, host
//! requests and host responses.

use super::log::{Entry, Log};
use super::membership::{Change, ChangeRefusal};
use super::snapshot::SnapshotMark;
use crate::ids::{LogEnd, LogIndex, ReplicaId, RequestId, Term};
use alloc::vec::Vec;

/// The messages between replicas. They may be lost, delayed, reordered and duplicated. They contain
/// no times or I/O numbers, so a retransmission equals the original.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message<C> {
    /// A candidate's request for a vote.
    RequestVote {
        /// The candidate's term.
        term: Term,
        /// The index and term of the candidate's last entry.
        log_end: LogEnd,
        /// Whether the election is part of a leadership transfer, in which case the old leader has
        /// given up its lease.
        by_transfer: bool,
    },
    /// A granted vote.
    Vote {
        /// The term in which the vote is cast.
        term: Term,
    },
    /// Raft's `AppendEntries`: the leader's log continues with `entries` after `prev`.
    Append {
        /// The leader's term.
        term: Term,
        /// The entry before the first of `entries`.
        prev: LogEnd,
        /// The entries to append. The list is empty in a heartbeat, and may be empty in a probe.
        entries: Vec<Entry<C>>,
        /// The leader's commit index.
        commit: LogIndex,
    },
    /// The acknowledgement of an append: the sender's durable log matches the leader's up to
    /// `matched`.
    Appended {
        /// The leader's term.
        term: Term,
        /// The last index at which the append showed the two logs to match.
        matched: LogIndex,
    },
    /// The rejection of an append: the sender does not hold the entry `prev`.
    Rejected {
        /// The leader's term.
        term: Term,
        /// The `prev.index` of the rejected append.
        prev: LogIndex,
        /// The latest index at which the two logs may still match. It is below `prev`.
        hint: LogIndex,
    },
    /// A read-index or lease round: the leader asks whether it still leads.
    #[doc(alias = "ReadIndex")]
    Confirm {
        /// The leader's term.
        term: Term,
        /// The number of the round, counted from 1 in each term.
        round: u64,
    },
    /// The answer to [`Message::Confirm`]. It states that the sender had seen no term above `term`
    /// when the request arrived.
    Confirmed {
        /// The leader's term.
        term: Term,
        /// The number of the round that is confirmed.
        round: u64,
    },
    /// A pre-vote request: the sender has stopped hearing from the leader of `term`, and asks
    /// whether it could win an election.
    RequestPreVote {
        /// The sender's term.
        term: Term,
        /// The number of the pre-vote, counted from 1 in each term.
        poll: u64,
        /// Where the sender's log ends.
        log_end: LogEnd,
    },
    /// A granted pre-vote: the sender has also stopped hearing from the leader, and would vote for
    /// the requester.
    PreVote {
        /// The current term of both the sender and the requester.
        term: Term,
        /// The number of the pre-vote that is granted.
        poll: u64,
    },
    /// Raft's `TimeoutNow`, which ends a leadership transfer: the receiver holds the whole log and
    /// is to start an election at once.
    #[doc(alias = "TimeoutNow")]
    TakeOver {
        /// The leader's term.
        term: Term,
    },
    /// The answer to a request of an earlier term.
    NewerTerm {
        /// The sender's term.
        term: Term,
    },
    /// A follower's report that its storage durably holds the state up to `index`.
    Checkpointed {
        /// The leader's term.
        term: Term,
        /// The last entry that the checkpoint includes.
        index: LogIndex,
    },
    /// Log compaction: enough storage voters have checkpointed `end`, so logs may be trimmed up to it.
    Trim {
        /// The leader's term.
        term: Term,
        /// The last entry that may be trimmed.
        end: LogEnd,
    },
    /// One chunk of Raft's `InstallSnapshot`, for a peer whose next entry was trimmed.
    #[doc(alias = "InstallSnapshot")]
    SnapshotPart {
        /// The leader's term.
        term: Term,
        /// The snapshot that the part belongs to.
        mark: SnapshotMark,
        /// The number of the part, counted from 0.
        part: u32,
        /// Whether this is the last part of the snapshot.
        last: bool,
        /// The data of the part, in a format that the state machine defines.
        content: Vec<C>,
    },
    /// The acknowledgement of a snapshot part: the sender has staged the first `parts` parts.
    Staged {
        /// The leader's term.
        term: Term,
        /// The last entry that the snapshot includes.
        end: LogIndex,
        /// The number of consecutive parts that are staged, starting with the first.
        parts: u32,
    },
    /// A refused vote or pre-vote, in a group with log replicas. The candidate may pull from the
    /// sender.
    Refused {
        /// The candidate's term.
        term: Term,
        /// Where the sender's log ends.
        log_end: LogEnd,
    },
    /// A candidate whose log is behind requests the entries that follow `after`.
    Pull {
        /// The candidate's term.
        term: Term,
        /// An entry that both logs must hold: the last entry that the candidate knows to be
        /// committed, or the last entry that it has pulled.
        after: LogEnd,
    },
    /// The answer to [`Message::Pull`]. Unlike an append, it does not make the sender the leader.
    /// The entries keep their terms.
    Pulled {
        /// The candidate's term.
        term: Term,
        /// The entry before the first of `entries`.
        prev: LogEnd,
        /// The pulled entries: at least one, and no more than an append may carry.
        entries: Vec<Entry<C>>,
        /// The index and term of the last entry in the sender's whole log.
        log_end: LogEnd,
        /// An index up to which the sender's log is known to be committed.
        commit: LogIndex,
    },
}

impl<C> Message<C> {
    /// The sender's term.
    #[must_use]
    pub fn term(&self) -> Term {
        match *self {
            Self::RequestVote { term, .. }
            | Self::Vote { term }
            | Self::Append { term, .. }
            | Self::Appended { term, .. }
            | Self::Rejected { term, .. }
            | Self::Confirm { term, .. }
            | Self::Confirmed { term, .. }
            | Self::RequestPreVote { term, .. }
            | Self::PreVote { term, .. }
            | Self::TakeOver { term }
            | Self::Checkpointed { term, .. }
            | Self::Trim { term, .. }
            | Self::SnapshotPart { term, .. }
            | Self::Staged { term, .. }
            | Self::Refused { term, .. }
            | Self::Pull { term, .. }
            | Self::Pulled { term, .. }
            | Self::NewerTerm { term } => term,
        }
    }

    /// Returns whether this message can be sent in term 0, before any election.
    pub(super) fn may_precede_campaigns(&self) -> bool {
        matches!(self, Self::RequestPreVote { .. } | Self::PreVote { .. })
    }

    /// Returns whether this message is a follower's reply to its leader. Such replies count for
    /// check-quorum.
    pub(super) fn answers_a_leader(&self) -> bool {
        matches!(self, Self::Appended { .. } | Self::Rejected { .. } | Self::Confirmed { .. })
    }
}

/// A client request. Only a leader accepts one, except for eventual reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Request<C> {
    /// Appends a command. The answer is the result of applying it ([`Ask::AnswerFrom`]).
    Write(C),
    /// Appends several commands in order, with one I/O and one append to each peer. The first
    /// command has the request's id, and the others have the consecutive ids after it. Each command
    /// is answered as if it had been sent alone.
    WriteAll(Vec<C>),
    /// A linearizable read. The replica issues [`Ask::ReadReady`] with an index that covers every
    /// write answered before the read arrived.
    Read,
    /// An eventually consistent read, on any replica. [`Ask::ReadReady`] follows at once. The state
    /// is committed but may be stale.
    ReadEventual,
    /// A leadership transfer to a peer. The answer [`Answer::GivesWay`] means that the transfer has
    /// started.
    Transfer {
        /// The peer that should become leader.
        to: ReplicaId,
    },
    /// A membership change. It is answered when its configuration entry is applied
    /// ([`Ask::AnswerFrom`]).
    Change(Change),
    /// Like [`Request::ReadEventual`], but served only once this replica has applied the given
    /// index. A client that passes the last index that it wrote or read, its *session token*, gets
    /// read-your-writes and monotonic reads on any replica (Terry et al. 1994). The host decides
    /// how long to wait for a lagging replica.
    ReadAfter(LogIndex),
}

/// The outcome of a request that Raft answers itself, without the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Answer {
    /// This replica is not the leader. The request has no effect.
    NotLeader {
        /// The leader, if this replica knows it.
        leader: Option<ReplicaId>,
    },
    /// The request may or may not take effect. Either the leader was deposed, or the request was an
    /// add and a repeated request has replaced it.
    Unknown,
    /// A leadership transfer has started: the leader accepts no more writes, and sends `TimeoutNow`
    /// once the peer holds its whole log.
    #[doc(alias = "TransferStarted")]
    GivesWay,
    /// The request is refused: the target of a transfer is not a peer, another transfer is in
    /// progress, or a read reached a replica that holds no state.
    Refused,
    /// The leader refuses the membership change. The request has no effect.
    ChangeRefused(ChangeRefusal),
}

/// The timers of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Timer {
    /// The election timeout.
    Election,
    /// The leader's heartbeat interval.
    Heartbeat,
    /// Check-quorum: the leader has not heard from a commit quorum.
    Quorum,
    /// A leadership transfer has timed out.
    Transfer,
}

/// One atomic I/O of a replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Write<C> {
    /// The hard state: the current term and the vote in it.
    #[doc(alias = "HardState")]
    Ballot {
        /// The highest term seen.
        term: Term,
        /// The candidate that this replica voted for in `term`.
        vote: Option<ReplicaId>,
    },
    /// Truncates the log after `after` and appends `entries`, as one atomic I/O.
    Append {
        /// The last entry that is kept.
        after: LogIndex,
        /// The entries to append after it.
        entries: Vec<Entry<C>>,
    },
    /// Trims the front of the log. The state machine's storage already covers the trimmed entries.
    Trim {
        /// The last entry to trim.
        upto: LogIndex,
    },
    /// Replaces the log by an empty one that starts after a snapshot. The snapshot is already
    /// staged durably, beside the state that it will replace.
    Install {
        /// The snapshot after which the new log starts.
        mark: SnapshotMark,
    },
}

/// The persistent state of a replica: its hard state and its log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durable<C> {
    /// The highest term seen.
    pub term: Term,
    /// The candidate that this replica voted for in `term`.
    pub vote: Option<ReplicaId>,
    /// The log. A driver may release payloads that its state machine has durably applied.
    pub log: Log<C>,
}

impl<C> Default for Durable<C> {
    fn default() -> Self {
        Self { term: Term(0), vote: None, log: Log::default() }
    }
}

/// A host request: work that the replica needs from its driver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[doc(alias = "HostRequest")]
pub enum Ask<C> {
    /// Apply the entries up to `upto` in order, then report [`Told::Applied`]. The entries are
    /// committed, and durable in this replica's log.
    Apply {
        /// The last entry to apply.
        upto: LogIndex,
    },
    /// Answer the request with the result of applying the entry at `index`. This is issued before
    /// the [`Ask::Apply`] that covers `index`.
    AnswerFrom {
        /// The request.
        id: RequestId,
        /// The index of the request's entry.
        index: LogIndex,
    },
    /// Answer this read from the state machine, as soon as the state machine has applied `index`.
    ReadReady {
        /// The request.
        id: RequestId,
        /// The index that must be applied before the read is served.
        index: LogIndex,
    },
    /// Send a [`Message::Append`] with entries that this replica no longer holds in memory. Read
    /// the entries after `prev`, up to `last`, from the log on disk. If that log no longer holds
    /// `prev` and `last` with these terms, send nothing; the leader will retry.
    SendRange {
        /// The receiver.
        to: ReplicaId,
        /// The leader's term.
        term: Term,
        /// The entry before the first to send.
        prev: LogEnd,
        /// The last entry to send.
        last: LogEnd,
        /// The leader's commit index.
        commit: LogIndex,
    },
    /// Send a [`Message::SnapshotPart`] of the checkpoint that `mark` names. If that checkpoint no
    /// longer exists, report [`Told::Gone`].
    SendSnapshot {
        /// The receiver.
        to: ReplicaId,
        /// The leader's term.
        term: Term,
        /// The snapshot to send.
        mark: SnapshotMark,
        /// The number of the part to send, counted from 0.
        part: u32,
    },
    /// Stage this part of a snapshot after the earlier parts. Part 0 discards anything staged
    /// before. After the last part, sync all parts and report [`Told::Staged`] or [`Told::Failed`].
    /// The state in use does not change.
    Stage {
        /// The snapshot that the part belongs to.
        mark: SnapshotMark,
        /// The number of the part, counted from 0.
        part: u32,
        /// The data of the part.
        content: Vec<C>,
        /// Whether this is the last part of the snapshot.
        last: bool,
    },
    /// Durably replace the state by the staged snapshot, then report [`Told::Installed`]. This may
    /// be requested again after a crash.
    Install {
        /// The snapshot to install.
        mark: SnapshotMark,
    },
    /// Send a [`Message::Pulled`] with entries read from disk, as [`Ask::SendRange`] does for an
    /// append. The entries are committed up to `last`. The driver may send only a prefix of them.
    /// Only a log replica issues this request.
    SendPulled {
        /// The candidate.
        to: ReplicaId,
        /// The candidate's term.
        term: Term,
        /// The entry before the first to send.
        prev: LogEnd,
        /// The last entry to send.
        last: LogEnd,
        /// The index and term of the last entry in this replica's whole log.
        log_end: LogEnd,
    },
}

/// A host response: what the driver reports to its replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "HostResponse")]
pub enum Told {
    /// The state machine has applied every entry up to this index. A log replica has no state
    /// machine, so its driver reports this for entries that are committed and durable. The log
    /// replica then keeps those entries on disk only.
    Applied(LogIndex),
    /// The state machine's storage durably holds the state up to here.
    Checkpointed(LogIndex),
    /// The whole snapshot is staged durably.
    Staged(SnapshotMark),
    /// Staging the snapshot failed.
    Failed(SnapshotMark),
    /// The snapshot that ends at this index has replaced the state.
    Installed(LogIndex),
    /// The host no longer keeps the entries or the snapshot that this peer needs. To limit its disk
    /// usage, a host may also report this for a stalled learner or voter. The leader then trims its
    /// log without waiting for that peer.
    Gone(ReplicaId),
}

/// Converts the commands of entries. The group never inspects a command.
fn each<C, D>(entries: Vec<Entry<C>>, change: &mut impl FnMut(C) -> D) -> Vec<Entry<D>> {
    entries.into_iter().map(|entry| entry.map(change)).collect()
}

impl<C> Message<C> {
    /// Converts every command.
    pub fn map<D>(self, change: &mut impl FnMut(C) -> D) -> Message<D> {
        match self {
            Self::RequestVote { term, log_end, by_transfer } => {
                Message::RequestVote { term, log_end, by_transfer }
            }
            Self::Vote { term } => Message::Vote { term },
            Self::Append { term, prev, entries, commit } => {
                Message::Append { term, prev, entries: each(entries, change), commit }
            }
            Self::Appended { term, matched } => Message::Appended { term, matched },
            Self::Rejected { term, prev, hint } => Message::Rejected { term, prev, hint },
            Self::Confirm { term, round } => Message::Confirm { term, round },
            Self::Confirmed { term, round } => Message::Confirmed { term, round },
            Self::RequestPreVote { term, poll, log_end } => {
                Message::RequestPreVote { term, poll, log_end }
            }
            Self::PreVote { term, poll } => Message::PreVote { term, poll },
            Self::TakeOver { term } => Message::TakeOver { term },
            Self::NewerTerm { term } => Message::NewerTerm { term },
            Self::Checkpointed { term, index } => Message::Checkpointed { term, index },
            Self::Trim { term, end } => Message::Trim { term, end },
            Self::SnapshotPart { term, mark, part, last, content } => {
                let content = content.into_iter().map(change).collect();
                Message::SnapshotPart { term, mark, part, last, content }
            }
            Self::Staged { term, end, parts } => Message::Staged { term, end, parts },
            Self::Refused { term, log_end } => Message::Refused { term, log_end },
            Self::Pull { term, after } => Message::Pull { term, after },
            Self::Pulled { term, prev, entries, log_end, commit } => {
                Message::Pulled { term, prev, entries: each(entries, change), log_end, commit }
            }
        }
    }
}

impl<C> Request<C> {
    /// Converts every command.
    pub fn map<D>(self, change: &mut impl FnMut(C) -> D) -> Request<D> {
        match self {
            Self::Write(command) => Request::Write(change(command)),
            Self::WriteAll(commands) => {
                Request::WriteAll(commands.into_iter().map(change).collect())
            }
            Self::Read => Request::Read,
            Self::ReadEventual => Request::ReadEventual,
            Self::ReadAfter(token) => Request::ReadAfter(token),
            Self::Transfer { to } => Request::Transfer { to },
            Self::Change(it) => Request::Change(it),
        }
    }
}

impl<C> Write<C> {
    /// Converts every command.
    pub fn map<D>(self, change: &mut impl FnMut(C) -> D) -> Write<D> {
        match self {
            Self::Ballot { term, vote } => Write::Ballot { term, vote },
            Self::Append { after, entries } => {
                Write::Append { after, entries: each(entries, change) }
            }
            Self::Trim { upto } => Write::Trim { upto },
            Self::Install { mark } => Write::Install { mark },
        }
    }
}

impl<C> Ask<C> {
    /// Converts every command.
    pub fn map<D>(self, change: &mut impl FnMut(C) -> D) -> Ask<D> {
        match self {
            Self::Apply { upto } => Ask::Apply { upto },
            Self::AnswerFrom { id, index } => Ask::AnswerFrom { id, index },
            Self::ReadReady { id, index } => Ask::ReadReady { id, index },
            Self::SendRange { to, term, prev, last, commit } => {
                Ask::SendRange { to, term, prev, last, commit }
            }
            Self::SendSnapshot { to, term, mark, part } => {
                Ask::SendSnapshot { to, term, mark, part }
            }
            Self::Stage { mark, part, content, last } => {
                let content = content.into_iter().map(change).collect();
                Ask::Stage { mark, part, content, last }
            }
            Self::Install { mark } => Ask::Install { mark },
            Self::SendPulled { to, term, prev, last, log_end } => {
                Ask::SendPulled { to, term, prev, last, log_end }
            }
        }
    }
}

impl<C> Durable<C> {
    /// Converts every command.
    pub fn map<D>(self, change: &mut impl FnMut(C) -> D) -> Durable<D> {
        Durable { term: self.term, vote: self.vote, log: self.log.map(change) }
    }
}
