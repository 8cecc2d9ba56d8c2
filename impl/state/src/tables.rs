//! The commands and queries of the tables.

use crate::entry::{CommandAnswer, ReadAnswer, decoded};
use ringleader_core::ids::LogIndex;
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::{Command, Tables};
use ringleader_wire::codec;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// The first byte of a version 2 command or query.
pub const VERSION_2_TAG: u8 = 0x82;

/// A command without an effect, at every feature level.
pub const NO_OP: Command = Command::Follow { limit: 0 };

/// Applies the committed entry `index`.
pub(crate) fn apply<E: Engine>(
    tables: &mut Tables<E>,
    index: LogIndex,
    entry: &[u8],
) -> Result<CommandAnswer, StateError> {
    if let [VERSION_2_TAG, content @ ..] = entry {
        let applied = tables.apply_v2(index, &decoded(index, content)?);
        return applied.map(CommandAnswer::AppliedV2).map_err(StateError::new);
    }
    let applied = tables.apply(index, &decoded(index, entry)?);
    applied.map(CommandAnswer::Applied).map_err(StateError::new)
}

/// Answers a query.
pub(crate) fn read<E: Engine>(tables: &Tables<E>, query: &[u8]) -> Result<ReadAnswer, StateError> {
    if let [VERSION_2_TAG, content @ ..] = query {
        let Ok(query) = codec::decode(content, COMMAND_LENGTH_MAX) else {
            return Ok(ReadAnswer::NotUnderstood);
        };
        return Ok(ReadAnswer::FoundV2(Box::new(tables.read_v2(&query).map_err(StateError::new)?)));
    }
    let Ok(query) = codec::decode(query, COMMAND_LENGTH_MAX) else {
        return Ok(ReadAnswer::NotUnderstood);
    };
    Ok(ReadAnswer::Found(Box::new(tables.read(&query).map_err(StateError::new)?)))
}
