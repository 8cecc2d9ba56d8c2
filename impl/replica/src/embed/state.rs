//! The adapter between an in-memory [`StateMachine`] and the host. The machine's snapshot is stored
//! as part of the image of the library's own state (the `Bookkeeping`).

use super::application::{Application, EmbeddedState, InMemory, advance};
use super::bookkeeping::{Bookkeeping, Head, Image, Kind, Limits, Ran, failed};
use super::bridge::Bridge;
use super::encoding::Request;
use super::keeper::{Errand, Keeper, Place};
use super::machine::{Frozen, StateMachine, attempted, guarded};
use super::workers::{Running, Workers};
use crate::host::{Opener, States};
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Membership;
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, View, ViewSnapshot};
use ringleader_wire::Command;
use std::cell::Cell;
use std::rc::Rc;

/// The result of an errand.
enum Done {
    Ran(Ran),
    /// The two parts of an image.
    Frozen(Head, Result<Frozen, StateError>),
    Restored,
}

/// An image, unless the machine has failed to produce its snapshot.
type Encoded = Result<Image, StateError>;

fn encode(head: Head, frozen: Result<Frozen, StateError>) -> Encoded {
    Ok(head.rows(guarded("snapshot", frozen?)?))
}

/// Returns the work that restores a machine from a loaded image.
fn restore<M: StateMachine>(
    (image, start): (Vec<u8>, usize),
) -> impl FnOnce(&mut InMemory<M>) -> Result<Done, StateError> {
    move |machine| {
        attempted("restore", || machine.0.restore(&image[start..])).map(|()| Done::Restored)
    }
}

/// A [`StateMachine`] as the state of a replica.
pub struct Embedded<M> {
    keeper: Keeper<InMemory<M>, Done>,
    bookkeeping: Bookkeeping,
    /// Whether a replica has changed the machine, after which no other replica may open it. A
    /// second replica is possible because a new member with an id below 64 starts with a replica in
    /// the slot of that id, and the member table may then replace that replica.
    is_used: Rc<Cell<bool>>,
    /// Whether a requested checkpoint is waiting for the machine to come back, for the end of a
    /// batch, or for the previous image.
    owes_checkpoint: bool,
    /// The job that completes an image, while further entries are applied.
    encoding: Option<Running<Encoded>>,
    /// Whether the store has installed a snapshot that has not been read to its end.
    is_loading: bool,
}

impl<M: StateMachine> Embedded<M> {
    /// Returns the `States` for a host that runs only this machine. The machine is restored from
    /// the store if the store has a snapshot.
    pub fn states(
        machine: M,
        store: Store,
        settings: (Limits, Rc<Bridge>),
        workers: Workers,
    ) -> States<Self> {
        States::Stored { store, home_groups: 1, open: Self::opener(machine, settings, workers) }
    }

    /// Returns the function that opens one group's replica with this machine.
    pub fn opener(
        machine: M,
        (limits, bridge): (Limits, Rc<Bridge>),
        workers: Workers,
    ) -> Opener<Self> {
        let (machine, is_used) = (Place::new(Box::new(InMemory(machine))), Rc::default());
        Box::new(move |_, view| {
            let bookkeeping = Bookkeeping::new(Kind::InMemory, view, limits, Rc::clone(&bridge));
            Self::open(
                Keeper::new(machine.clone(), workers.clone()),
                bookkeeping,
                Rc::clone(&is_used),
            )
        })
    }

    fn open(
        keeper: Keeper<InMemory<M>, Done>,
        bookkeeping: Bookkeeping,
        is_used: Rc<Cell<bool>>,
    ) -> Result<Self, StateError> {
        if is_used.get() {
            return Err(StateError::new("a second group"));
        }
        let (owes_checkpoint, encoding, is_loading) = Default::default();
        let mut state =
            Self { keeper, bookkeeping, is_used, owes_checkpoint, encoding, is_loading };
        if state.view().applied() > 0 {
            state.is_used.set(true);
            let restore = restore(state.bookkeeping.load_now()?);
            // The store blocks only while the host starts, when it sends no heartbeats.
            if state.view().store().is_blocking() {
                state.keeper.place.with(restore)?;
            } else {
                state.keeper.send(Errand::Storage, restore);
            }
        }
        Ok(state)
    }

    fn view(&mut self) -> &mut View {
        &mut self.bookkeeping.view
    }

    /// Takes the machine back if its errand has ended. If `waits` is set, blocks until it ends.
    fn take_back(&mut self, waits: bool) -> Result<(), StateError> {
        match self.keeper.take_back(waits)? {
            Some(Done::Ran(ran)) => self.bookkeeping.absorb(ran),
            Some(Done::Frozen(head, frozen)) => {
                self.encoding = Some(self.keeper.workers.spawn(|| Ok(encode(head, frozen))));
            }
            Some(Done::Restored) | None => {}
        }
        Ok(())
    }

    fn save(&mut self, image: Encoded) -> Result<(), StateError> {
        match image {
            Ok(image) => self.bookkeeping.save(image)?,
            // The member continues with its log and its previous image.
            Err(error) => self.bookkeeping.bridge.note_snapshot_failure(&error),
        }
        self.view().begin_checkpoint().map_err(failed)
    }

    /// Returns whether an image can be made. That needs the machine, and the end of a batch.
    fn can_save(&self) -> bool {
        self.keeper.is_home() && !self.bookkeeping.is_within_batch() && self.encoding.is_none()
    }

    fn begin_owed_checkpoint(&mut self) -> Result<(), StateError> {
        if self.owes_checkpoint && self.can_save() {
            self.owes_checkpoint = false;
            if self.bookkeeping.has_changed() {
                let head = self.bookkeeping.head();
                self.keeper.send(Errand::Survey, |it| Ok(Done::Frozen(head, it.freeze())));
            } else {
                self.view().begin_checkpoint().map_err(failed)?;
            }
        }
        Ok(())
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
    /// Equal states may be encoded differently, by a `HashMap` or by two releases.
    const HAS_CANONICAL_SNAPSHOTS: bool = false;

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
        if let Some(image) = self.encoding.as_ref().map_or(Ok(None), Running::poll)? {
            self.encoding = None;
            self.save(image)?;
        }
        self.begin_owed_checkpoint()?;
        self.view().checkpointed().map(LogIndex).map_err(failed)
    }

    /// Saves an image and makes it durable. A member that stops in the middle of a batch keeps its
    /// previous image instead, and replays the log at its next start.
    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.take_back(true)?;
        self.encoding = None;
        if self.can_save() && self.bookkeeping.has_changed() && !self.keeper.is_given_up() {
            self.save(encode(self.bookkeeping.head(), self.keeper.place.with(|it| it.freeze())))?;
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
        self.encoding = None;
        if !self.keeper.is_home() {
            return Err(StateError::pending());
        }
        if !self.is_loading {
            self.view().install(upto.0).map_err(failed)?;
            self.is_loading = true;
            self.is_used.set(true);
        }
        let image = self.bookkeeping.load()?;
        self.is_loading = false;
        // Whatever needs the machine waits until it has come back.
        self.keeper.send(Errand::Storage, restore(image));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
