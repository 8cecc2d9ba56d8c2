//! Encodes commands and reads, decodes their results, and converts failures to API errors.

use crate::clock::{dispute, is_checked, last_gap_ms, unix_ms};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_group_state::codec::{self, NoResult};
use ringleader_item::TableName;
use ringleader_item::allowance::{self, EXPRESSION_STRUCTURE_MAX};
use ringleader_node::RefusedBecause;
use ringleader_protocols::history::{Era, Generation};
use ringleader_protocols::session_token::Position;
use ringleader_table::request::{self, Found, Operation, Read, Session, TableAnswer};
use ringleader_wire::Command;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use serde::Serialize;
use std::time::Duration;

/// The current parameters for encoding commands, such as the time.
#[derive(Clone, Copy, Debug)]
pub struct Encoder {
    era: Era,
    now_unix_ms: u64,
    /// Whether the node had compared its clock with its peers' when it read the time.
    is_checked: bool,
    held_gap_ms: u64,
    index_lag_ms: u32,
    session: Option<Session>,
}

impl Encoder {
    pub(crate) fn new(era: Era, index_lag: Duration) -> Self {
        Self {
            era,
            now_unix_ms: unix_ms(),
            is_checked: is_checked(),
            held_gap_ms: last_gap_ms(),
            index_lag_ms: index_lag.as_millis().try_into().unwrap_or(u32::MAX),
            session: None,
        }
    }

    pub(crate) fn now_unix_ms(self) -> u64 {
        self.now_unix_ms
    }

    /// Returns an encoder that attaches this session to its commands.
    pub(crate) fn with_session(self, session: Session) -> Self {
        Self { session: Some(session), ..self }
    }

    pub fn index_lag_ms(self) -> u32 {
        self.index_lag_ms
    }

    pub(crate) fn has_session(self) -> bool {
        self.session.is_some()
    }

    /// Returns an encoder whose commands carry the time `now_unix_ms`.
    pub(crate) fn at(self, now_unix_ms: u64) -> Self {
        Self { now_unix_ms, ..self }
    }

    /// Encodes an operation as a log entry. Refuses if the clock is not checked, because every entry
    /// carries the time, including those of background work.
    pub fn command(self, mut operation: Operation) -> Result<Command, ApiError> {
        if !self.is_checked {
            return Err(unchecked_clock());
        }
        if let Operation::CreateTable(table) = &mut operation {
            table.1.generation = Some(Generation::new(self.era, 0));
        }
        let mut command = request::Command::new(operation, self.now_unix_ms);
        (command.index_lag_ms, command.session) = (self.index_lag_ms, self.session);
        command.held_gap_ms = self.held_gap_ms;
        codec::encode_command(command).map_err(too_long)
    }

    /// Encodes an operation, and verifies that the entry can be decoded within a bounded effort. A
    /// replica halts at an entry that it cannot decode, and sends no heartbeats while it is
    /// decoding.
    pub(crate) fn checked_command(self, operation: Operation) -> Result<Command, ApiError> {
        let entry = self.command(operation)?;
        // Allow a tenth more than the largest expressions, for the keys and paths around them.
        allowance::within(EXPRESSION_STRUCTURE_MAX / 10 * 11, || self::operation(&entry))??;
        Ok(entry)
    }
}

/// Encodes a read as a query, which also asks for the replica's position in each of `tables`.
pub fn query(read: &Read, tables: &[TableName]) -> Result<Command, ApiError> {
    if tables.is_empty() {
        codec::encode_read(read)
    } else {
        codec::encode_positioned_read(read, tables)
    }
    .map_err(too_long)
}

/// Decodes the operation in a log entry.
pub(crate) fn operation(entry: &Command) -> Result<Operation, ApiError> {
    codec::decode_command(entry.as_bytes()).map(|it| it.operation).map_err(|error| {
        ApiError::new(ErrorKind::Validation, format!("The request cannot be replicated: {error}"))
    })
}

fn too_long(error: impl std::fmt::Display) -> ApiError {
    let message = format!(
        "Request size has exceeded the maximum allowed size, counting a placeholder wherever it \
         is used: {error}"
    );
    ApiError::new(ErrorKind::Validation, message)
}

