//! What regions say to each other. The order of variants is the wire form, so new ones are added at the end.
//! Every request may be repeated or arrive late.

use ringleader_api::{ApiError, ErrorKind};
use ringleader_core::global::{MemberId, Progress};
use ringleader_item::TableName;
use ringleader_item::options::Replication;
use ringleader_table::global::{Record, Replica};
use ringleader_table::partition::Schema;
use ringleader_wire::codec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) const BYTES_MAX: usize = 4 << 20;

/// A request, with the name of the region that it is meant for.
pub(super) type Addressed = (String, Request);

/// A replica in a request is the receiver's.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Whether the region could create a replica of this table, whose other replicas are in these regions.
    MayCreate(Box<Schema>, Vec<String>),
    /// Whether it could delete its replica.
    MayDelete(TableName),
    /// Merges views and settings. A sponsor adds the schema, and the receiver then creates the table.
    Exchange(Replica, Box<Replication>, Option<Box<Schema>>),
    /// Applies the sender's records.
    Deliver(Replica, MemberId, Vec<Record>),
    /// Seals a time in all groups, and asks for their progress.
    Survey(Replica, u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    /// The request fails, and would fail again.
    Refused(String),
    /// It may succeed later.
    Unavailable(String),
    /// The leader of the home group has no such replica.
    Gone,
    Exchanged(Box<Replication>),
    Surveyed(Progress),
}

impl From<ApiError> for Response {
    fn from(error: ApiError) -> Self {
        let message = error.message().to_owned();
        if matches!(error.kind(), ErrorKind::Validation | ErrorKind::LimitExceeded) {
            Self::Refused(message)
        } else {
            Self::Unavailable(message)
        }
    }
}

pub(super) fn encode(message: &impl Serialize) -> Result<Vec<u8>, ApiError> {
    codec::encode(message, BYTES_MAX).map_err(super::unavailable)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    codec::decode(bytes, BYTES_MAX)
        .map_err(|it| super::unavailable(format!("a message cannot be read: {it}")))
}
