//! Operations on single items, and the reasons why a table refuses a request. The API layer and the
//! table share these types.

use crate::capacity::{ReturnCapacity, ReturnMetrics};
use crate::key::KeyError;
use crate::read_error::ReadError;
use crate::update::UpdateError;
use crate::{Condition, IndexName, Item, PackedItem, Projection, TableName, UpdateProgram};
use serde::{Deserialize, Serialize};

/// Whether a response includes the item as it was before the write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReturnOld {
    /// The response does not include the item.
    #[default]
    None,
    /// The response includes the whole old item, if there was one.
    AllOld,
}

/// The attributes that the response to an update includes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReturnValues {
    /// No attributes.
    #[default]
    None,
    /// The item as it was.
    AllOld,
    /// The updated parts as they were.
    UpdatedOld,
    /// The item as it is now.
    AllNew,
    /// The updated parts as they are now.
    UpdatedNew,
}

/// Reads one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Get {
    /// The table.
    pub table: TableName,
    /// The key attributes.
    pub key: Item,
    /// Whether the read must see every write that was acknowledged before it.
    pub consistent_read: bool,
    /// The parts of the item to return. `None` returns the whole item.
    pub projection: Option<Projection>,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
}

impl Get {
    /// A read of the whole item that must see every write that was acknowledged before it.
    #[must_use]
    pub fn new(table: TableName, key: Item) -> Self {
        let capacity = ReturnCapacity::None;
        Self { table, key, consistent_read: true, projection: None, capacity }
    }

    /// Applies the request's projection, if it has one, to the stored item.
    #[must_use]
    pub fn project(&self, stored: Option<PackedItem>) -> Option<PackedItem> {
        match &self.projection {
            Some(projection) => stored.map(|item| projection.apply_packed(&item)),
            None => stored,
        }
    }
}

/// Stores an item, replacing the one with its key, if the condition holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    /// The table.
    pub table: TableName,
    /// The new item.
    pub item: PackedItem,
    /// The condition that the stored item must satisfy.
    pub condition: Option<Condition>,
    /// Whether a successful put returns the replaced item.
    pub return_values: ReturnOld,
    /// Whether the error for a failed condition includes the stored item.
    pub return_values_on_failure: ReturnOld,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
    /// Whether the response reports the size of the item collection.
    pub metrics: ReturnMetrics,
}

/// Removes the item with a key, if there is one and the condition holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delete {
    /// The table.
    pub table: TableName,
    /// The key attributes.
    pub key: Item,
    /// The condition that the stored item must satisfy.
    pub condition: Option<Condition>,
    /// Whether a successful delete returns the removed item.
    pub return_values: ReturnOld,
    /// Whether the error for a failed condition includes the stored item.
    pub return_values_on_failure: ReturnOld,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
    /// Whether the response reports the size of the item collection.
    pub metrics: ReturnMetrics,
}

/// Updates the item with a given key, or creates it, if the condition holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The table.
    pub table: TableName,
    /// The key attributes.
    pub key: Item,
    /// The changes to make. An update without actions still creates the item if it is absent.
    pub update: UpdateProgram,
    /// The condition that the stored item must satisfy.
    pub condition: Option<Condition>,
    /// The attributes that a successful update returns.
    pub return_values: ReturnValues,
    /// Whether the error for a failed condition includes the stored item.
    pub return_values_on_failure: ReturnOld,
    /// Whether the response reports the consumed capacity.
    pub capacity: ReturnCapacity,
    /// Whether the response reports the size of the item collection.
    pub metrics: ReturnMetrics,
}

/// A part of a transaction that checks a condition on an item without changing the item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionCheck {
    /// The table.
    pub table: TableName,
    /// The key attributes.
    pub key: Item,
    /// The condition that the stored item must satisfy.
    pub condition: Condition,
    /// Whether the error for a failed condition includes the stored item.
    pub return_values_on_failure: ReturnOld,
}