/// Encodes a part of a request in the wire format.
pub fn bytes<T: Serialize>(value: &T) -> Result<Vec<u8>, ApiError> {
    ringleader_wire::codec::encode(value, COMMAND_LENGTH_MAX).map_err(too_long)
}

/// Decodes the result of applying a command. The result may be a rejection or a redirect.
pub(crate) fn answer(bytes: &Command) -> Result<TableAnswer, ApiError> {
    codec::decode_answer(bytes.as_bytes()).map_err(|error| match error {
        NoResult::NotUnderstood => not_understood(),
        // The command was applied, but its answer is lost.
        NoResult::TooLong | NoResult::Malformed | _ => ApiError::outcome_unknown(),
    })
}

/// Decodes the result of a read. The result may be a rejection or a redirect.
pub fn found(bytes: &Command) -> Result<Found, ApiError> {
    positioned(bytes).map(|it| it.0)
}

/// Decodes the result of a read together with the positions that the replica has added.
pub(super) fn positioned(bytes: &Command) -> Result<(Found, Vec<Option<Position>>), ApiError> {
    codec::decode_positioned(bytes.as_bytes()).map_err(|error| match error {
        NoResult::TooLong => {
            ApiError::new(ErrorKind::Validation, "The answer would exceed the maximum size")
        }
        NoResult::NotUnderstood | NoResult::Malformed | _ => not_understood(),
    })
}

pub fn refused(because: RefusedBecause) -> ApiError {
    use RefusedBecause::{Behind, Overloaded, Replica};
    if matches!(because, Overloaded | Behind | Replica(ringleader_replica::Refusal::Overloaded)) {
        return ApiError::overloaded(because.to_string());
    }
    ApiError::new(ErrorKind::ServiceUnavailable, because.to_string())
}

/// Returns the error for a write on a node whose clock is not checked. Unless the clocks disagree,
/// the cause is that no peer answers, which is reported as a missing leader.
pub(super) fn unchecked_clock() -> ApiError {
    let disputed = dispute().map(|it| ApiError::new(ErrorKind::ServiceUnavailable, it));
    disputed.unwrap_or_else(|| refused(RefusedBecause::NoLeader))
}

pub fn not_understood() -> ApiError {
    let message = "the leader runs another version of this program";
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{AttributeValue, Item, PackedItem, Put, TableName};

    const ENCODER: Encoder = Encoder {
        era: Era(0),
        now_unix_ms: 0,
        is_checked: true,
        held_gap_ms: 0,
        index_lag_ms: 0,
        session: None,
    };

    fn songs() -> TableName {
        TableName::new("songs").unwrap()
    }

    #[test]
    fn no_command_carries_an_unchecked_time() {
        let operation = || Operation::Check(ringleader_table::check::Operation::Redate);
        assert!(ENCODER.command(operation()).is_ok());
        let refusal = Encoder { is_checked: false, ..ENCODER }.command(operation()).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::ServiceUnavailable);
    }

    #[test]
    fn a_command_that_would_take_long_to_decode_is_not_proposed() {
        let map = AttributeValue::M([("a".to_owned(), AttributeValue::Null)].into());
        let entry = |maps| {
            let key = Item::from([("id", AttributeValue::L(vec![map.clone(); maps]))]);
            let delete = ringleader_item::Delete::new(songs(), key);
            ENCODER.checked_command(Operation::Delete(delete)).map(drop)
        };
        assert_eq!(entry(80_000), Ok(()));
        assert!(entry(120_000).unwrap_err().message().starts_with("The request is too large"));
    }

    #[test]
    fn a_command_that_replicas_cannot_decode_is_not_proposed() {
        let too_deep =
            (0..40).fold(AttributeValue::Null, |inner, _| AttributeValue::L(vec![inner]));
        let put = Put::new(songs(), PackedItem::pack(&Item::from([("id", too_deep)])));
        let error = ENCODER.checked_command(Operation::Put(put)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Validation);
    }
}
