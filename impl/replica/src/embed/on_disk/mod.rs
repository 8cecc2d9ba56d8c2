//! The adapter between a [`DiskStateMachine`] and the host.
//!
//! A checkpoint first syncs the machine on another thread, and then saves the library's own state
//! (the `Bookkeeping`). So the machine is never behind the `Bookkeeping`, but it may be ahead. That happens
//! after a crash, and after installing a snapshot, because the sender reads the machine's records
//! later than it saved its `Bookkeeping`.
//!
//! The commands in between are replayed on the `Bookkeeping` alone. The session table then records that
//! they were applied, but their answers are lost.
//!
//! | Module | Contents |
//! |---|---|
//! | `sender` | the parts of a snapshot |
//! | `spool` | the file in which a receiver collects those parts |

mod sender;
mod spool;

pub(super) use spool::restore_all;

use super::application::{Application, EmbeddedState, advance};
use super::bookkeeping::{Bookkeeping, Kind, Limits, Ran, damaged, failed};
use super::bridge::Bridge;
use super::encoding::{Reader, Request};
use super::keeper::{Errand, Keeper, Place};
use super::machine::{DiskStateMachine, attempted};
use super::workers::Workers;
use crate::host::States;
use crate::state::{ReplicatedState, Staging, StateError};
use ringleader_core::group::{Group, Membership};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::disk::Disk;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, View};
use ringleader_wire::Command;
use sender::{BOOKKEEPING_PART, RECORDS_PART, Sender};
use spool::Spool;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The key of the store record that holds the last command index of the latest snapshot that this
/// member restored.
const RESTORED: &[u8] = b"er";

/// The result of an errand.
enum Done {
    Ran(Ran),
    /// The machine has synced the commands up to this index.
    Synced(u64),
    /// The machine has restored the snapshot that ends at this entry, and has this applied index.
    Restored(LogIndex, u64),
}

/// A [`DiskStateMachine`] as the state of a replica.
pub struct OnDisk {
    bookkeeping: Bookkeeping,
    keeper: Keeper<dyn DiskStateMachine, Done>,
    /// Whether a requested checkpoint is waiting for the machine to come back, or for the end of a
    /// batch.
    owes_checkpoint: bool,
    /// The machine's applied index when `bookkeeping` was last saved.
    synced: u64,
    /// The last entry of a snapshot that the machine has restored but `bookkeeping` has not yet
    /// installed.
    restored: Option<LogIndex>,
    /// The id of the transfer whose parts are being staged.
    receiving: Option<u64>,
    /// The id of the last transfer that this member sent. The ids start at a random number.
    last_transfer: Cell<u64>,
    spool: Spool,
}

impl OnDisk {
    /// Returns the `States` for a host that runs only this machine. Snapshots from other members
    /// are spooled to `disk`. `seed` must be a random number that differs for each process.
    #[must_use]
    pub fn states(
        machine: Box<dyn DiskStateMachine>,
        (store, disk): (Store, Arc<dyn Disk>),
        (limits, seed, bridge): (Limits, u64, Rc<Bridge>),
        workers: Workers,
    ) -> States<Self> {
        let machine = Place::new(machine);
        let open = move |_, view: View| {
            let mut state = Self {
                spool: Spool::new(Arc::clone(&disk), workers.clone()),
                bookkeeping: Bookkeeping::new(Kind::OnDisk, view, limits, Rc::clone(&bridge)),
                keeper: Keeper::new(machine.clone(), workers.clone()),
                owes_checkpoint: false,
                synced: 0,
                restored: None,
                receiving: None,
                last_transfer: Cell::new(seed),
            };
            state.bookkeeping.held = machine.with(|it| attempted("applied", || it.applied()))?;
            bridge.feed.skip_to(state.bookkeeping.held);
            if state.bookkeeping.view.applied() > 0 {
                state.load()?;
            }
            state.spool.discard(state.bookkeeping.applied);
            Ok(state)
        };
        States::Stored { store, home_groups: 1, open: Box::new(open) }
    }

    /// Checks that the machine is empty on a member that has started without a replica. `held` is
    /// the machine's applied index. The check is separate because only the host can tell whether a
    /// replica exists: the store has no trace of a replica before its first checkpoint.
    ///
    /// # Errors
    /// When the machine holds commands.
    pub fn check_start_without_replica(held: u64) -> Result<(), StateError> {
        if held > 0 { Err(foreign(held)) } else { Ok(()) }
    }

    fn begin_owed_checkpoint(&mut self) {
        if self.owes_checkpoint && self.keeper.is_home() && !self.bookkeeping.is_within_batch() {
            self.owes_checkpoint = false;
            if self.bookkeeping.has_changed() {
                self.spool.discard(self.bookkeeping.applied);
                self.keeper.send(Errand::Storage, |machine| sync(machine).map(Done::Synced));
            }
        }
    }

    fn load(&mut self) -> Result<(), StateError> {
        let (image, start) = self.bookkeeping.load_now()?;
        self.synced = Reader(&image[start..]).u64().ok_or_else(damaged)?;
        Ok(())
    }

    /// Takes the machine back if its background job has ended. If `waits` is set, blocks until the
    /// job ends.
    fn take_back(&mut self, waits: bool) -> Result<(), StateError> {
        match self.keeper.take_back(waits)? {
            Some(Done::Ran(ran)) => self.bookkeeping.absorb(ran),
            Some(Done::Synced(applied)) => {
                self.save(applied)?;
                self.bookkeeping.view.begin_checkpoint().map_err(failed)?;
            }
            Some(Done::Restored(upto, applied)) => {
                (self.bookkeeping.held, self.restored) = (applied, Some(upto));
                self.bookkeeping.view.store().set_record(RESTORED, Some(&applied.to_le_bytes()));
            }
            None => {}
        }
        Ok(())
    }

