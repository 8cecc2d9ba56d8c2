//! The actions that a driver carries out for a host, and the disk tasks that it runs on other
//! threads.

use super::log_reads::{LogRead, LogReadDone};
use crate::action::{LogRecord, Outcome};
use crate::relocation::{self, Released};
use crate::stored::StoredError;
use ringleader_core::ids::RequestId;
use ringleader_protocols::host::{AssignRefusal, GroupId, NodeId};
use ringleader_storage::store::{Job, JobDone, JobKind};
use ringleader_storage::wal::{Lsn, WalReader};
use ringleader_wire::packet::Packet;
use std::collections::BTreeMap;
use std::fmt;

/// An output of a host. The driver carries out the actions in order.
#[derive(Debug)]
#[non_exhaustive]
pub enum HostAction {
    /// Send a packet to another node. The network may lose it.
    Send {
        /// The receiver.
        to: NodeId,
        /// The packet, which the receiver passes to [`super::Host::receive`].
        packet: Packet,
    },
    /// Make this record durable after all earlier records, then report it with
    /// [`super::Host::durable`].
    Log {
        /// The stream of the shared log.
        stream: u64,
        /// The record.
        record: LogRecord,
    },
    /// Trim the shared log. No replica needs the records before `below` anymore.
    TrimLog {
        /// The position of the first record that is still needed.
        below: Lsn,
    },
    /// A [`super::Host::request`] has ended.
    Reply {
        /// The group that the request was for.
        group: GroupId,
        /// The request.
        id: RequestId,
        /// The request's outcome.
        outcome: Outcome,
    },
    /// A [`super::Host::assign`] has ended. After a success, its effect is durable.
    Assigned {
        /// The request.
        id: RequestId,
        /// Whether the peer list was accepted, or why it was refused.
        result: Result<(), AssignRefusal>,
    },
    /// Run this task on another thread, and pass the result to [`super::Host::complete`].
    Run(Task),
    /// This node's replica of a group has started or was removed, or its term, role, leader,
    /// configuration or peer list has changed.
    Changed {
        /// The group.
        group: GroupId,
    },
    /// An invariant was violated, so one replica has stopped and refuses requests. The node's other
    /// replicas keep running.
    Halted {
        /// The group of the stopped replica.
        group: GroupId,
        /// The invariant.
        invariant: &'static str,
    },
}

/// The kind of work that a [`Task`] does. The driver must not queue short kinds of task behind long
/// ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TaskKind {
    /// Reads data from the store that a request is waiting for.
    Fetch,
    /// Writes the store's changes to its files.
    Flush,
    /// Merges the store's files.
    Compact,
    /// Reads old entries from the log.
    LogRead,
    /// Evaluates a part of an entry that would take too long for the host's thread.
    Compute,
}

/// Work that waits for a disk, or computes for long.
pub struct Task(pub(super) Work);

pub(super) enum Work {
    Job(Job),
    Read(Box<LogRead>),
    /// Reads from the log the entries that are needed to relocate these streams.
    Gather(BTreeMap<u64, Released>),
}

/// The result of a [`Task`].
pub struct Done(pub(super) Finished);

pub(super) enum Finished {
    Job(JobDone),
    Read(Box<LogReadDone>),
    Gathered(Result<BTreeMap<u64, Released>, StoredError>),
}

impl Task {
    pub(super) fn of_job(job: Job) -> Self {
        Self(Work::Job(job))
    }

    /// Returns the kind of work that the task does.
    #[must_use]
    pub fn kind(&self) -> TaskKind {
        match &self.0 {
            Work::Job(job) if job.kind() == JobKind::Fetch => TaskKind::Fetch,
            Work::Job(job) if job.kind() == JobKind::Flush => TaskKind::Flush,
            Work::Job(job) if job.kind() == JobKind::Compute => TaskKind::Compute,
            Work::Job(_) => TaskKind::Compact,
            Work::Read(_) | Work::Gather(_) => TaskKind::LogRead,
        }
    }

    /// Does the work. `log` reads the node's write-ahead log.
    #[must_use]
    pub fn run(self, log: &WalReader) -> Done {
        Done(match self.0 {
            Work::Job(job) => Finished::Job(job.run()),
            Work::Read(read) => Finished::Read(Box::new(read.run(log))),
            Work::Gather(mut streams) => {
                Finished::Gathered(relocation::gather(log, &mut streams).map(|()| streams))
            }
        })
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Task").field(&self.kind()).finish()
    }
}

impl fmt::Debug for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Done").finish_non_exhaustive()
    }
}
