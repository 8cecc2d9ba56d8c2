//! The adapter between a [`DiskStateMachine`] and the host.
//!
//! A checkpoint first syncs the machine on another thread, and then saves the ledger. So the machine is never behind the
//! ledger, but it may be ahead: after a crash, and after a snapshot, whose records are read later than its ledger was
//! saved. The commands in between are replayed on the ledger alone. That tells the sessions that they were applied, but
//! not what they answered.
//!
//! | Module | Contents |
//! |---|---|
//! | `workers` | jobs on the driver's other threads |
//! | `sender` | the parts of a snapshot |
//! | `spool` | the file in which a receiver collects those parts |

mod sender;
mod spool;
mod workers;

pub use workers::{Job, Workers};

use super::encoding::{Reader, Response};
use super::ledger::{EmbeddedState, Kind, Ledger, Limits, damaged, failed};
use super::machine::{DiskStateMachine, attempted};
use super::members::Members;
use crate::host::States;
use crate::state::{ReplicatedState, Staging, StateError};
use ringleader_core::group::{Group, Membership};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::disk::Disk;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, View};
use ringleader_wire::Command;
use sender::{LEDGER_PART, RECORDS_PART, Sender};
use spool::Spool;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use workers::Running;

/// The store's record of the last command in the last snapshot that this member has restored.
const RESTORED: &[u8] = b"er";

type Machine = Box<dyn DiskStateMachine>;

/// The place of the machine. It is empty while a job has the machine.
type Place = Rc<RefCell<Option<Machine>>>;

/// What a job does with the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Errand {
    Sync,
    /// It restores the snapshot that ends at this entry.
    Restore(LogIndex),
}

/// A [`DiskStateMachine`] as the state of a replica.
pub struct OnDisk {
    ledger: Ledger,
    machine: Place,
    /// The job that has the machine. It returns the machine with its applied index.
    away: Option<(Errand, Running<(Machine, u64)>)>,
    /// The machine's applied index at the start or after the last restore. Commands up to here are not given to it.
    held: u64,
    /// The machine's applied index when the ledger was saved.
    synced: u64,
    /// The snapshot that the machine has restored, until the ledger has installed it too.
    restored: Option<LogIndex>,
    /// The transfer whose parts are being staged.
    receiving: Option<u64>,
    /// The id of the last transfer from this member. It begins at a random number.
    last_transfer: Cell<u64>,
    spool: Spool,
    workers: Workers,
}

impl OnDisk {
    /// The states of a host with this one machine. `disk` takes the snapshots that other members send, and `seed` is
    /// random for each process.
    ///
    /// # Errors
    /// When a member that has no replica yet is given a machine that holds commands.
    pub fn states(
        machine: Box<dyn DiskStateMachine>,
        (store, disk): (Store, Arc<dyn Disk>),
        (limits, seed): (Limits, u64),
        workers: Workers,
    ) -> Result<States<Self>, StateError> {
        let held = attempted("applied", || machine.applied())?;
        if held > 0 && store.views().is_empty() {
            return Err(foreign(held));
        }
        let machine = Rc::new(RefCell::new(Some(machine)));
        let open = move |_, view: View| {
            let held = with(&machine, |it| attempted("applied", || it.applied()))?;
            let mut state = Self {
                spool: Spool::new(Arc::clone(&disk), workers.clone()),
                ledger: Ledger::new(Kind::OnDisk, view, limits),
                machine: Rc::clone(&machine),
                away: None,
                held,
                synced: 0,
                restored: None,
                receiving: None,
                last_transfer: Cell::new(seed),
                workers: workers.clone(),
            };
            if state.ledger.view.applied() > 0 {
                state.load()?;
            }
            state.spool.discard(state.ledger.applied);
            Ok(state)
        };
        Ok(States::Stored { store, home_groups: 1, open: Box::new(open) })
    }

    fn load(&mut self) -> Result<(), StateError> {
        self.synced = self.ledger.load(|rest| Reader(rest).u64().ok_or_else(damaged))?;
        Ok(())
    }

    /// Gives the machine to a job, which does `work` and syncs.
    fn send_away(
        &mut self,
        errand: Errand,
        work: impl FnOnce(&mut Machine) -> Result<(), StateError> + Send + 'static,
    ) {
        let mut machine = self.machine.take().expect("one job has the machine at a time");
        let job = move || {
            work(&mut machine)?;
            let applied = sync(&mut machine)?;
            Ok((machine, applied))
        };
        self.away = Some((errand, self.workers.spawn(job)));
    }

