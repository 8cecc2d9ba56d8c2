//! Streams, and the change records that they show.

use crate::{IndexName, KeySchema, PackedItem, TableId, TableName};
use serde::{Deserialize, Serialize};

/// How long a stream keeps a record, in milliseconds.
pub const RETENTION_MS: u64 = 24 * 3_600_000;

/// The images of an item that a stream's records contain, in addition to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamView {
    /// No image, only the key.
    KeysOnly,
    /// The item after the change.
    NewImage,
    /// The item before the change.
    OldImage,
    /// The item both before and after the change.
    NewAndOldImages,
}

impl StreamView {
    /// Every view.
    pub(crate) const ALL: [Self; 4] =
        [Self::KeysOnly, Self::NewImage, Self::OldImage, Self::NewAndOldImages];

    /// Returns the view's `StreamViewType` name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::KeysOnly => "KEYS_ONLY",
            Self::NewImage => "NEW_IMAGE",
            Self::OldImage => "OLD_IMAGE",
            Self::NewAndOldImages => "NEW_AND_OLD_IMAGES",
        }
    }

    /// Returns the view with this `StreamViewType` name, if there is one.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|view| view.name() == name)
    }

    /// Whether it shows the item before the change.
    #[must_use]
    pub fn shows_old(self) -> bool {
        matches!(self, Self::OldImage | Self::NewAndOldImages)
    }

    /// Whether it shows the item after the change.
    #[must_use]
    pub fn shows_new(self) -> bool {
        matches!(self, Self::NewImage | Self::NewAndOldImages)
    }
}

/// The settings of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stream {
    /// The images that the stream's records contain.
    pub view: StreamView,
    /// When the stream was enabled, in milliseconds since 1970. The label is unique among the
    /// streams of a table name.
    pub label: u64,
    /// When the stream was disabled or its table was deleted.
    pub disabled_unix_ms: Option<u64>,
}

impl Stream {
    /// Creates an enabled stream. Its label is assigned later, when it is added to a table.
    #[must_use]
    pub fn new(view: StreamView) -> Self {
        Self { view, label: 0, disabled_unix_ms: None }
    }

    /// Returns whether the stream still receives new records.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.disabled_unix_ms.is_none()
    }
}

/// The `StreamSpecification` of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamChange {
    /// Begin a new stream.
    Enable(StreamView),
    /// End the stream.
    Disable,
}

/// A stream together with a copy of its table's details, because a stream can outlive its table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StreamDetails {
    /// The table's name.
    pub table: TableName,
    /// The table's id.
    pub table_id: TableId,
    /// The table's key.
    pub key_schema: KeySchema,
    /// The stream.
    pub stream: Stream,
}

impl StreamDetails {
    /// The details of a stream of a table.
    #[must_use]
    pub fn new(table: &crate::TableDescription, stream: Stream) -> Self {
        let definition = &table.definition;
        let (name, key_schema) = (definition.name.clone(), definition.key_schema.clone());
        Self { table: name, table_id: table.id, key_schema, stream }
    }
}

/// A global index that was added to a partitioned table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AddedIndex {
    /// A number that distinguishes the index from earlier indexes with the same name. It is
    /// never 0.
    pub serial: u64,
    /// The schema version at which the index became active, or `None` during its backfill.
    pub active_since: Option<u64>,
}

impl AddedIndex {
    /// An index that is still empty.
    #[must_use]
    pub fn new(serial: u64) -> Self {
        Self { serial, active_since: None }
    }
}

/// Why a change record was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// A client wrote the item.
    Client,
    /// The item's time to live was over.
    Expiry,
    /// The item did not change, but this new global index needs an entry for it. The record's new
    /// image is that entry.
    Backfill(IndexName),
    /// A transaction over several groups wrote the item. All its records carry the same id and commit
    /// time, so a restore can take all of them or none.
    Transaction {
        /// The transaction.
        id: u128,
        /// The time of its commit, in milliseconds since 1970.
        unix_ms: u64,
    },
}

/// One change of one item. It holds whole items, so applying it needs no expression and no earlier record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChangeRecord {
    /// A sequence number that increases with every change of the item.
    pub sequence: u64,
    /// The time of the change, in milliseconds since 1970. It never decreases for an item. All
    /// changes that one log entry makes to a table have the same time.
    pub unix_ms: u64,
    /// The reason why the record was written.
    pub cause: Cause,
    /// The item before, unless the change created it.
    pub old: Option<PackedItem>,
    /// The item after, unless the change removed it.
    pub new: Option<PackedItem>,
}

impl ChangeRecord {
    /// A record without images.
    #[must_use]
    pub fn new(sequence: u64, unix_ms: u64, cause: Cause) -> Self {
        Self { sequence, unix_ms, cause, old: None, new: None }
    }
}
