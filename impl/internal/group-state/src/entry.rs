//! What a replica returns for a log entry or a query, and the errors that stop it.

use ringleader_core::ids::LogIndex;
use ringleader_protocols::session_token::Position;
use ringleader_replica::StateError;
use ringleader_storage::engine::Engine;
use ringleader_table::request::{Found, TableAnswer, Version};
use ringleader_table::wire::{v1, v2, v3};
use ringleader_table::{TableError, Tables};
use ringleader_wire::cluster::FeatureLevel;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use ringleader_wire::{Command, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The result of a query. The order of the variants is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReadAnswer {
    /// The result of a version 1 query, which may be a rejection.
    Found(Box<v1::Found>),
    /// The replica cannot decode the query: it comes from a newer release.
    NotUnderstood,
    /// The answer is longer than a node may send.
    TooLong,
    /// The result of a version 2 query.
    FoundV2(Box<v2::Found>),
    /// The result of a version 3 query.
    FoundV3(Box<v3::Found>),
    /// The result of a version 3 query, with the replica's position in each table that the query
    /// named.
    Positioned(Box<v3::Found>, Vec<Option<Position>>),
}

/// The result of a command. The order of the variants is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CommandAnswer {
    /// The result of a version 1 command.
    Applied(v1::AnswerV1),
    /// The leader skipped the command because it could not decode it. Only the first release does that.
    NotUnderstood,
    /// The command was applied, but its answer is longer than a node may send.
    TooLong,
    /// The result of a version 2 command.
    AppliedV2(v2::AnswerV2),
    /// The result of a version 3 command.
    AppliedV3(v3::AnswerV3),
    /// An update of the control plane was applied.
    Control {
        /// False if the update was planned on another revision, and was therefore ignored.
        took_effect: bool,
    },
}

const SAME_VERSION: &str = "a result can be expressed in the version of its request";

impl ReadAnswer {
    /// Converts the result of a read to the version of its query.
    pub(crate) fn new(version: Version, found: Found) -> Self {
        match version {
            Version::V1 => Self::Found(Box::new(found.try_into().expect(SAME_VERSION))),
            Version::V2 => Self::FoundV2(Box::new(found.try_into().expect(SAME_VERSION))),
            Version::V3 | _ => Self::FoundV3(Box::new(found.into())),
        }
    }
}

impl CommandAnswer {
    /// Converts an answer to the version of its command.
    pub(crate) fn new(version: Version, answer: TableAnswer) -> Self {
        match version {
            Version::V1 => Self::Applied(answer.try_into().expect(SAME_VERSION)),
            Version::V2 => Self::AppliedV2(answer.try_into().expect(SAME_VERSION)),
            Version::V3 | _ => Self::AppliedV3(answer.into()),
        }
    }
}

/// A committed entry that this release cannot apply.
#[derive(Debug, thiserror::Error)]
#[error(
    "log entry {index} cannot be applied by this release, which supports feature level {}: {cause}. \
     The replica stops instead of skipping the entry; start it with the release that its peers run",
    FeatureLevel::SUPPORTED
)]
struct Unsupported {
    index: u64,
    cause: String,
}

/// The error that stops a replica at the entry `index`.
pub(crate) fn unsupported(index: LogIndex, cause: &dyn std::fmt::Display) -> StateError {
    StateError::new(Unsupported { index: index.0, cause: cause.to_string() })
}

/// Converts a table error to a replica's error, distinguishing a pending read from a failure.
pub(crate) fn state_error<E: Engine>(error: TableError<E::Error>) -> StateError {
    if Tables::<E>::is_pending(&error) { StateError::pending() } else { StateError::new(error) }
}

/// Decodes the content of the committed entry `index`.
pub(crate) fn decoded<T: DeserializeOwned>(index: LogIndex, bytes: &[u8]) -> Result<T, StateError> {
    codec::decode(bytes, COMMAND_LENGTH_MAX).map_err(|error| unsupported(index, &error))
}

/// Encodes `answer`, or `too_long` instead if the answer exceeds the length limit.
pub(crate) fn encoded<T: Serialize>(answer: &T, too_long: &T) -> Command {
    let bytes = codec::encode(answer, ANSWER_LENGTH_MAX)
        .or_else(|_| codec::encode(too_long, ANSWER_LENGTH_MAX));
    bytes.expect("the substitute is a few bytes long").into()
}