    /// Saves the `Bookkeeping`. The machine must already have synced the commands up to `synced`.
    fn save(&mut self, synced: u64) -> Result<(), StateError> {
        self.synced = synced;
        self.bookkeeping.save(self.bookkeeping.head().rows(synced.to_le_bytes().to_vec()))
    }
}

pub(super) fn sync(machine: &mut dyn DiskStateMachine) -> Result<u64, StateError> {
    attempted("sync", || machine.sync())?;
    attempted("applied", || machine.applied())
}

fn foreign(held: u64) -> StateError {
    StateError::new(format!(
        "the state machine holds commands up to {held}, and this member's log does not; a new member must \
         start with an empty state, and a removed one cannot start again"
    ))
}

impl EmbeddedState for OnDisk {
    const IS_ON_DISK: bool = true;

    type Machine = dyn DiskStateMachine;

    fn place(&self) -> &Place<dyn DiskStateMachine> {
        &self.keeper.place
    }

    fn bookkeeping(&self) -> &Bookkeeping {
        &self.bookkeeping
    }

    fn check_start(&self, raft: &Group<Command>) -> Result<(), StateError> {
        let (held, synced) = (self.bookkeeping.held, self.synced);
        let restored = self.bookkeeping.view.store().record(RESTORED);
        let restored = restored.and_then(|it| Reader(&it).u64()).unwrap_or_default();
        if raft.is_installing() {
            // The interrupted restore will be repeated, so the machine's current contents do not
            // matter.
            Ok(())
        } else if held < synced {
            Err(StateError::new(format!(
                "the state machine holds commands up to {held}, but it had synced those up to {synced}; its data is \
                 lost or old, so replace this member by one with a new id"
            )))
        } else if held > self.bookkeeping.index_of(raft, raft.log().last()).max(restored) {
            Err(foreign(held))
        } else {
            Ok(())
        }
    }
}

impl machine::StateMachine for OnDisk {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, request: &Command) -> Self::Answer {
        let response = self.bookkeeping.apply(index, request)?;
        self.begin_owed_checkpoint();
        Ok(response)
    }
}

impl ReplicatedState for OnDisk {
    type Snapshot = Sender;

    fn advance(
        &mut self,
        index: LogIndex,
        request: &Command,
        more: &mut dyn FnMut() -> bool,
    ) -> Result<bool, StateError> {
        self.take_back(false)?;
        advance((&mut self.bookkeeping, &mut self.keeper), (index, request), more, Done::Ran)
    }

    fn answer_by_index(query: &Command, index: LogIndex) -> Option<Command> {
        Request::answer_by_index(query, index)
    }

    fn set_members(&mut self, members: Membership) {
        self.bookkeeping.members.voters = members.voters;
    }

    fn read(&self, request: &Command) -> Result<Command, StateError> {
        self.bookkeeping
            .read(request, |query| self.keeper.place.with(|it| Application::query(it, query)))
    }

    fn applied(&self) -> LogIndex {
        self.bookkeeping.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        // No command is applied during a sync, so a sync that is already running covers this
        // checkpoint too.
        self.owes_checkpoint = !self.keeper.is_storing();
        self.begin_owed_checkpoint();
        Ok(())
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.take_back(false)?;
        self.begin_owed_checkpoint();
        self.keeper.admit_visits();
        self.spool.advance()?;
        self.bookkeeping.view.checkpointed().map(LogIndex).map_err(failed)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.take_back(true)?;
        if self.bookkeeping.has_changed()
            && self.keeper.is_home()
            && !self.bookkeeping.is_within_batch()
        {
            let synced = self.keeper.place.with(sync)?;
            self.save(synced)?;
        }
        self.bookkeeping.view.checkpoint().map(drop).map_err(failed)
    }

    fn snapshot(&self) -> Result<Sender, StateError> {
        self.last_transfer.update(|it| it.wrapping_add(1));
        let source = (
            self.bookkeeping.snapshot()?,
            self.keeper.place.clone(),
            Rc::clone(&self.bookkeeping.bridge),
        );
        Ok(Sender::new(
            self.last_transfer.get(),
            source,
            self.bookkeeping.limits.chunk_bytes,
            self.keeper.workers.clone(),
        ))
    }

    fn can_lead(&self) -> bool {
        !self.keeper.is_storing()
    }

    fn has_room_for_part(&self) -> bool {
        self.spool.has_room()
    }

    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError> {
        let mut content = Reader(content.as_bytes());
        let (transfer, kind) = (content.u64(), content.u8());
        if part == 0 {
            self.receiving = transfer;
            self.spool.begin();
        }
        // Two transfers of one checkpoint may have different records, so their parts must not be mixed.
        let staged = match kind.filter(|_| transfer == self.receiving) {
            Some(BOOKKEEPING_PART) => self.bookkeeping.stage(part, content.0)?,
            Some(RECORDS_PART) if part > 0 => {
                self.spool.write(content.0.to_vec());
                Staging::Done
            }
            _ => Staging::Refused,
        };
        self.spool.advance().map(|()| staged)
    }

    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.spool.finish(upto)?;
        self.bookkeeping.view.finish_staging(upto.0).map_err(failed)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.take_back(false)?;
        self.owes_checkpoint = false;
        if self.restored != Some(upto) {
            if self.keeper.is_home() {
                let snapshot = self.spool.finished(upto);
                self.keeper.send(Errand::Storage, move |machine| {
                    snapshot.restore(machine)?;
                    Ok(Done::Restored(upto, sync(machine)?))
                });
            }
            return Err(StateError::pending());
        }
        self.bookkeeping.view.install(upto.0).map_err(failed)?;
        self.restored = None;
        self.spool.discard(upto);
        self.load()
    }
}
