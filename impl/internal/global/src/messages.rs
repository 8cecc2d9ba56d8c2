//! The messages between regions. The order of variants is part of the wire format, so add new
//! variants at the end. Any request may be duplicated or delayed.

use super::{Forwarded, Petition};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::{Replication, TableName};
use ringleader_protocols::global::{MemberId, Progress};
use ringleader_protocols::history::Acquaintance;
use ringleader_table::check::{Extra, Held, Row};
use ringleader_table::global::{Record, Replica};
use ringleader_table::partition::Schema;
use ringleader_wire::codec;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(super) const BYTES_MAX: usize = 4 << 20;

/// A request, with the name of the region that it is meant for.
pub(super) type Addressed = (String, Request);

/// A request to another region. A `Replica` in a request identifies the receiver's replica.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks whether the receiver could create a replica of this table, whose other replicas are in
    /// the given regions.
    MayCreate(Box<Schema>, Vec<String>),
    /// Asks whether the receiver could delete its replica.
    MayDelete(TableName),
    /// Merges the sender's view and settings with the receiver's. The region that invites a new
    /// replica adds the schema, from which the receiver creates the table.
    Exchange(Replica, Box<Replication>, Option<Box<Schema>>),
    /// Applies the sender's records.
    Deliver(Replica, MemberId, Vec<Record>),
    /// Seals a time in all groups, and asks for their progress.
    Survey(Replica, u64),
    /// Exchanges the history marks that the two clusters remember of each other. Holds the sender's
    /// id, and the mark that the sender remembers of the receiver. This request and the following
    /// ones need feature level 6.
    Vouch(Replica, MemberId, Option<Acquaintance>),
    /// Asks for a page of rows starting at the first key. The answer is `Done` instead if the rows
    /// from there to the second key have the given digest.
    Rows(Replica, Vec<u8>, Option<Vec<u8>>, u64),
    /// Asks for the receiver's items for the first few of these keys.
    Held(Replica, Vec<Vec<u8>>, Extra),
    /// Asks the receiver to answer once all other regions have the writes that it has accepted so
    /// far.
    Flush(Replica),
    /// Asks whether the receiver can open a connection to any of these regions. With an empty list,
    /// it only tests whether the receiver supports this request. This request and the following
    /// ones need feature level 7.
    Reach(TableName, Vec<String>),
    /// Asks whether all of the receiver's nodes encrypt their files. If so, they are required to
    /// from then on.
    Encrypt,
    /// Asks whether the receiver's policies allow a change that a client of the sender has
    /// requested.
    Judge(Box<Petition>),
    /// Executes a client's request. The sender never retries this request.
    Forward(Box<Forwarded>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    /// The request has failed, and would fail again.
    Refused(String),
    /// The request has failed, but may succeed later.
    Unavailable(String),
    /// The leader of the home group has no such replica.
    Gone,
    Exchanged(Box<Replication>),
    Surveyed(Progress),
    Vouched(Vouched),
    /// A page of rows, and the key at which the next page starts.
    Rows(Vec<Row>, Option<Vec<u8>>),
    Held(Vec<Held>),
    /// The result of [`Request::Judge`] or [`Request::Forward`]: a body, or an error for the client.
    Answered(Result<Vec<u8>, (ErrorKind, String)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Vouched {
    /// The id and the current history mark of the answering cluster.
    pub(super) own: Acquaintance,
    /// The id and the history mark that the answering cluster remembers of the requesting one.
    pub(super) of_sender: Option<Acquaintance>,
    pub(super) has_replica: bool,
    /// Whether the answering cluster still has to compare its tables after a rollback or a cold
    /// start.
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
