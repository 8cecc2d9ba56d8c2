//! The state machine for the tests: an in-memory list of numbers. Appending returns the position,
//! and reading returns the length.

use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_replica::{ReplicatedState, Staging, StateError, StateSnapshot};
use ringleader_wire::Command;

#[derive(Default)]
pub(crate) struct List {
    /// The index of the last applied command. `stored` is its value at the last checkpoint.
    applied: LogIndex,
    stored: LogIndex,
    values: Vec<u64>,
}

pub(crate) fn append(value: u64) -> Command {
    Command::from(value.to_le_bytes().to_vec())
}

/// Decodes the number in an answer.
pub(crate) fn number(answer: &Command) -> u64 {
    u64::from_le_bytes(answer.as_bytes().try_into().unwrap())
}

impl StateMachine for List {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, command: &Command) -> Self::Answer {
        self.applied = index;
        // Padding may follow the number.
        self.values.push(u64::from_le_bytes(*command.as_bytes().first_chunk().unwrap()));
        Ok(append(self.values.len() as u64 - 1))
    }
}

/// An uninhabited snapshot type. No replica in these tests lags far enough to need a snapshot.
pub(crate) enum NoState {}

impl StateSnapshot for NoState {
    fn next_part(&mut self) -> Result<(Command, bool), StateError> {
        match *self {}
    }
}

impl ReplicatedState for List {
    type Snapshot = NoState;

    fn read(&self, _query: &Command) -> Result<Command, StateError> {
        Ok(append(self.values.len() as u64))
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Only pretends to store a checkpoint. A test that lets logs be trimmed must therefore not
    /// restart a node.
    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.stored = self.applied;
        Ok(())
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        Ok(self.stored)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        Ok(())
    }

    fn snapshot(&self) -> Result<NoState, StateError> {
        Err(StateError::new("this list is only in memory"))
    }

    fn stage(&mut self, _part: u32, _content: &Command) -> Result<Staging, StateError> {
        Ok(Staging::Refused)
    }

    fn finish_staging(&mut self, _upto: LogIndex) -> Result<(), StateError> {
        Err(StateError::new("this list is only in memory"))
    }

    fn install(&mut self, _upto: LogIndex) -> Result<(), StateError> {
        Err(StateError::new("this list is only in memory"))
    }
}
