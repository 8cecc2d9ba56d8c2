//! The four operations of `DynamoDB` Streams, which have a target prefix of their own.
//!
//! | module | holds |
//! |---|---|
//! | `names` | resource names, labels, shard ids, sequence numbers and iterators as text |
//! | `arn` | the region in the resource name of a stream |
//! | `request` | the inputs |
//! | `answer` | the outputs |

mod answer;
mod arn;
mod names;
mod request;

pub use answer::{encode_iterator, encode_records, encode_stream, encode_streams};
pub(crate) use arn::shown_arn;
pub use arn::{arn_alias, marked, region_alias};
pub(crate) use names::label_text;
pub use names::{SequenceNumber, ShardIterator, StreamName};
pub(crate) use request::translate;

use ringleader_item::TableName;
use ringleader_protocols::changes::ShardId;

/// The prefix of a Streams operation's name in `X-Amz-Target`.
pub const TARGET_PREFIX: &str = "DynamoDBStreams_20120810.";

/// The names of the operations of Streams.
pub(crate) const OPERATIONS: [&str; 4] =
    ["ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"];

/// The stream that an ARN names.
pub(crate) fn stream_named(arn: &str) -> Option<StreamName> {
    StreamName::parse(arn).ok().map(|(_, name)| name)
}

/// A request about streams.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamRequest {
    /// `ListStreams`.
    List {
        /// If set, list only the streams of tables with this name.
        table: Option<TableName>,
        /// If set, list only the streams after this one.
        after: Option<StreamName>,
        /// The maximum number of streams to list.
        limit: usize,
    },
    /// `DescribeStream`.
    Describe {
        /// The stream.
        stream: StreamName,
        /// The shards to show.
        shards: ShardPage,
    },
    /// `GetShardIterator`.
    Iterator {
        /// The stream.
        stream: StreamName,
        /// The shard.
        shard: ShardId,
        /// Where to begin.
        start: Start,
    },
    /// `GetRecords`.
    Records {
        /// Where to read.
        iterator: ShardIterator,
        /// The maximum number of records to return.
        limit: u32,
    },
}

impl StreamRequest {
    /// The operation's name.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        match self {
            Self::List { .. } => "ListStreams",
            Self::Describe { .. } => "DescribeStream",
            Self::Iterator { .. } => "GetShardIterator",
            Self::Records { .. } => "GetRecords",
        }
    }
}

/// Which shards `DescribeStream` shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardPage {
    after: Option<ShardId>,
    children_of: Option<ShardId>,
    limit: usize,
}

/// Where a new iterator begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record.
    TrimHorizon,
    /// After the newest record.
    Latest,
    /// At a record.
    At(SequenceNumber),
    /// After a record.
    After(SequenceNumber),
    /// At the first record whose time is at least this, in milliseconds since 1970.
    AtTime(u64),
}

/// The `StreamStatus` of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamStatus {
    /// Some partition has no shard yet.
    Enabling,
    /// Every write produces a record.
    Enabled,
    /// Some shard is still open.
    Disabling,
    /// All shards are closed.
    Disabled,
}
