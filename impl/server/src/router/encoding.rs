//! Commands and reads as bytes, in the version that the cluster's feature level allows, and their
//! results back from bytes.

use crate::clock::unix_ms;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::allowance::{self, EXPRESSION_STRUCTURE_MAX};
use ringleader_item::{Capacity, TableOptions};
use ringleader_node::{Cluster, RefusedBecause};
use ringleader_state::{CommandAnswer, ReadAnswer, VERSION_2_TAG, VERSION_3_TAG};
use ringleader_table::{self as table, v2, v3};
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use ringleader_wire::{Command, codec};
use serde::Serialize;
use std::time::Duration;

/// How to encode at the moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoder {
    level: FeatureLevel,
    now_unix_ms: u64,
    index_lag_ms: u32,
    session: Option<v3::Session>,
}

impl Encoder {
    pub(crate) fn new(cluster: &Cluster, index_lag: Duration) -> Self {
        Self {
            level: cluster.identity().level,
            now_unix_ms: unix_ms(),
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

    /// The encoder of a command of this session, if the cluster knows sessions.
    pub(crate) fn with_session(self, session: v3::Session) -> Self {
        Self { session: self.has_version_3().then_some(session), ..self }
    }

    pub(crate) fn index_lag_ms(self) -> u32 {
        self.index_lag_ms
    }

    pub(crate) fn has_session(self) -> bool {
        self.session.is_some()
    }

    /// The same, for commands that carry another time.
    pub(crate) fn at(self, now_unix_ms: u64) -> Self {
        Self { now_unix_ms, ..self }
    }

    /// The log entry of an operation.
    pub(crate) fn command(self, operation: v3::Operation) -> Result<Command, ApiError> {
        if self.has_version_3() {
            let mut command = v3::Command::new(operation, self.now_unix_ms);
            (command.index_lag_ms, command.session) = (self.index_lag_ms, self.session);
            return bytes(&(VERSION_3_TAG, command)).map(Command::from);
        }
        let v3::Operation::Base(operation) = operation else { return Err(needs_level_3()) };
        if matches!(&operation, v2::Operation::CreateTable(table) if table.1.needs_level_3())
            || matches!(&operation, v2::Operation::UpdateTable(change) if change.stream.is_some())
        {
            return Err(needs_level_3());
        }
        if !self.has_version_2() {
            return bytes(&as_version_1(operation)?).map(Command::from);
        }
        let mut command = v2::Command::new(operation, self.now_unix_ms);
        command.index_lag_ms = self.index_lag_ms;
        bytes(&(VERSION_2_TAG, command)).map(Command::from)
    }

    /// The same, once it is certain that replicas can decode it, and quickly: they stop at an entry that
    /// they cannot decode, and send no heartbeat meanwhile.
    pub(crate) fn checked_command(self, operation: v3::Operation) -> Result<Command, ApiError> {
        let entry = self.command(operation)?;
        // A tenth more, for the keys and paths around the largest expressions.
        allowance::within(EXPRESSION_STRUCTURE_MAX / 10 * 11, || self::operation(&entry))??;
        Ok(entry)
    }

    pub(crate) fn read(self, read: &v3::Read) -> Result<Command, ApiError> {
        if self.has_version_3() {
            return bytes(&(VERSION_3_TAG, read)).map(Command::from);
        }
        let v3::Read::Base(read) = read else { return Err(needs_level_3()) };
        let encoded = match read {
            _ if self.has_version_2() => bytes(&(VERSION_2_TAG, read)),
            v2::Read::Base(read) => bytes(read),
            v2::Read::Table(name) => bytes(&table::Read::Table(name.clone())),
            v2::Read::Maintenance { now_unix_ms } => {
                bytes(&table::Read::Upkeep { now_unix_s: now_unix_ms / 1_000 })
            }
            v2::Read::Applied | _ => Err(needs_upgrade()),
        };
        encoded.map(Command::from)
    }
}

/// The operation in a log entry of any version.
pub(crate) fn operation(entry: &Command) -> Result<v3::Operation, ApiError> {
    let decoded = match entry.as_bytes() {
        [VERSION_3_TAG, rest @ ..] => {
            codec::decode::<v3::Command>(rest, COMMAND_LENGTH_MAX).map(|it| it.operation)
        }
        [VERSION_2_TAG, rest @ ..] => {
            codec::decode::<v2::Command>(rest, COMMAND_LENGTH_MAX).map(|it| it.operation.into())
        }
        all => codec::decode::<table::Command>(all, COMMAND_LENGTH_MAX).map(Into::into),
    };
    decoded.map_err(|error| {
        ApiError::new(ErrorKind::Validation, format!("The request cannot be replicated: {error}"))
    })
}

/// An operation for a cluster in which some node may still run the first release.
fn as_version_1(operation: v2::Operation) -> Result<table::Command, ApiError> {
    let is_plain = |it: &TableOptions| it.capacity == Capacity::default() && it.indexes.is_empty();
    match operation {
        v2::Operation::Base(command) => Ok(command),
        v2::Operation::CreateTable(table) if is_plain(&table.1) => {
            Ok(table::Command::CreateTable(table.0))
        }
        v2::Operation::UpdateTable(change) if !change.has_options() => {
            Ok(table::Command::UpdateTable(change.update))
        }
        v2::Operation::CreateTable(_)
        | v2::Operation::UpdateTable(_)
        | v2::Operation::Advance { .. }
        | _ => Err(needs_upgrade()),
    }
}

fn needs_upgrade() -> ApiError {
    ApiError::new(
        ErrorKind::Validation,
        "WarmThroughput, OnDemandThroughput and index keys of several attributes need feature level 2. \
         The cluster reaches it once every node runs this release.",
    )
}

fn needs_level_3() -> ApiError {
    ApiError::new(
        ErrorKind::Validation,
        "The request needs feature level 3. The cluster reaches it once every node runs this release.",
    )
}

pub(crate) fn bytes<T: Serialize>(value: &T) -> Result<Vec<u8>, ApiError> {
    codec::encode(value, COMMAND_LENGTH_MAX).map_err(|error| {
        let message = format!(
            "Request size has exceeded the maximum allowed size, counting a placeholder wherever it \
             is used: {error}"
        );
        ApiError::new(ErrorKind::Validation, message)
    })
}

/// What applying a command returned, which may be a rejection or a redirect.
pub(crate) fn answer(bytes: &Command) -> Result<v3::Answer, ApiError> {
    match codec::decode(bytes.as_bytes(), ANSWER_LENGTH_MAX) {
        Ok(CommandAnswer::Applied(answer)) => Ok(v3::Answer::Base(answer.into())),
        Ok(CommandAnswer::AppliedV2(answer)) => Ok(v3::Answer::Base(answer)),
        Ok(CommandAnswer::AppliedV3(answer)) => Ok(answer),
        Ok(CommandAnswer::NotUnderstood) => Err(not_understood()),
        // The command was applied, and its answer is lost.
        Ok(_) | Err(_) => Err(ApiError::outcome_unknown()),
    }
}

/// What a read found, which may be a rejection or a redirect.
pub(crate) fn found(bytes: &Command) -> Result<v3::Found, ApiError> {
    match codec::decode(bytes.as_bytes(), ANSWER_LENGTH_MAX) {
        Ok(ReadAnswer::Found(found)) => Ok(v3::Found::Base((*found).into())),
        Ok(ReadAnswer::FoundV2(found)) => Ok(v3::Found::Base(*found)),
        Ok(ReadAnswer::FoundV3(found)) => Ok(*found),
        Ok(ReadAnswer::TooLong) => {
            Err(ApiError::new(ErrorKind::Validation, "The answer would exceed the maximum size"))
        }
        Ok(_) | Err(_) => Err(not_understood()),
    }
}

pub(crate) fn refused(because: RefusedBecause) -> ApiError {
    ApiError::new(ErrorKind::ServiceUnavailable, because.to_string())
}

pub(crate) fn not_understood() -> ApiError {
    let message = "the leader runs another version of this program";
    ApiError::new(ErrorKind::ServiceUnavailable, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{
        AttributeValue, Item, PackedItem, Put, TableChange, TableName, UpdateTable,
    };

    const LEVEL_1: Encoder =
        Encoder { level: FeatureLevel::FIRST, now_unix_ms: 0, index_lag_ms: 0, session: None };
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
            encoder.checked_command(v2::Operation::UpdateTable(Box::new(change.clone())).into())
        };
        let old = bytes(&table::Command::UpdateTable(update)).unwrap();
        assert_eq!(entry(LEVEL_1, &change).unwrap().as_bytes(), old);
        change.capacity.warm.read = Some(20_000);
        assert_eq!(entry(LEVEL_1, &change).unwrap_err(), needs_upgrade());
        assert_eq!(entry(LEVEL_2, &change).unwrap().as_bytes()[0], VERSION_2_TAG);
        let described = LEVEL_1.read(&v2::Read::Table(songs()).into()).unwrap();
        assert_eq!(described.as_bytes(), bytes(&table::Read::Table(songs())).unwrap());
    }

    #[test]
    fn a_command_that_would_take_long_to_decode_is_not_proposed() {
        let map = AttributeValue::M([("a".to_owned(), AttributeValue::Null)].into());
        let entry = |maps| {
            let key = Item::from([("id", AttributeValue::L(vec![map.clone(); maps]))]);
            let delete = ringleader_item::Delete::new(songs(), key);
            LEVEL_2.checked_command(table::Command::Delete(delete).into()).map(drop)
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
            let error =
                encoder.checked_command(table::Command::Put(put.clone()).into()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Validation);
        }
    }
}
