//! Encodes table requests in the version that a feature level allows, and decodes results of any
//! version.

use crate::entry::{CommandAnswer, ReadAnswer};
use ringleader_item::TableName;
use ringleader_protocols::session_token::Position;
use ringleader_table::global::{self, Step};
use ringleader_table::partition;
use ringleader_table::request::{Answer, Command, Found, Operation, Read, Version};
use ringleader_table::wire::{NeedsVersion, VersionedRead, v1, v2, v3};
use ringleader_wire::Command as Bytes;
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::codec::{self, DecodeError};
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The first byte of a version 2 command or query.
pub const VERSION_2_TAG: u8 = 0x82;

/// The first byte of a version 3 command or query.
pub(crate) const VERSION_3_TAG: u8 = 0x83;

/// The first byte of a version 3 query that also asks for the replica's positions in some tables.
/// It never appears in the log, so it needs no feature level. An earlier release simply answers
/// that it does not understand the query.
pub(crate) const POSITIONED_TAG: u8 = 0x86;

/// The first byte of a version 3 command that is preceded by the length of a clock jump in its
/// hold-down period. Requires feature level 7.
const HELD_GAP_TAG: u8 = 0x87;

/// A command that has no effect and is valid at every feature level.
pub(crate) const NO_OP: v1::Command = v1::Command::Follow { limit: 0 };

/// Why a request cannot be sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EncodeError {
    /// The cluster has not reached this level.
    #[error("the request needs feature level {0}")]
    NeedsLevel(FeatureLevel),
    /// The request does not fit in a log entry.
    #[error(transparent)]
    TooLong(#[from] codec::EncodeError),
}

impl From<NeedsVersion> for EncodeError {
    fn from(needs: NeedsVersion) -> Self {
        let is_second = needs.version == Version::V2;
        Self::NeedsLevel(if is_second { FeatureLevel::SECOND } else { FeatureLevel::THIRD })
    }
}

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

pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Bytes, codec::EncodeError> {
    codec::encode(value, COMMAND_LENGTH_MAX).map(Bytes::from)
}

/// The log entry of [`NO_OP`].
pub(crate) fn no_op() -> Bytes {
    encode(&NO_OP).expect("it is a few bytes long")
}

fn needs_level_6(operation: &Operation) -> bool {
    matches!(
        operation,
        Operation::Check(_)
            | Operation::Global(global::Operation {
                step: Step::Remember(..) | Step::Shift(_),
                ..
            })
    ) || matches!(operation, Operation::Global(global::Operation { step: Step::Merge(it), .. }) if it.shift() > 0)
        || matches!(operation, Operation::CreateTable(table) if table.1.replication.as_ref().is_some_and(|it| it.shift() > 0))
}

fn needs_level_7(operation: &Operation) -> bool {
    use ringleader_table::{backup, global};
    matches!(
        operation,
        Operation::Backup(
            backup::Operation::LoadSome(..)
                | backup::Operation::Freeze(_)
                | backup::Operation::Thaw(_)
        ) | Operation::Global(global::Operation {
            step: global::Step::ApplySome(..)
                | global::Step::TidyInTurn(_)
                | global::Step::Remove(_)
                | global::Step::Learn(_)
                | global::Step::Scale(..),
            ..
        })
    )
}

fn needs_level_5(operation: &Operation) -> bool {
    matches!(operation, Operation::CreateTable(table) if !table.1.security.is_unset() || table.1.replication.is_some())
        || matches!(
            operation,
            Operation::Global(_) | Operation::Partition(partition::Operation::SetCounting { .. })
        )
        || matches!(operation, Operation::UpdateTable(change) if change.security.is_some())
}

/// Encodes a command as a log entry for a cluster at `level`. Below level 3, the command's session
/// is dropped.
///
/// # Errors
/// When the level is too low for the operation, or the entry is too long.
pub fn encode_command(command: Command, level: FeatureLevel) -> Result<Bytes, EncodeError> {
    if level < FeatureLevel::FOURTH && matches!(command.operation, Operation::Backup(_)) {
        return Err(EncodeError::NeedsLevel(FeatureLevel::FOURTH));
    }
    if level < FeatureLevel::FIFTH && needs_level_5(&command.operation) {
        return Err(EncodeError::NeedsLevel(FeatureLevel::FIFTH));
    }
    if level < FeatureLevel::SIXTH && needs_level_6(&command.operation) {
        return Err(EncodeError::NeedsLevel(FeatureLevel::SIXTH));
    }
    if level < FeatureLevel::SEVENTH && needs_level_7(&command.operation) {
        return Err(EncodeError::NeedsLevel(FeatureLevel::SEVENTH));
    }
    if level < FeatureLevel::EIGHTH
        && matches!(&command.operation, Operation::CreateTable(table) if table.1.generation.is_some())
    {
        return Err(EncodeError::NeedsLevel(FeatureLevel::EIGHTH));
    }
    // A clock jump affects only request tokens, and only transactions have those.
    let tells_gap = command.held_gap_ms > 0
        && matches!(command.operation, Operation::Transact { .. } | Operation::TwoPhase(_));
    Ok(if level >= FeatureLevel::SEVENTH && tells_gap {
        encode(&(HELD_GAP_TAG, command.held_gap_ms, v3::Command::from(command)))?
    } else if level >= FeatureLevel::THIRD {
        encode(&(VERSION_3_TAG, v3::Command::from(command)))?
    } else if level == FeatureLevel::SECOND {
        encode(&(VERSION_2_TAG, v2::Command::try_from(command)?))?
    } else {
        encode(&v1::Command::try_from(command)?)?
    })
}

/// Encodes a read as a query for a cluster at `level`.
///
/// # Errors
/// As [`encode_command`].
pub fn encode_read(read: &Read, level: FeatureLevel) -> Result<Bytes, EncodeError> {
    Ok(if level >= FeatureLevel::THIRD {
        encode(&(VERSION_3_TAG, v3::Read::from(read.clone())))?
    } else if level == FeatureLevel::SECOND {
        encode(&(VERSION_2_TAG, v2::Read::try_from(read.clone())?))?
    } else {
        encode(&v1::Read::try_from(read.clone())?)?
    })
}

/// Encodes a read as a query that also asks for the replica's position in each of `tables`.
///
/// # Errors
/// When it is too long.
pub fn encode_positioned_read(read: &Read, tables: &[TableName]) -> Result<Bytes, EncodeError> {
    Ok(encode(&(POSITIONED_TAG, tables, v3::Read::from(read.clone())))?)
}

fn decode<Wire: DeserializeOwned + Into<T>, T>(bytes: &[u8]) -> Result<T, DecodeError> {
    codec::decode(bytes, COMMAND_LENGTH_MAX).map(Wire::into)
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
pub fn decode_answer(bytes: &[u8]) -> Result<Answer, NoResult> {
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
