//! The commands and queries of the tables.

use crate::entry::{CommandAnswer, ReadAnswer, decoded};
use ringleader_core::ids::LogIndex;
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::{Command, Tables};
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// A command without an effect, at every feature level.
pub const NO_OP: Command = Command::Follow { limit: 0 };

/// Applies the committed entry `index`.
pub(crate) fn apply<E: Engine>(
    tables: &mut Tables<E>,
    index: LogIndex,
    entry: &[u8],
) -> Result<CommandAnswer, StateError> {
    let applied = tables.apply(index, &decoded(index, entry)?);
    applied.map(CommandAnswer::Applied).map_err(StateError::new)
}

/// Answers a query.
pub(crate) fn read<E: Engine>(tables: &Tables<E>, query: &[u8]) -> Result<ReadAnswer, StateError> {
    let Ok(query) = codec::decode(query, COMMAND_LENGTH_MAX) else {
        return Ok(ReadAnswer::NotUnderstood);
    };
    Ok(ReadAnswer::Found(Box::new(tables.read(&query).map_err(StateError::new)?)))
}
