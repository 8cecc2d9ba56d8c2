//! Parses an operation's name and body into a typed request. There is one file per operation.

pub(crate) mod batch;
pub(crate) mod create_table;
pub(crate) mod delete_item;
pub(crate) mod get_item;
mod legacy;
pub(crate) mod parameters;
pub(crate) mod put_item;
pub(crate) mod read;
pub(crate) mod table;
mod table_parts;
pub(crate) mod transaction;
pub(crate) mod update_item;
pub(crate) mod update_table;

use ringleader_item::{
    BatchGet, BatchWrite, Delete, Get, ListTables, Put, Query, Scan, TableName, TagTable,
    TransactGet, TransactWrite, UntagTable, Update, UpdateTimeToLive,
};

/// A request that needs no [`Call`](crate::Call) of its own, validated as far as is possible without
/// looking at a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Describe a table.
    DescribeTable(TableName),
    /// List the tables.
    ListTables(ListTables),
    /// Remove a table.
    DeleteTable(TableName),
    /// Store an item.
    PutItem(Put),
    /// Read an item.
    GetItem(Get),
    /// Change an item.
    UpdateItem(Update),
    /// Remove an item.
    DeleteItem(Delete),
    /// Read items with one partition key.
    Query(Query),
    /// Read all items.
    Scan(Scan),
    /// Read several items.
    BatchGetItem(BatchGet),
    /// Write several items.
    BatchWriteItem(BatchWrite),
    /// Read several items as they are at one moment.
    TransactGetItems(TransactGet),
    /// Write several items, all or nothing.
    TransactWriteItems(TransactWrite),
    /// Tag a table.
    TagResource(TagTable),
    /// Remove tags of a table.
    UntagResource(UntagTable),
    /// List the tags of a table.
    ListTagsOfResource(TableName),
    /// Report whether items expire.
    DescribeTimeToLive(TableName),
    /// Switch the expiry of items on or off.
    UpdateTimeToLive(UpdateTimeToLive),
    /// Report the limits on provisioned throughput.
    DescribeLimits,
    /// Report the endpoint to send requests to.
    DescribeEndpoints,
}

impl Request {
    /// The operation's name.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        match self {
            Self::DescribeTable(_) => "DescribeTable",
            Self::ListTables(_) => "ListTables",
            Self::DeleteTable(_) => "DeleteTable",
            Self::PutItem(_) => "PutItem",
            Self::GetItem(_) => "GetItem",
            Self::UpdateItem(_) => "UpdateItem",
            Self::DeleteItem(_) => "DeleteItem",
            Self::Query(_) => "Query",
            Self::Scan(_) => "Scan",
            Self::BatchGetItem(_) => "BatchGetItem",
            Self::BatchWriteItem(_) => "BatchWriteItem",
            Self::TransactGetItems(_) => "TransactGetItems",
            Self::TransactWriteItems(_) => "TransactWriteItems",
            Self::TagResource(_) => "TagResource",
            Self::UntagResource(_) => "UntagResource",
            Self::ListTagsOfResource(_) => "ListTagsOfResource",
            Self::DescribeTimeToLive(_) => "DescribeTimeToLive",
            Self::UpdateTimeToLive(_) => "UpdateTimeToLive",
            Self::DescribeLimits => "DescribeLimits",
            Self::DescribeEndpoints => "DescribeEndpoints",
        }
    }
}