impl Put {
    /// Creates an unconditional put that returns no values.
    #[must_use]
    pub fn new(table: TableName, item: PackedItem) -> Self {
        Self {
            table,
            item,
            condition: None,
            return_values: ReturnOld::None,
            return_values_on_failure: ReturnOld::None,
            capacity: ReturnCapacity::None,
            metrics: ReturnMetrics::None,
        }
    }
}

impl Delete {
    /// Creates an unconditional delete that returns no values.
    #[must_use]
    pub fn new(table: TableName, key: Item) -> Self {
        Self {
            table,
            key,
            condition: None,
            return_values: ReturnOld::None,
            return_values_on_failure: ReturnOld::None,
            capacity: ReturnCapacity::None,
            metrics: ReturnMetrics::None,
        }
    }
}

/// The reason why a table refuses a request. A refused request is guaranteed to have had no effect.
/// Add new variants at the end, because their order is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// No table has this name.
    #[error("no table {0}")]
    TableNotFound(TableName),
    /// A table with this name exists already.
    #[error("table {0} exists")]
    TableExists(TableName),
    /// The attributes do not form a key of this table.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The condition does not hold.
    #[error("the condition does not hold")]
    ConditionFailed {
        /// The stored item, if the request asked for it and there is one.
        old: Option<PackedItem>,
    },
    /// The update cannot be done on the stored item.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// The query or scan is not valid for this table.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The table is being created, updated or deleted.
    #[error("table {0} is being made, changed or removed")]
    TableBusy(TableName),
    /// The table has deletion protection enabled.
    #[error("table {0} is protected against deletion")]
    DeletionProtected(TableName),
    /// The requested change to the table's definition is not allowed.
    #[error(transparent)]
    Change(#[from] TableChangeError),
    /// A part of a transaction failed, so no part took effect. Holds one reason for each part, in
    /// order.
    #[error("the transaction is cancelled")]
    TransactionCancelled(Vec<CancellationReason>),
    /// A transaction with the same token is not finished.
    #[error("a transaction with this token is in progress")]
    TransactionInProgress,
    /// A different transaction has already used the same token.
    #[error("another transaction used this token")]
    TokenReused,
    /// The items of one partition key, indexes included, exceed what a table with local secondary
    /// indexes may hold.
    #[error("the item collection is too large")]
    ItemCollectionTooLarge,
    /// The request uses a feature of the API that this server does not implement.
    #[error("{0} is not supported yet")]
    NotSupported(String),
    /// A batch names an item twice.
    #[error("a batch names an item twice")]
    DuplicateKeys,
    /// Two parts of a transaction work on one item.
    #[error("two parts of a transaction work on one item")]
    DuplicateParts,
    /// The total size of a transaction's items is too large.
    #[error("the items of the transaction are too large together")]
    TransactionTooLarge,
}

/// The reason why a table refuses a request: a [`Refusal`], or a reason for which that type has no
/// variant. A rejected request is guaranteed to have had no effect. Add new variants at the end,
/// because their order is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// One of the refusals.
    #[error(transparent)]
    Refused(Refusal),
    /// A validation error, with the message for the client.
    #[error("{0}")]
    Invalid(String),
    /// Global indexes are so far behind that writes must wait for them.
    #[error("too many global index updates are pending")]
    IndexBacklog,
    /// A transaction over several groups has locked the item.
    #[error("Transaction is ongoing for the item")]
    Locked,
    /// The table is about to be deleted once its backups are complete, and accepts no more writes.
    /// Unlike [`Refusal::TableNotFound`] from a partition, this does not mean that the sender's map
    /// is stale.
    #[error("table {0} is being deleted")]
    TableFrozen(TableName),
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ReadError> for Rejection {
    fn from(error: ReadError) -> Self {
        Self::Refused(error.into())
    }
}

