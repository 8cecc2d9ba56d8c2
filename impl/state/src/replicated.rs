//! The tables behind the [`ReplicatedState`] trait.

use crate::entry::{CommandAnswer, ReadAnswer, encoded};
use crate::{cluster, tables};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_replica::{ReplicatedState, SentState, Staging, StateError};
use ringleader_storage::engine::{Engine, TreeEngine};
use ringleader_table::{Answer, Tables};
use ringleader_wire::cluster::Identity;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use ringleader_wire::{Command, codec};

/// The state of one replica: its tables, and what the log has recorded about the cluster.
pub struct TableState<E = TreeEngine> {
    tables: Tables<E>,
    snapshot_part_bytes: usize,
}

impl<E: Engine> TableState<E> {
    /// The state of these tables. It sends snapshots in parts of about `snapshot_part_bytes`.
    pub fn new(tables: Tables<E>, snapshot_part_bytes: usize) -> Self {
        Self { tables, snapshot_part_bytes }
    }

    /// The tables, for reads that need no encoding.
    pub fn tables(&self) -> &Tables<E> {
        &self.tables
    }

    /// The cluster id and the feature level that the applied entries have recorded.
    ///
    /// # Errors
    /// When the storage below fails.
    pub fn identity(&self) -> Result<Identity, StateError> {
        cluster::recorded(&self.tables)
    }

    fn answer(&mut self, index: LogIndex, entry: &Command) -> Result<CommandAnswer, StateError> {
        if let [cluster::TAG, content @ ..] = entry.as_bytes() {
            cluster::apply(&mut self.tables, index, content)?;
            return Ok(CommandAnswer::Applied(Answer::Done));
        }
        tables::apply(&mut self.tables, index, entry.as_bytes())
    }
}

impl<E: Engine> StateMachine for TableState<E> {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, command: &Command) -> Self::Answer {
        Ok(encoded(&self.answer(index, command)?, &CommandAnswer::TooLong))
    }
}

impl<E: Engine> ReplicatedState for TableState<E> {
    type Snapshot = SentState<E::Snapshot>;

    fn apply_unasked(&mut self, index: LogIndex, command: &Command) -> Result<(), StateError> {
        self.answer(index, command).map(drop)
    }

    fn no_op() -> Option<Command> {
        codec::encode(&tables::NO_OP, COMMAND_LENGTH_MAX).ok().map(Command::from)
    }

    fn read(&self, query: &Command) -> Result<Command, StateError> {
        Ok(encoded(&tables::read(&self.tables, query.as_bytes())?, &ReadAnswer::TooLong))
    }

    fn applied(&self) -> LogIndex {
        self.tables.applied()
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.tables.begin_checkpoint().map_err(StateError::new)
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.tables.checkpointed().map_err(StateError::new)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.tables.checkpoint().map(drop).map_err(StateError::new)
    }

    fn snapshot(&self) -> Result<Self::Snapshot, StateError> {
        let snapshot = self.tables.snapshot().map_err(StateError::new)?;
        Ok(SentState::new(snapshot, self.snapshot_part_bytes))
    }

    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError> {
        let staged = self.tables.stage(part, content.as_bytes()).map_err(StateError::new)?;
        Ok(if staged { Staging::Done } else { Staging::Refused })
    }

    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError> {
        tracing::info!(upto = upto.0, "a snapshot from the leader is staged");
        self.tables.finish_staging(upto).map_err(StateError::new)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        tracing::info!(upto = upto.0, "installing a state");
        self.tables.install(upto).map_err(StateError::new)
    }
}
