//! Checks the answers to writes and to membership changes. An answer is not an abstract action, but
//! it must be consistent with the abstract log: a request succeeds only with the result of its own
//! committed entry, and a refused write has no entry.

use super::{Command, Turn};
use crate::raft::logs::LogId;
use anyhow::{Context, Result, ensure};
use ringleader_core::group::{Answer, Payload};
use ringleader_core::ids::{LogIndex, RequestId};

/// A request that has no answer yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OpenWrite {
    /// A write of this command, which has not been appended to a log yet.
    Arrived(u32),
    /// A write whose entry is the last entry of this log.
    Appended(LogId),
    /// A membership change.
    Change,
}

impl Turn<'_> {
    /// Records writes that arrive together, and therefore have consecutive ids.
    pub(super) fn begin_writes<C: Command>(&mut self, first: RequestId, commands: &[C]) {
        let writes = commands.iter().map(|it| OpenWrite::Arrived(it.number()));
        self.replica_mut().writes.extend((first.0..).map(RequestId).zip(writes));
    }

    pub(super) fn begin_change(&mut self, id: RequestId) {
        self.replica_mut().writes.insert(id, OpenWrite::Change);
    }

    /// Associates a leader's new entry with the write that submitted its command.
    pub(super) fn note_appended(&mut self, log: LogId) {
        let Payload::Command(command) = *self.mapping.logs.payload(log) else { return };
        let mut writes = self.replica_mut().writes.values_mut();
        if let Some(write) = writes.find(|it| **it == OpenWrite::Arrived(command)) {
            *write = OpenWrite::Appended(log);
        }
    }

    /// Checks that a request is answered with the result of the entry at `index`.
    pub(super) fn answer_write(&mut self, id: RequestId, index: LogIndex) -> Result<()> {
        self.commit_what_is_held()?;
        let entry = self.prefix_at(self.own("commit_of"), index);
        let entry = entry.with_context(|| {
            format!("it answers a request from entry {}, which is not committed", index.0)
        })?;
        let is_own = match self.replica_mut().writes.remove(&id) {
            Some(OpenWrite::Appended(log)) => log == entry,
            Some(OpenWrite::Change) => self.mapping.logs.is_config(entry),
            Some(OpenWrite::Arrived(_)) | None => false,
        };
        ensure!(is_own, "it answers a request from entry {}, which belongs to another", index.0);
        Ok(())
    }

    /// Checks an answer that does not come from the state machine.
    pub(super) fn end_write(&mut self, id: RequestId, answer: Answer) -> Result<()> {
        let write = self.replica_mut().writes.remove(&id);
        ensure!(
            answer == Answer::Unknown || !matches!(write, Some(OpenWrite::Appended(_))),
            "it refuses a write whose entry may still be committed"
        );
        Ok(())
    }
}
