//! The adapter between an in-memory [`StateMachine`] and the host. The machine's snapshot is stored
//! as part of the image of the library's own state (the `Bookkeeping`).

use super::application::{Application, EmbeddedState, InMemory, advance};
use super::bookkeeping::{Bookkeeping, Kind, Limits, Ran, failed};
use super::bridge::Bridge;
use super::encoding::Request;
use super::keeper::{Errand, Keeper, Place};
use super::machine::{StateMachine, attempted, guarded};
use super::workers::Workers;
use crate::host::States;
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Membership;
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::engine::{Change, Engine};
use ringleader_storage::store::{Store, View, ViewSnapshot};
use ringleader_wire::Command;
use std::cell::Cell;
use std::rc::Rc;

/// The result of an errand.
enum Done {
    Ran(Ran),
    /// The rows of an image, unless the machine's `snapshot` has panicked.
    Saved(Result<Vec<Change>, StateError>),
    Restored,
}

/// A [`StateMachine`] as the state of a replica.
pub struct Embedded<M> {
    keeper: Keeper<InMemory<M>, Done>,
    bookkeeping: Bookkeeping,
    /// Whether a replica has changed the machine, after which no other replica may open it. A
    /// second replica is possible because a new member with an id below 64 starts with a replica in
    /// the slot of that id, and the member table may then replace that replica.
    is_used: Rc<Cell<bool>>,
    /// Whether a requested checkpoint is waiting for the machine to come back, or for the end of a
    /// batch.
    owes_checkpoint: bool,
}

impl<M: StateMachine> Embedded<M> {
    /// Returns the `States` for a host that runs only this machine. The machine is restored from
    /// the store if the store has a snapshot.
    pub fn states(
        machine: M,
        store: Store,
        (limits, bridge): (Limits, Rc<Bridge>),
        workers: Workers,
    ) -> States<Self> {
        let (machine, is_used) = (Place::new(Box::new(InMemory(machine))), Rc::default());
        let open = move |_, view| {
            let bookkeeping = Bookkeeping::new(Kind::InMemory, view, limits, Rc::clone(&bridge));
            Self::open(
                Keeper::new(machine.clone(), workers.clone()),
                bookkeeping,
                Rc::clone(&is_used),
            )
        };
        States::Stored { store, home_groups: 1, open: Box::new(open) }
    }

    fn open(
        keeper: Keeper<InMemory<M>, Done>,
        bookkeeping: Bookkeeping,
        is_used: Rc<Cell<bool>>,
    ) -> Result<Self, StateError> {
        if is_used.get() {
            return Err(StateError::new("a second group"));
        }
        let mut state = Self { keeper, bookkeeping, is_used, owes_checkpoint: false };
        if state.view().applied() > 0 {
            let restore = state.load()?;
            state.keeper.place.with(restore)?;
        }
        Ok(state)
    }

    fn view(&mut self) -> &mut View {
        &mut self.bookkeeping.view
    }

    /// Takes the machine back if its errand has ended. If `waits` is set, blocks until it ends.
    fn take_back(&mut self, waits: bool) -> Result<(), StateError> {
        self.keeper.take_back(waits)?.map_or(Ok(()), |done| self.absorb(done))
    }

    fn absorb(&mut self, done: Done) -> Result<(), StateError> {
        match done {
            Done::Ran(ran) => self.bookkeeping.absorb(ran),
            Done::Saved(Ok(rows)) => {
                self.bookkeeping.save(rows)?;
                self.view().begin_checkpoint().map_err(failed)?;
            }
            // The member continues with its log and its previous image.
            Done::Saved(Err(error)) => self.bookkeeping.bridge.note_snapshot_failure(&error),
            Done::Restored => {}
        }
        Ok(())
    }

    /// Returns whether an image can be made. That needs the machine, and the end of a batch.
    fn can_save(&self) -> bool {
        self.keeper.is_home() && !self.bookkeeping.is_within_batch()
    }

    /// Returns the work that makes an image. No entry may be applied until its result is absorbed.
    fn save(&self) -> impl FnOnce(&mut InMemory<M>) -> Result<Done, StateError> + use<M> {
        let head = self.bookkeeping.head();
        |machine| {
            Ok(Done::Saved(guarded("snapshot", || machine.0.snapshot()).map(|it| head.rows(it))))
        }
    }

    fn begin_owed_checkpoint(&mut self) -> Result<(), StateError> {
        if self.owes_checkpoint && self.can_save() {
            self.owes_checkpoint = false;
            if self.bookkeeping.has_changed() {
                self.keeper.send(Errand::Survey, self.save());
            } else {
                self.view().begin_checkpoint().map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Loads the image in the view, and returns the work that restores the machine from it.
    fn load(
        &mut self,
    ) -> Result<impl FnOnce(&mut InMemory<M>) -> Result<Done, StateError> + use<M>, StateError>
    {
        self.is_used.set(true);
        let (image, start) = self.bookkeeping.load()?;
        Ok(move |machine: &mut InMemory<M>| {
            attempted("restore", || machine.0.restore(&image[start..])).map(|()| Done::Restored)
        })
    }
}

impl<M: StateMachine> EmbeddedState for Embedded<M> {
    type Machine = InMemory<M>;

    fn place(&self) -> &Place<InMemory<M>> {
        &self.keeper.place
    }

    fn bookkeeping(&self) -> &Bookkeeping {
        &self.bookkeeping
    }
}

impl<M: StateMachine> machine::StateMachine for Embedded<M> {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, request: &Command) -> Self::Answer {
        let response = self.bookkeeping.apply(index, request)?;
        self.begin_owed_checkpoint().map(|()| response)
    }
}

impl<M: StateMachine> ReplicatedState for Embedded<M> {
    type Snapshot = SentState<ViewSnapshot>;

    fn advance(
        &mut self,
        index: LogIndex,
        request: &Command,
        more: &mut dyn FnMut() -> bool,
    ) -> Result<bool, StateError> {
        self.is_used.set(true);
        self.take_back(false)?;
        advance((&mut self.bookkeeping, &mut self.keeper), (index, request), more, Done::Ran)
    }

    fn answer_by_index(query: &Command, index: LogIndex) -> Option<Command> {
        Request::answer_by_index(query, index)
    }

    fn can_lead(&self) -> bool {
        !self.keeper.is_storing()
    }

    fn set_members(&mut self, members: Membership) {
        self.bookkeeping.members.voters = members.voters;
    }

    fn read(&self, request: &Command) -> Result<Command, StateError> {
        self.bookkeeping.read(request, |query| self.keeper.place.with(|it| it.query(query)))
    }

    fn applied(&self) -> LogIndex {
        self.bookkeeping.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.owes_checkpoint = true;
        self.begin_owed_checkpoint()
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.take_back(false)?;
        self.begin_owed_checkpoint()?;
        self.view().checkpointed().map(LogIndex).map_err(failed)
    }

    /// Saves an image and makes it durable. A member that stops in the middle of a batch keeps its
    /// previous image instead, and replays the log at its next start.
    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.take_back(true)?;
        if self.can_save() && self.bookkeeping.has_changed() {
            let saved = self.keeper.place.with(self.save())?;
            self.absorb(saved)?;
        }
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
        self.take_back(false)?;
        if !self.keeper.is_home() {
            return Err(StateError::pending());
        }
        self.view().install(upto.0).map_err(failed)?;
        // Whatever needs the machine waits until it has come back.
        let restore = self.load()?;
        self.keeper.send(Errand::Storage, restore);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
