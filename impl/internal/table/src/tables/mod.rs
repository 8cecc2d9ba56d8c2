//! The entry points of the state machine: opening it, executing commands, answering reads, checkpoints and snapshots.

mod changes;
mod execute;
mod lookup;
mod metadata;
mod records;
pub mod recovery;

pub use crate::state::costs::Costs;
pub use crate::state::engine::Records;
pub use crate::state::{TableError, Tables};
pub use lookup::Collected;

use crate::state::Loading;
use ringleader_core::group::Membership;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::InitialConfig;
use ringleader_storage::engine::{Engine, StageError};

impl<E: Engine> Tables<E> {
    /// Opens the tables stored in `engine`.
    ///
    /// # Errors
    /// When the engine fails or a record of the catalog or of a task is damaged.
    pub fn open(engine: E) -> Result<Self, TableError<E::Error>> {
        let mut tables = Self::unloaded(engine);
        tables.load_all()?;
        Ok(tables)
    }

    /// The most work that an entry or a read has taken since these tables were opened.
    pub fn costs(&self) -> Costs {
        self.meter.highest()
    }

    /// Limits the work of expressions and pages on the calling thread, in the units of
    /// [`PackedItem::weight`](ringleader_item::PackedItem::weight). Beyond it, a command
    /// [offloads](Engine::offload) its expressions, and a short read is declined. The limit changes
    /// no result. By default there is none.
    pub fn set_inline_work(&mut self, work: usize) {
        self.inline_work = work;
    }

    /// Sets the group's membership as of the entries that will be applied next.
    pub fn set_members(&mut self, members: Membership) {
        self.members = Some(members);
    }

    /// The initial configuration of the group that the last entry created, and the engine that holds its state.
    pub fn take_fork(&mut self) -> Option<(InitialConfig, E)> {
        self.forked.take()
    }

    /// Makes everything applied so far durable, and returns its index.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn checkpoint(&mut self) -> Result<LogIndex, TableError<E::Error>> {
        self.engine.checkpoint().map(LogIndex).map_err(TableError::Engine)
    }

    /// Starts making everything applied so far durable, in the background.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn begin_checkpoint(&mut self) -> Result<(), TableError<E::Error>> {
        self.engine.begin_checkpoint().map_err(TableError::Engine)
    }

    /// Returns a lower bound on the applied index that would survive a crash now.
    ///
    /// # Errors
    /// When the engine has failed.
    pub fn checkpointed(&mut self) -> Result<LogIndex, TableError<E::Error>> {
        self.engine.checkpointed().map(LogIndex).map_err(TableError::Engine)
    }

    /// The state of the last checkpoint, to be sent to another replica.
    ///
    /// # Errors
    /// When the engine has failed.
    pub fn snapshot(&self) -> Result<E::Snapshot, TableError<E::Error>> {
        self.engine.snapshot().map_err(TableError::Engine)
    }

    /// Stages one part of another replica's snapshot. Returns false if the bytes are not a valid
    /// part.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn stage(&mut self, part: u32, bytes: &[u8]) -> Result<bool, TableError<E::Error>> {
        match self.engine.stage(part, bytes) {
            Ok(()) => Ok(true),
            Err(StageError::Part(_)) => Ok(false),
            Err(StageError::Engine(error)) => Err(TableError::Engine(error)),
        }
    }

    /// Makes the staged snapshot durable. The staged parts must be the complete state up to the
    /// entry `upto`.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn finish_staging(&mut self, upto: LogIndex) -> Result<(), TableError<E::Error>> {
        self.engine.finish_staging(upto.0).map_err(TableError::Engine)
    }

    /// Replaces the state with the staged snapshot.
    ///
    /// # Errors
    /// When no snapshot is staged, the engine fails, or the snapshot's records are damaged. After a
    /// pending error the call must be repeated, and commands and reads may also be pending until it
    /// has succeeded.
    pub fn install(&mut self, upto: LogIndex) -> Result<(), TableError<E::Error>> {
        if self.loading.is_none() || self.applied() != upto {
            self.engine.install(upto.0).map_err(TableError::Engine)?;
            self.loading = Some(Loading::default());
        }
        self.load_all()
    }
}
