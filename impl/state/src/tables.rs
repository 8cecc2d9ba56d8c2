//! The commands and queries of the tables.

use crate::entry::{CommandAnswer, ReadAnswer, decoded, state_error};
use ringleader_core::ids::LogIndex;
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::{Command, Tables, v2, v3};
use ringleader_wire::codec::{self, EncodeError};
use ringleader_wire::limits::COMMAND_LENGTH_MAX;

/// The first byte of a version 2 command or query.
pub const VERSION_2_TAG: u8 = 0x82;

/// The first byte of a version 3 command or query.
pub const VERSION_3_TAG: u8 = 0x83;

/// The log entry of a version 3 command.
///
/// # Errors
/// When it is too long.
pub fn encode_v3(command: &v3::Command) -> Result<ringleader_wire::Command, EncodeError> {
    codec::encode(&(VERSION_3_TAG, command), COMMAND_LENGTH_MAX).map(Into::into)
}

/// The query of a version 3 read.
///
/// # Errors
/// When it is too long.
pub fn encode_v3_read(read: &v3::Read) -> Result<ringleader_wire::Command, EncodeError> {
    codec::encode(&(VERSION_3_TAG, read), COMMAND_LENGTH_MAX).map(Into::into)
}

/// A command without an effect, at every feature level.
pub const NO_OP: Command = Command::Follow { limit: 0 };

/// Applies the committed entry `index`.
pub(crate) fn apply<E: Engine>(
    tables: &mut Tables<E>,
    index: LogIndex,
    entry: &[u8],
) -> Result<CommandAnswer, StateError> {
    if let [VERSION_3_TAG, content @ ..] = entry {
        let applied = tables.apply_v3(index, &decoded(index, content)?);
        return applied.map(CommandAnswer::AppliedV3).map_err(state_error::<E>);
    }
    if let [VERSION_2_TAG, content @ ..] = entry {
        let applied = tables.apply_v2(index, &decoded(index, content)?);
        return applied.map(CommandAnswer::AppliedV2).map_err(state_error::<E>);
    }
    let applied = tables.apply(index, &decoded(index, entry)?);
    applied.map(CommandAnswer::Applied).map_err(state_error::<E>)
}

/// Asks the engine to fetch the items that an entry will read.
pub(crate) fn prefetch<E: Engine>(tables: &Tables<E>, entry: &[u8]) {
    let operation = match entry {
        [VERSION_3_TAG, content @ ..] => match codec::decode(content, COMMAND_LENGTH_MAX) {
            Ok(v3::Command { operation: v3::Operation::Base(operation), .. }) => Some(operation),
            Ok(_) | Err(_) => None,
        },
        [VERSION_2_TAG, content @ ..] => {
            codec::decode::<v2::Command>(content, COMMAND_LENGTH_MAX).ok().map(|it| it.operation)
        }
        _ => codec::decode(entry, COMMAND_LENGTH_MAX).ok().map(v2::Operation::Base),
    };
    if let Some(v2::Operation::Base(command)) = operation {
        tables.prefetch(&command);
    }
}

/// The operation of an entry of any version. None if it is not a command of the tables.
pub(crate) fn operation(entry: &[u8]) -> Option<v3::Operation> {
    let operation = match entry {
        [VERSION_3_TAG, content @ ..] => {
            codec::decode::<v3::Command>(content, COMMAND_LENGTH_MAX).map(|it| it.operation)
        }
        [VERSION_2_TAG, content @ ..] => codec::decode::<v2::Command>(content, COMMAND_LENGTH_MAX)
            .map(|it| v3::Operation::Base(it.operation)),
        _ => codec::decode::<Command>(entry, COMMAND_LENGTH_MAX).map(Into::into),
    };
    operation.ok()
}

/// Answers a query.
pub(crate) fn read<E: Engine>(tables: &Tables<E>, query: &[u8]) -> Result<ReadAnswer, StateError> {
    if let [VERSION_3_TAG, content @ ..] = query {
        let Ok(query) = codec::decode(content, COMMAND_LENGTH_MAX) else {
            return Ok(ReadAnswer::NotUnderstood);
        };
        return Ok(ReadAnswer::FoundV3(Box::new(
            tables.read_v3(&query).map_err(state_error::<E>)?,
        )));
    }
    if let [VERSION_2_TAG, content @ ..] = query {
        let Ok(query) = codec::decode(content, COMMAND_LENGTH_MAX) else {
            return Ok(ReadAnswer::NotUnderstood);
        };
        return Ok(ReadAnswer::FoundV2(Box::new(
            tables.read_v2(&query).map_err(state_error::<E>)?,
        )));
    }
    let Ok(query) = codec::decode(query, COMMAND_LENGTH_MAX) else {
        return Ok(ReadAnswer::NotUnderstood);
    };
    Ok(ReadAnswer::Found(Box::new(tables.read(&query).map_err(state_error::<E>)?)))
}
