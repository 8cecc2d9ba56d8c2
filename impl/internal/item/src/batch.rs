//! Batches: several reads or several writes in one request, each executed independently.

use crate::capacity::{ReturnCapacity, ReturnMetrics};
use crate::{Item, PackedItem, Projection, TableName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Reads 1 to 100 items of any tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchGet {
    /// What to read of each table.
    pub tables: BTreeMap<TableName, KeysAndAttributes>,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
    /// The ARNs of the tables that the request identified by ARN instead of by name. Used only to
    /// build the response.
    #[serde(skip)]
    pub called: Called,
}

/// Maps a table's name to the ARN by which the request identified the table.
pub type Called = BTreeMap<TableName, String>;

/// Which items of a table to read, and how.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysAndAttributes {
    /// The key attributes of each item, without duplicates.
    pub keys: Vec<Item>,
    /// Whether the reads must see every write that was acknowledged before them.
    pub consistent_read: bool,
    /// The parts of the items to return. `None` returns whole items.
    pub projection: Option<Projection>,
    /// The projection as the request wrote it. The response repeats it with any unprocessed keys.
    pub written: WrittenProjection,
}

/// A projection as a request wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenProjection {
    /// `ProjectionExpression`
    pub expression: Option<String>,
    /// `ExpressionAttributeNames`; empty if the request has none.
    pub names: BTreeMap<String, String>,
    /// `AttributesToGet`; empty if the request has none.
    pub attributes: Vec<String>,
}

/// Puts and deletes 1 to 25 items of any tables, without conditions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchWrite {
    /// What to write to each table.
    pub tables: BTreeMap<TableName, Vec<BatchedWrite>>,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
    /// Whether the response reports the sizes of item collections.
    pub metrics: ReturnMetrics,
    /// The ARNs of the tables that the request identified by ARN instead of by name. Used only to
    /// build the response.
    #[serde(skip)]
    pub called: Called,
}

/// One write of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchedWrite {
    /// Stores an item.
    Put(PackedItem),
    /// Removes the item with these key attributes.
    Delete(Item),
}
