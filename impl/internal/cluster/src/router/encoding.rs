//! Encodes commands and reads, decodes their results, and converts failures to API errors.

use crate::clock::{held_gap_ms, unix_ms};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_group_state::codec::{self, EncodeError, NoResult};
use ringleader_item::TableName;
use ringleader_item::allowance::{self, EXPRESSION_STRUCTURE_MAX};
use ringleader_node::{Cluster, RefusedBecause};
use ringleader_protocols::history::{Era, Generation};
use ringleader_protocols::session_token::Position;
use ringleader_table::request::{self, Answer, Found, Operation, Read, Session};
use ringleader_wire::Command;
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use serde::Serialize;
use std::time::Duration;

/// The current parameters for encoding commands and reads, such as the feature level and the time.
#[derive(Clone, Copy, Debug)]
pub struct Encoder {
    level: FeatureLevel,
    era: Era,
    now_unix_ms: u64,
    held_gap_ms: u64,
    index_lag_ms: u32,
    session: Option<Session>,
}

impl Encoder {
    pub(crate) fn new(cluster: &Cluster, era: Era, index_lag: Duration) -> Self {
        Self {
            level: cluster.identity().level,
            era,
            now_unix_ms: unix_ms(),
            held_gap_ms: held_gap_ms(),
            index_lag_ms: index_lag.as_millis().try_into().unwrap_or(u32::MAX),
            session: None,
        }
    }

    pub(crate) fn has_version_2(self) -> bool {
        self.level >= FeatureLevel::SECOND
    }

    pub(crate) fn has_version_3(self) -> bool {
        self.level >= FeatureLevel::THIRD
    }

    pub(crate) fn now_unix_ms(self) -> u64 {
        self.now_unix_ms
    }

    /// Returns an encoder that attaches this session to its commands, if the cluster's feature
    /// level supports sessions.
    pub(crate) fn with_session(self, session: Session) -> Self {
        Self { session: self.has_version_3().then_some(session), ..self }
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

    /// Encodes an operation as a log entry, in the version that the cluster's feature level allows.
    pub fn command(self, mut operation: Operation) -> Result<Command, ApiError> {
        if let Operation::CreateTable(table) = &mut operation {
            table.1.generation =
                (self.level >= FeatureLevel::EIGHTH).then_some(Generation::new(self.era, 0));
        }
        let mut command = request::Command::new(operation, self.now_unix_ms);
        (command.index_lag_ms, command.session) = (self.index_lag_ms, self.session);
        command.held_gap_ms = self.held_gap_ms;
        codec::encode_command(command, self.level).map_err(not_encodable)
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

    pub fn read(self, read: &Read) -> Result<Command, ApiError> {
        codec::encode_read(read, self.level).map_err(not_encodable)
    }

    /// Encodes a read that also asks for the replica's position in each of `tables`. Below feature
    /// level 3, encodes a plain read.
    pub(super) fn positioned_read(
        self,
        read: &Read,
        tables: &[TableName],
    ) -> Result<Command, ApiError> {
        if tables.is_empty() || !self.has_version_3() {
            return self.read(read);
        }
        codec::encode_positioned_read(read, tables).map_err(not_encodable)
    }
}

/// Decodes the operation in a log entry.
pub(crate) fn operation(entry: &Command) -> Result<Operation, ApiError> {
    codec::decode_command(entry.as_bytes()).map(|it| it.operation).map_err(|error| {
        ApiError::new(ErrorKind::Validation, format!("The request cannot be replicated: {error}"))
    })
}

fn not_encodable(error: EncodeError) -> ApiError {
    match error {
        EncodeError::TooLong(error) => too_long(error),
        EncodeError::NeedsLevel(FeatureLevel::SECOND) => needs_upgrade(),
        EncodeError::NeedsLevel(level) => needs_level(level),
        _ => needs_level(FeatureLevel::SUPPORTED),
    }
}

fn needs_upgrade() -> ApiError {
    ApiError::new(
        ErrorKind::Validation,
        "WarmThroughput, OnDemandThroughput and index keys of several attributes need feature level 2. \
         The cluster reaches it once every node runs this release.",
    )
}

fn needs_level(level: FeatureLevel) -> ApiError {
    ApiError::new(
        ErrorKind::Validation,
        format!(
            "The request needs feature level {level}. The cluster reaches it once every node runs this release."
        ),
    )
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
pub(crate) fn answer(bytes: &Command) -> Result<Answer, ApiError> {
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
    ApiError::new(ErrorKind::ServiceUnavailable, because.to_string())
}

pub fn not_understood() -> ApiError {
    let message = "the leader runs another version of this program";
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{
        AttributeValue, Item, PackedItem, Put, TableChange, TableName, UpdateTable,
    };

    const LEVEL_1: Encoder = Encoder {
        level: FeatureLevel::FIRST,
        era: Era(0),
        now_unix_ms: 0,
        held_gap_ms: 0,
        index_lag_ms: 0,
        session: None,
    };
    const LEVEL_2: Encoder = Encoder { level: FeatureLevel::SECOND, ..LEVEL_1 };
    const LEVEL_3: Encoder = Encoder { level: FeatureLevel::THIRD, ..LEVEL_1 };

    fn songs() -> TableName {
        TableName::new("songs").unwrap()
    }

    #[test]
    fn a_cluster_at_level_1_gets_only_what_the_first_release_knows() {
        let update = UpdateTable {
            table: songs(),
            billing: None,
            keeps_mode: false,
            class: None,
            deletion_protection: Some(true),
            indexes: Vec::new(),
        };
        let mut change = TableChange::from(update.clone());
        let entry = |encoder: Encoder, change: &TableChange| {
            encoder.checked_command(Operation::UpdateTable(Box::new(change.clone())))
        };
        let old = bytes(&ringleader_table::wire::v1::Command::UpdateTable(update)).unwrap();
        assert_eq!(entry(LEVEL_1, &change).unwrap().as_bytes(), old);
        change.capacity.warm.read = Some(20_000);
        assert_eq!(entry(LEVEL_1, &change).unwrap_err(), needs_upgrade());
        assert_eq!(
            entry(LEVEL_2, &change).unwrap().as_bytes()[0],
            ringleader_group_state::codec::VERSION_2_TAG
        );
        let described = LEVEL_1.read(&Read::Table(songs())).unwrap();
        assert_eq!(
            described.as_bytes(),
            bytes(&ringleader_table::wire::v1::Read::Table(songs())).unwrap()
        );
    }

    #[test]
    fn a_command_that_would_take_long_to_decode_is_not_proposed() {
        let map = AttributeValue::M([("a".to_owned(), AttributeValue::Null)].into());
        let entry = |maps| {
            let key = Item::from([("id", AttributeValue::L(vec![map.clone(); maps]))]);
            let delete = ringleader_item::Delete::new(songs(), key);
            LEVEL_2.checked_command(Operation::Delete(delete)).map(drop)
        };
        assert_eq!(entry(80_000), Ok(()));
        assert!(entry(120_000).unwrap_err().message().starts_with("The request is too large"));
    }

    #[test]
    fn a_command_that_replicas_cannot_decode_is_not_proposed() {
        let too_deep =
            (0..40).fold(AttributeValue::Null, |inner, _| AttributeValue::L(vec![inner]));
        let put = Put::new(songs(), PackedItem::pack(&Item::from([("id", too_deep)])));
        for encoder in [LEVEL_1, LEVEL_2, LEVEL_3] {
            let error = encoder.checked_command(Operation::Put(put.clone())).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Validation);
        }
    }
}
