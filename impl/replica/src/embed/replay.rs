//! A copy of the replicated state that is given its entries directly, without Raft, a disk or threads.
//! The model check of an application runs on such copies.

use super::application::InMemory;
use super::bookkeeping::{Bookkeeping, Kind, Limits, Timeline};
use super::bridge::Bridge;
use super::machine::{StateMachine, attempted, guarded};
use crate::state::StateError;
use ringleader_core::ids::LogIndex;
use ringleader_core::quorum::ReplicaSet;
use ringleader_storage::store::Store;
use ringleader_wire::Command;
use std::rc::Rc;
use std::sync::Arc;

/// A machine together with the library's sessions, timers and versions.
pub struct Replay<M> {
    /// The application's machine.
    pub machine: InMemory<M>,
    bookkeeping: Bookkeeping,
}

#[expect(clippy::missing_errors_doc, reason = "each error would stop a member or its snapshots")]
impl<M: StateMachine> Replay<M> {
    /// Creates the initial state of a member that runs this version of the application. Nothing is
    /// written to the store, so copies may share it.
    pub fn new(machine: M, version: u64, voters: ReplicaSet, store: &Store) -> Self {
        let bridge = Rc::new(Bridge::new(version, Arc::default(), u64::MAX, || ()));
        let mut bookkeeping =
            Bookkeeping::new(Kind::InMemory, store.view(0), Limits::default(), bridge);
        bookkeeping.members.voters = voters;
        Self { machine: InMemory(machine), bookkeeping }
    }

    /// Applies the next entry, and returns its response.
    pub fn apply(&mut self, request: &Command) -> Result<Command, StateError> {
        let entry = self.bookkeeping.applied.next();
        while let Some(run) = self.bookkeeping.next_run(entry, request)? {
            self.bookkeeping.absorb(run.on(&mut self.machine, None)?);
        }
        self.bookkeeping.apply(entry, request)
    }

    /// Returns the replicated time, timers and version.
    pub fn timeline(&self) -> &Timeline {
        self.bookkeeping.timeline()
    }

    /// Returns the last entry, and the image that a snapshot would hold.
    pub fn snapshot(&self) -> Result<(LogIndex, Vec<u8>), StateError> {
        let state = guarded("snapshot", || self.machine.0.snapshot())?;
        Ok((self.bookkeeping.applied, self.bookkeeping.head().image(state)))
    }

    /// Replaces the state with a snapshot.
    pub fn restore(&mut self, (entry, image): &(LogIndex, Vec<u8>)) -> Result<(), StateError> {
        self.bookkeeping.applied = *entry;
        let state = self.bookkeeping.restore(image)?;
        attempted("restore", || self.machine.0.restore(state))
    }
}