/// The reason why a table's definition cannot be changed. The `Display` texts are `DynamoDB`'s own
/// messages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TableChangeError {
    /// The table has an index of that name.
    #[error("Attempting to create an index which already exists: {0}")]
    IndexExists(IndexName),
    /// The table has no index of that name.
    #[error("Requested resource not found")]
    IndexNotFound(IndexName),
    /// The table has as many global secondary indexes as a table can have.
    #[error(
        "One or more parameter values were invalid: GlobalSecondaryIndex count exceeds the per-table \
         limit of {}",
        crate::limits::GLOBAL_INDEXES_MAX
    )]
    TooManyIndexes,
    /// An attribute has one type in the table and another in the new index.
    #[error(
        "One or more parameter values were invalid: Attributes cannot be redefined. Please check \
         that your attribute has the same type as previously defined. Attribute: {0}"
    )]
    AttributeType(String),
    /// The requested throughput equals the current throughput.
    #[error(
        "The provisioned throughput for the table will not change. The requested value equals the \
         current value. Current ReadCapacityUnits provisioned for the table: {read_units}. Requested \
         ReadCapacityUnits: {read_units}. Current WriteCapacityUnits provisioned for the table: \
         {write_units}. Requested WriteCapacityUnits: {write_units}. Refer to the Amazon DynamoDB \
         Developer Guide for current limits and how to request higher limits."
    )]
    SameThroughput {
        /// The current and requested read units.
        read_units: u64,
        /// The current and requested write units.
        write_units: u64,
    },
    /// The request specifies provisioned throughput together with on-demand billing.
    #[error(
        "One or more parameter values were invalid: Neither ReadCapacityUnits nor WriteCapacityUnits \
         can be specified when BillingMode is PAY_PER_REQUEST"
    )]
    ThroughputOnDemand,
    /// The request specifies no throughput for a new index, although the table has provisioned
    /// throughput.
    #[error(
        "One or more parameter values were invalid: ReadCapacityUnits and WriteCapacityUnits must \
         both be specified for index: {0}"
    )]
    IndexThroughputMissing(IndexName),
    /// Time to live is already enabled.
    #[error("TimeToLive is already enabled")]
    TimeToLiveEnabled,
    /// Time to live is already disabled.
    #[error("TimeToLive is already disabled")]
    TimeToLiveDisabled,
    /// Time to live is enabled with a different attribute.
    #[error("TimeToLive is active on a different AttributeName: current AttributeName is {0}")]
    TimeToLiveAttribute(String),
    /// A table would have more tags than it can have.
    #[error("Too many tags: a resource has {} at most", crate::limits::TAGS_MAX)]
    TooManyTags,
    /// The request creates or deletes more than one global secondary index.
    #[error(
        "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per \
         table"
    )]
    OneIndexAtATime,
    /// The request specifies throughput for an index of a table that is billed on demand.
    #[error(
        "One or more parameter values were invalid: Neither ReadCapacityUnits nor WriteCapacityUnits \
         can be specified for index: {0} when BillingMode is PAY_PER_REQUEST"
    )]
    IndexThroughputOnDemand(IndexName),
    /// An earlier change of the time to live has not taken effect yet.
    #[error("Time to live has been modified multiple times within a fixed interval")]
    TimeToLiveChanging,
}

/// The reason, if any, why one part of a transaction caused its cancellation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CancellationReason {
    /// This part did not cause the cancellation.
    None,
    /// The part's condition does not hold.
    ConditionalCheckFailed {
        /// The stored item, if the part asked for it and there is one.
        item: Option<PackedItem>,
    },
    /// The part's item collection would become too large.
    ItemCollectionSizeLimitExceeded,
    /// Another transaction is in progress on the part's item.
    TransactionConflict,
    /// The part is not valid for this item or table. The string says why.
    ValidationError(String),
}

impl CancellationReason {
    /// The reason's name on the wire.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            Self::None => "None",
            Self::ConditionalCheckFailed { .. } => "ConditionalCheckFailed",
            Self::ItemCollectionSizeLimitExceeded => "ItemCollectionSizeLimitExceeded",
            Self::TransactionConflict => "TransactionConflict",
            Self::ValidationError(_) => "ValidationError",
        }
    }
}
