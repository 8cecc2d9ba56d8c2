//! Why a table refuses a query or a scan.

use crate::IndexName;
use serde::{Deserialize, Serialize};

/// The reason why a query or scan is not valid for a table. The `Display` texts are `DynamoDB`'s
/// own messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReadError {
    /// The table has no such index.
    #[error("The table does not have the specified index: {0}")]
    IndexNotFound(IndexName),
    /// The index does not show all items yet.
    #[error("Cannot read from backfilling global secondary index: {0}")]
    Backfilling(IndexName),
    /// A consistent read was requested from a global index, which is only eventually consistent.
    #[error("Consistent reads are not supported on global secondary indexes")]
    ConsistentGlobal,
    /// All attributes were requested from a global index that does not project all of them.
    #[error(
        "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for \
         global secondary index {0} because its projection type is not ALL"
    )]
    NotAllProjected(IndexName),
    /// Attributes were requested from a global index that does not project them.
    #[error(
        "One or more parameter values were invalid: Global secondary index {index} does not project \
         [{attributes}]"
    )]
    NotProjected {
        /// The index.
        index: IndexName,
        /// The missing attributes, separated by commas.
        attributes: String,
    },
    /// The key condition has no test for a required key attribute.
    #[error("Query condition missed key schema element: {0}")]
    KeyMissed(String),
    /// The test on the partition key is not an equality test.
    #[error("Query key condition not supported")]
    KeyConditionNotSupported,
    /// The condition's value is of another type than the key.
    #[error(
        "One or more parameter values were invalid: Condition parameter type does not match schema \
         type"
    )]
    KeyType,
    /// A key cannot be an empty text or empty bytes.
    #[error(
        "One or more parameter values are not valid. The AttributeValue for a key attribute cannot \
         contain an empty {kind} value. Key: {name}"
    )]
    KeyEmpty {
        /// The attribute.
        name: String,
        /// `string` or `binary`.
        kind: String,
    },
    /// The condition's value is longer than a key can be.
    #[error(
        "One or more parameter values were invalid: Size of {which} has exceeded the maximum size \
         limit of {limit} bytes"
    )]
    KeyTooLong {
        /// `hashkey` or `rangekey`.
        which: String,
        /// The limit.
        limit: usize,
    },
    /// A query's filter looks at a key attribute.
    #[error(
        "Filter Expression can only contain non-primary key attributes: Primary key attribute: {0}"
    )]
    FilterOnKey(String),
    /// The start key is not a key of the table or index that is read.
    #[error("The provided starting key is invalid")]
    Start,
    /// The start key differs from the schema in its attribute names or types.
    #[error(
        "The provided starting key is invalid: The provided key element does not match the schema"
    )]
    StartSchema,
    /// The start key does not satisfy the key condition.
    #[error("The provided starting key is outside query boundaries based on provided conditions")]
    StartOutside,
    /// The start key belongs to another segment.
    #[error(
        "The provided starting key is invalid: Invalid ExclusiveStartKey. Please use \
         ExclusiveStartKey with correct Segment. TotalSegments: {total} Segment: {number}"
    )]
    StartSegment {
        /// The segment that was asked for.
        number: u32,
        /// The total number of segments.
        total: u32,
    },
}