    /// Takes the machine back if its job has ended, or with `waits` once it has.
    fn take_back(&mut self, waits: bool) -> Result<(), StateError> {
        let Some((errand, running)) = &self.away else { return Ok(()) };
        let ended = if waits { running.wait().map(Some) } else { running.poll() };
        let (errand, Some((machine, applied))) = (*errand, ended?) else { return Ok(()) };
        self.machine.replace(Some(machine));
        self.away = None;
        match errand {
            Errand::Sync => {
                self.save(applied)?;
                self.ledger.view.begin_checkpoint().map_err(failed)
            }
            Errand::Restore(upto) => {
                (self.held, self.restored) = (applied, Some(upto));
                self.ledger.view.store().set_record(RESTORED, Some(&applied.to_le_bytes()));
                Ok(())
            }
        }
    }

    /// Saves the ledger, after the machine has synced the commands up to `synced`.
    fn save(&mut self, synced: u64) -> Result<(), StateError> {
        self.synced = synced;
        self.ledger.save(synced.to_le_bytes().to_vec())
    }
}

/// Uses the machine, or is pending while a job has it.
fn with<T>(
    place: &Place,
    work: impl FnOnce(&mut Machine) -> Result<T, StateError>,
) -> Result<T, StateError> {
    place.borrow_mut().as_mut().map_or_else(|| Err(StateError::pending()), work)
}

fn sync(machine: &mut Machine) -> Result<u64, StateError> {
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

    fn members(&self) -> &Members {
        &self.ledger.members
    }

    fn held(&self) -> LogIndex {
        self.ledger.applied.max(LogIndex(self.held))
    }

    fn check_start(&self, raft: &Group<Command>) -> Result<(), StateError> {
        let (held, synced) = (self.held, self.synced);
        let restored = self.ledger.view.store().record(RESTORED);
        let restored = restored.and_then(|it| Reader(&it).u64()).unwrap_or_default();
        if raft.is_installing() {
            // The interrupted restore is repeated, whatever it has left.
            Ok(())
        } else if held < synced {
            Err(StateError::new(format!(
                "the state machine holds commands up to {held}, but it had synced those up to {synced}; its data is \
                 lost or old, so replace this member by one with a new id"
            )))
        } else if held > raft.log().last().0.max(restored) {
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
        self.take_back(false)?;
        with(&self.machine, |machine| {
            self.ledger.apply(index, request, |command| {
                if index.0 <= self.held {
                    return Ok(Response::Lost.encode());
                }
                let answer = attempted("apply", || machine.apply(index.0, command))?;
                Ok(Response::of_answer(&answer).encode())
            })
        })
    }
}

impl ReplicatedState for OnDisk {
    type Snapshot = Sender;

    fn set_members(&mut self, members: Membership) {
        self.ledger.members.voters = members.voters;
    }

    fn read(&self, request: &Command) -> Result<Command, StateError> {
        self.ledger
            .read(request, |query| with(&self.machine, |it| attempted("query", || it.query(query))))
    }

    fn applied(&self) -> LogIndex {
        self.ledger.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        // Nothing is applied during a sync, so one that is running covers everything.
        if self.away.is_none() && self.ledger.has_changed() {
            self.spool.discard(self.ledger.applied);
            self.send_away(Errand::Sync, |_| Ok(()));
        }
        Ok(())
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.take_back(false)?;
        self.spool.advance()?;
        self.ledger.view.checkpointed().map(LogIndex).map_err(failed)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.take_back(true)?;
        if self.ledger.has_changed() {
            let synced = with(&self.machine, sync)?;
            self.save(synced)?;
        }
        self.ledger.view.checkpoint().map(drop).map_err(failed)
    }

    fn snapshot(&self) -> Result<Sender, StateError> {
        self.last_transfer.update(|it| it.wrapping_add(1));
        let source = (self.ledger.snapshot()?, Rc::clone(&self.machine));
        Ok(Sender::new(
            self.last_transfer.get(),
            source,
            self.ledger.limits.chunk_bytes,
            self.workers.clone(),
        ))
    }

    fn can_lead(&self) -> bool {
        self.away.is_none()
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
            Some(LEDGER_PART) => self.ledger.stage(part, content.0)?,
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
        self.ledger.view.finish_staging(upto.0).map_err(failed)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.take_back(false)?;
        if self.restored != Some(upto) {
            if self.away.is_none() {
                let snapshot = self.spool.finished(upto);
                self.send_away(Errand::Restore(upto), move |machine| {
                    snapshot.restore(&mut **machine)
                });
            }
            return Err(StateError::pending());
        }
        self.ledger.view.install(upto.0).map_err(failed)?;
        self.restored = None;
        self.spool.discard(upto);
        self.load()
    }
}
