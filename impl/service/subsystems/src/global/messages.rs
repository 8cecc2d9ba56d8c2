//! What regions say to each other. The order of variants is the wire form, so new ones are added at the end.
//! Every request may be repeated or arrive late.

use super::{Forwarded, Petition};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_core::global::{MemberId, Progress};
use ringleader_core::history::Acquaintance;
use ringleader_item::TableName;
use ringleader_item::options::Replication;
use ringleader_table::check::{Extra, Held, Row};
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
    /// Exchanges what the two clusters remember of each other. It names the sender, and has what the sender remembers.
    /// This and the following requests need feature level 6.
    Vouch(Replica, MemberId, Option<Acquaintance>),
    /// Asks for the first rows from a key on, unless those before the second key have this digest.
    Rows(Replica, Vec<u8>, Option<Vec<u8>>, u64),
    /// Asks what the region holds for the first of these keys.
    Held(Replica, Vec<Vec<u8>>, Extra),
    /// Is answered once all other regions have the writes that this one has taken so far.
    Flush(Replica),
    /// Whether the region can open a connection to any of these. Without any, it only shows that the region knows the
    /// request. This and the following requests are new with feature level 7.
    Reach(TableName, Vec<String>),
    /// Whether all its nodes encrypt their files. From then on, they have to.
    Encrypt,
    /// Whether its policies allow what a client of the sender asks for.
    Judge(Box<Petition>),
    /// Executes the request of a client. It is sent once.
    Forward(Box<Forwarded>),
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
    Vouched(Vouched),
    /// Rows, and the key at which they go on.
    Rows(Vec<Row>, Option<Vec<u8>>),
    Held(Vec<Held>),
    /// The result of [`Request::Judge`] or [`Request::Forward`]: a body, or an error for the client.
    Answered(Result<Vec<u8>, (ErrorKind, String)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Vouched {
    /// The answering cluster, at present.
    pub(super) own: Acquaintance,
    /// What it remembers of the asking one.
    pub(super) of_sender: Option<Acquaintance>,
    pub(super) has_replica: bool,
    /// Whether it still has to compare its tables after a rollback or a cold start.
    pub(super) is_comparing: bool,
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
