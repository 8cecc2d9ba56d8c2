//! Commands and reads as bytes, in the version that the cluster's feature level allows, and their
//! results back from bytes.

use super::unix_ms;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::allowance::{self, EXPRESSION_STRUCTURE_MAX};
use ringleader_item::{Capacity, TableOptions};
use ringleader_node::{Cluster, Outcome};
use ringleader_state::{CommandAnswer, ReadAnswer, VERSION_2_TAG};
use ringleader_table::{self as table, v2};
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use ringleader_wire::{Command, codec};
use serde::Serialize;
use std::time::Duration;

/// How to encode at the moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Encoder {
    pub(super) has_version_2: bool,
    index_lag_ms: u32,
}

impl Encoder {
    pub(super) fn new(cluster: &Cluster, index_lag: Duration) -> Self {
        Self {
            has_version_2: cluster.identity().level >= FeatureLevel::SECOND,
            index_lag_ms: index_lag.as_millis().try_into().unwrap_or(u32::MAX),
        }
    }

    /// The log entry of an operation.
    pub(crate) fn command(self, operation: v2::Operation) -> Result<Command, ApiError> {
        if !self.has_version_2 {
            return bytes(&as_version_1(operation)?).map(Command::from);
        }
        let mut command = v2::Command::new(operation, unix_ms());
        command.index_lag_ms = self.index_lag_ms;
        bytes(&(VERSION_2_TAG, command)).map(Command::from)
    }

    /// The same, once it is certain that replicas can decode it, and quickly: they stop at an entry that
    /// they cannot decode, and send no heartbeat meanwhile.
    pub(super) fn checked_command(self, operation: v2::Operation) -> Result<Command, ApiError> {
        let entry = self.command(operation)?;
        let decode = || match entry.as_bytes() {
            [VERSION_2_TAG, rest @ ..] => {
                codec::decode::<v2::Command>(rest, COMMAND_LENGTH_MAX).map(drop)
            }
            all => codec::decode::<table::Command>(all, COMMAND_LENGTH_MAX).map(drop),
        };
        // A tenth more, for the keys and paths around the largest expressions.
        let decoded = allowance::within(EXPRESSION_STRUCTURE_MAX / 10 * 11, decode)?;
        let invalid = |error| format!("The request cannot be replicated: {error}");
        decoded
            .map(|()| entry)
            .map_err(|error| ApiError::new(ErrorKind::Validation, invalid(error)))
    }

    pub(super) fn read(self, read: &v2::Read) -> Result<Command, ApiError> {
        let encoded = match read {
            _ if self.has_version_2 => bytes(&(VERSION_2_TAG, read)),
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

pub(super) fn bytes<T: Serialize>(value: &T) -> Result<Vec<u8>, ApiError> {
    codec::encode(value, COMMAND_LENGTH_MAX).map_err(|error| {
        let message = format!(
            "Request size has exceeded the maximum allowed size, counting a placeholder wherever it \
             is used: {error}"
        );
        ApiError::new(ErrorKind::Validation, message)
    })
}

/// Bytes of the answer in an outcome.
pub(super) fn length(outcome: &Outcome) -> usize {
    if let Outcome::Done(answer) = outcome { answer.as_bytes().len() } else { 0 }
}

/// What applying a command returned, unless the table rejected it.
pub(crate) fn applied(outcome: Outcome) -> Result<v2::Answer, ApiError> {
    let answer = match codec::decode(done(outcome)?.as_bytes(), ANSWER_LENGTH_MAX) {
        Ok(CommandAnswer::Applied(answer)) => answer.into(),
        Ok(CommandAnswer::AppliedV2(answer)) => answer,
        Ok(CommandAnswer::NotUnderstood) => return Err(not_understood()),
        // The command was applied, and its answer is lost.
        Ok(_) | Err(_) => return Err(ApiError::outcome_unknown()),
    };
    if let v2::Answer::Rejected(rejection) = answer { Err(rejection.into()) } else { Ok(answer) }
}

/// What a read found, which may be a rejection.
pub(super) fn found(outcome: Outcome) -> Result<v2::Found, ApiError> {
    match codec::decode(done(outcome)?.as_bytes(), ANSWER_LENGTH_MAX) {
        Ok(ReadAnswer::Found(found)) => Ok((*found).into()),
        Ok(ReadAnswer::FoundV2(found)) => Ok(*found),
        Ok(ReadAnswer::TooLong) => {
            Err(ApiError::new(ErrorKind::Validation, "The answer would exceed the maximum size"))
        }
        Ok(_) | Err(_) => Err(not_understood()),
    }
}

fn done(outcome: Outcome) -> Result<Command, ApiError> {
    match outcome {
        Outcome::Done(answer) => Ok(answer),
        Outcome::Unknown => Err(ApiError::outcome_unknown()),
        Outcome::Refused(because) => {
            Err(ApiError::new(ErrorKind::ServiceUnavailable, because.to_string()))
        }
    }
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

    const LEVEL_1: Encoder = Encoder { has_version_2: false, index_lag_ms: 0 };
    const LEVEL_2: Encoder = Encoder { has_version_2: true, ..LEVEL_1 };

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
            encoder.checked_command(v2::Operation::UpdateTable(Box::new(change.clone())))
        };
        let old = bytes(&table::Command::UpdateTable(update)).unwrap();
        assert_eq!(entry(LEVEL_1, &change).unwrap().as_bytes(), old);
        change.capacity.warm.read = Some(20_000);
        assert_eq!(entry(LEVEL_1, &change).unwrap_err(), needs_upgrade());
        assert_eq!(entry(LEVEL_2, &change).unwrap().as_bytes()[0], VERSION_2_TAG);
        let described = LEVEL_1.read(&v2::Read::Table(songs())).unwrap();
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
        for encoder in [LEVEL_1, LEVEL_2] {
            let error =
                encoder.checked_command(table::Command::Put(put.clone()).into()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Validation);
        }
    }
}
