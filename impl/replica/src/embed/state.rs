//! The adapter between an in-memory [`StateMachine`] and the host. The machine's snapshot is stored
//! as part of the image of the library's own state (the `Bookkeeping`).

use super::application::{Application, EmbeddedState, InMemory, Place};
use super::bookkeeping::{Bookkeeping, Kind, Limits, failed};
use super::bridge::Bridge;
use super::machine::{StateMachine, attempted, guarded};
use crate::host::States;
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Membership;
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, View, ViewSnapshot};
use ringleader_wire::Command;
use std::cell::Cell;
use std::rc::Rc;

/// A [`StateMachine`] as the state of a replica.
pub struct Embedded<M> {
    machine: Place<InMemory<M>>,
    bookkeeping: Bookkeeping,
    /// Whether a replica has changed the machine, after which no other replica may open it. A
    /// second replica is possible because a new member with an id below 64 starts with a replica in
    /// the slot of that id, and the member table may then replace that replica.
    is_used: Rc<Cell<bool>>,
    /// Whether a requested checkpoint is waiting for the machine to come back, or for the end of a
    /// batch.
    owes_checkpoint: bool,
}

impl<M: StateMachine + 'static> Embedded<M> {
    /// Returns the `States` for a host that runs only this machine. The machine is restored from
    /// the store if the store has a snapshot.
    pub fn states(machine: M, store: Store, limits: Limits, bridge: Rc<Bridge>) -> States<Self> {
        let (machine, is_used) = (Place::new(Box::new(InMemory(machine))), Rc::default());
        let open = move |_, view| {
            let bookkeeping = Bookkeeping::new(Kind::InMemory, view, limits, Rc::clone(&bridge));
            Self::open(machine.clone(), bookkeeping, Rc::clone(&is_used))
        };
        States::Stored { store, home_groups: 1, open: Box::new(open) }
    }

    fn open(
        machine: Place<InMemory<M>>,
        bookkeeping: Bookkeeping,
        is_used: Rc<Cell<bool>>,
    ) -> Result<Self, StateError> {
        if is_used.get() {
            return Err(StateError::new("a second group"));
        }
        let mut state = Self { machine, bookkeeping, is_used, owes_checkpoint: false };
        if state.view().applied() > 0 {
            state.load()?;
        }
        Ok(state)
    }

    fn view(&mut self) -> &mut View {
        &mut self.bookkeeping.view
    }

    /// Writes an image of the state to the view. Returns false if that is not possible yet, because
    /// the machine is on another thread or a batch is partly applied. A panic in the machine's
    /// `snapshot` changes nothing, so the member then continues with its log and its previous
    /// image.
    fn save(&mut self) -> Result<bool, StateError> {
        if self.machine.is_empty() || self.bookkeeping.is_within_batch() {
            return Ok(false);
        }
        if self.bookkeeping.has_changed() {
            match self.machine.with(|it| guarded("snapshot", || it.0.snapshot())) {
                Ok(snapshot) => self.bookkeeping.save(snapshot)?,
                Err(error) => self.bookkeeping.bridge.note_snapshot_failure(&error),
            }
        }
        Ok(true)
    }

    fn begin_owed_checkpoint(&mut self) -> Result<(), StateError> {
        if self.owes_checkpoint && self.save()? {
            self.owes_checkpoint = false;
            self.view().begin_checkpoint().map_err(failed)?;
        }
        Ok(())
    }

    fn load(&mut self) -> Result<(), StateError> {
        self.is_used.set(true);
        self.machine.with(|machine| {
            self.bookkeeping.load(|snapshot| attempted("restore", || machine.0.restore(snapshot)))
        })
    }
}

impl<M: StateMachine + 'static> EmbeddedState for Embedded<M> {
    type Machine = InMemory<M>;

    fn place(&self) -> &Place<InMemory<M>> {
        &self.machine
    }

    fn bookkeeping(&self) -> &Bookkeeping {
        &self.bookkeeping
    }
}

impl<M: StateMachine + 'static> machine::StateMachine for Embedded<M> {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, request: &Command) -> Self::Answer {
        let response =
            self.machine.with(|machine| self.bookkeeping.apply(index, request, machine))?;
        self.begin_owed_checkpoint().map(|()| response)
    }
}

impl<M: StateMachine + 'static> ReplicatedState for Embedded<M> {
    type Snapshot = SentState<ViewSnapshot>;

    fn advance(
        &mut self,
        index: LogIndex,
        request: &Command,
        more: &mut dyn FnMut() -> bool,
    ) -> Result<bool, StateError> {
        self.is_used.set(true);
        self.machine.with(|machine| self.bookkeeping.advance(index, request, machine, more))
    }

    fn set_members(&mut self, members: Membership) {
        self.bookkeeping.members.voters = members.voters;
    }

    fn read(&self, request: &Command) -> Result<Command, StateError> {
        self.bookkeeping.read(request, |query| self.machine.with(|it| it.query(query)))
    }

    fn applied(&self) -> LogIndex {
        self.bookkeeping.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.owes_checkpoint = true;
        self.begin_owed_checkpoint()
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.begin_owed_checkpoint()?;
        self.view().checkpointed().map(LogIndex).map_err(failed)
    }

    /// Saves an image and makes it durable. A member that stops in the middle of a batch keeps its
    /// previous image instead, and replays the log at its next start.
    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.save()?;
        self.view().checkpoint().map(drop).map_err(failed)
    }

    fn snapshot(&self) -> Result<Self::Snapshot, StateError> {
        self.bookkeeping.snapshot()
    }

    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError> {
        self.bookkeeping.stage(part, content.as_bytes())
    }

    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.view().finish_staging(upto.0).map_err(failed)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.owes_checkpoint = false;
        if self.machine.is_empty() {
            return Err(StateError::pending());
        }
        self.view().install(upto.0).map_err(failed)?;
        self.load()
    }
}

#[cfg(test)]
mod tests;
