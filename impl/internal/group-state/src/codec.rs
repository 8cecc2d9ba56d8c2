//! Encodes table requests in the current version, and decodes log entries of any version.

use crate::entry::{CommandAnswer, ReadAnswer};
use ringleader_item::{TableName, allowance};
use ringleader_protocols::session_token::Position;
use ringleader_table::request::{Command, Found, Operation, Read, TableAnswer};
use ringleader_table::wire::{VersionedRead, v1, v2, v3};
use ringleader_wire::Command as Bytes;
use ringleader_wire::codec::{self, DecodeError, EncodeError};
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The first byte of a version 2 command or query.
pub const VERSION_2_TAG: u8 = 0x82;

/// The first byte of a version 3 command or query.
pub(crate) const VERSION_3_TAG: u8 = 0x83;

/// The first byte of a version 3 query that also asks for the replica's positions in some tables.
/// It never appears in the log.
pub(crate) const POSITIONED_TAG: u8 = 0x86;

/// The first byte of a version 3 command that is preceded by the length of a clock jump in its
/// hold-down period.
const HELD_GAP_TAG: u8 = 0x87;

/// A command that has no effect.
pub(crate) const NO_OP: v1::Command = v1::Command::Follow { limit: 0 };

/// The reason why a replica's response contains no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoResult {
    /// The replica cannot decode the request, which had no effect.
    #[error("the replica cannot decode the request")]
    NotUnderstood,
    /// The request was evaluated, but its result is longer than a node may send.
    #[error("the result is too long")]
    TooLong,
    /// The bytes are not a table result that this release can decode.
    #[error("the result cannot be decoded")]
    Malformed,
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Bytes, EncodeError> {
    codec::encode(value, COMMAND_LENGTH_MAX).map(Bytes::from)
}

/// The log entry of `NO_OP`.
pub(crate) fn no_op() -> Bytes {
    encode(&NO_OP).expect("it is a few bytes long")
}

/// Encodes a command as a log entry.
///
/// # Errors
/// When the entry is too long.
pub fn encode_command(command: Command) -> Result<Bytes, EncodeError> {
    // A clock jump affects only request tokens, and only transactions have those.
    let tells_gap = command.held_gap_ms > 0
        && matches!(command.operation, Operation::Transact { .. } | Operation::TwoPhase(_));
    if tells_gap {
        encode(&(HELD_GAP_TAG, command.held_gap_ms, v3::Command::from(command)))
    } else {
        encode(&(VERSION_3_TAG, v3::Command::from(command)))
    }
}

/// Encodes a read as a query.
///
/// # Errors
/// When it is too long.
pub fn encode_read(read: &Read) -> Result<Bytes, EncodeError> {
    encode(&(VERSION_3_TAG, v3::Read::from(read.clone())))
}

/// Encodes a read as a query that also asks for the replica's position in each of `tables`.
///
/// # Errors
/// When it is too long.
pub fn encode_positioned_read(read: &Read, tables: &[TableName]) -> Result<Bytes, EncodeError> {
    encode(&(POSITIONED_TAG, tables, v3::Read::from(read.clone())))
}

fn decode<Wire: DeserializeOwned + Into<T>, T>(bytes: &[u8]) -> Result<T, DecodeError> {
    codec::decode(bytes, COMMAND_LENGTH_MAX).map(Wire::into)
}

/// Calls `decode`, unless that takes more than `work`, in the units of
/// [`PackedItem::weight`](ringleader_item::PackedItem::weight). Bytes are quick to check. What takes
/// long is to build the maps and lists of an expression's values, so their memory is the measure.
pub(crate) fn if_short<T>(bytes: &[u8], work: usize, decode: fn(&[u8]) -> T) -> Option<T> {
    let within = || allowance::within(work.saturating_mul(64), || decode(bytes)).ok();
    (bytes.len() / 16 <= work).then(within)?
}

/// Decodes the command in a log entry of any version.
///
/// # Errors
/// When the entry is not a command of the tables that this release knows.
pub fn decode_command(entry: &[u8]) -> Result<Command, DecodeError> {
    match entry {
        [VERSION_3_TAG, content @ ..] => decode::<v3::Command, _>(content),
        [HELD_GAP_TAG, content @ ..] => {
            let (gap_ms, command): (u64, v3::Command) = codec::decode(content, COMMAND_LENGTH_MAX)?;
            let mut command = Command::from(command);
            command.held_gap_ms = gap_ms;
            Ok(command)
        }
        [VERSION_2_TAG, content @ ..] => decode::<v2::Command, _>(content),
        _ => decode::<v1::Command, _>(entry),
    }
}

/// Decodes a query of any version. Returns the read, and the tables for which the query asks for
/// positions.
pub(crate) fn decode_read(query: &[u8]) -> Result<(VersionedRead, Vec<TableName>), DecodeError> {
    let read = match query {
        [POSITIONED_TAG, content @ ..] => {
            let (tables, read): (_, v3::Read) = codec::decode(content, COMMAND_LENGTH_MAX)?;
            return Ok((read.into(), tables));
        }
        [VERSION_3_TAG, content @ ..] => decode::<v3::Read, _>(content),
        [VERSION_2_TAG, content @ ..] => decode::<v2::Read, _>(content),
        _ => decode::<v1::Read, _>(query),
    };
    Ok((read?, Vec::new()))
}

/// Decodes the answer to a command, which may be a rejection or a redirect.
///
/// # Errors
/// When the bytes contain no answer.
pub fn decode_answer(bytes: &[u8]) -> Result<TableAnswer, NoResult> {
    match codec::decode(bytes, ANSWER_LENGTH_MAX) {
        Ok(CommandAnswer::Applied(answer)) => Ok(answer.into()),
        Ok(CommandAnswer::AppliedV2(answer)) => Ok(answer.into()),
        Ok(CommandAnswer::AppliedV3(answer)) => Ok(answer.into()),
        Ok(CommandAnswer::NotUnderstood) => Err(NoResult::NotUnderstood),
        Ok(CommandAnswer::TooLong) => Err(NoResult::TooLong),
        Ok(CommandAnswer::Control { .. }) | Err(_) => Err(NoResult::Malformed),
    }
}

/// Decodes the result of a read, which may be a rejection or a redirect.
///
/// # Errors
/// When the bytes contain no result.
pub fn decode_found(bytes: &[u8]) -> Result<Found, NoResult> {
    decode_positioned(bytes).map(|it| it.0)
}

/// Decodes the result of a read, together with the positions that the query asked for.
///
/// # Errors
/// As [`decode_found`].
pub fn decode_positioned(bytes: &[u8]) -> Result<(Found, Vec<Option<Position>>), NoResult> {
    match codec::decode(bytes, ANSWER_LENGTH_MAX) {
        Ok(ReadAnswer::Found(found)) => Ok(((*found).into(), Vec::new())),
        Ok(ReadAnswer::FoundV2(found)) => Ok(((*found).into(), Vec::new())),
        Ok(ReadAnswer::FoundV3(found)) => Ok(((*found).into(), Vec::new())),
        Ok(ReadAnswer::Positioned(found, positions)) => Ok(((*found).into(), positions)),
        Ok(ReadAnswer::NotUnderstood) => Err(NoResult::NotUnderstood),
        Ok(ReadAnswer::TooLong) => Err(NoResult::TooLong),
        Err(_) => Err(NoResult::Malformed),
    }
}
