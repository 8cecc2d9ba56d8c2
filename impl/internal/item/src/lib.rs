//! The `DynamoDB` data model: items, values, exact numbers, keys and conditions, and the operations
//! that the API layer passes to a table. This crate is pure: it uses no JSON, no clock and no I/O.
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | [`limits`] | every bound, with its source |
//! | `number` | 38-digit decimals: parse, print, order |
//! | `value` | [`AttributeValue`], [`Item`], the item size rule |
//! | `packed` | the one stored form of an item: canonical, versioned, decoded without trust |
//! | [`allowance`] | the memory budget of a client's request |
//! | `name` | the names of tables and indexes |
//! | `key` | key schemas and the order-preserving key encoding |
//! | `condition` | condition expressions as programs, and their evaluation |
//! | `projection` | which parts of an item a reader wants |
//! | `update` | update expressions as programs, and the changing of items |
//! | `table` | tables: keys, indexes, tags, expiry |
//! | `options` | further table settings: composite index keys, warm and on-demand throughput |
//! | `stream` | streams and change records |
//! | `read_error` | why a query or a scan is refused |
//! | `key_layout` | where an item lies in a table or an index |
//! | `semantics` | versions of what an operation computes |
//! | `capacity` | what requests cost |
//! | `operation` | what a request asks of items and why a table refuses |
//! | `read` | queries and scans, and where in the key space they read |
//! | `batch` | several reads or writes in one request |
//! | `transaction` | several operations at once or not at all |

#![forbid(unsafe_code)]

pub mod allowance;
mod batch;
mod capacity;
mod condition;
mod key;
mod key_layout;
pub mod limits;
mod name;
mod number;
mod operation;
mod options;
mod packed;
mod projection;
mod read;
mod read_error;
mod semantics;
mod stream;
mod table;
mod transaction;
mod update;
mod value;

pub use batch::{BatchGet, BatchWrite, BatchedWrite, Called, KeysAndAttributes, WrittenProjection};
pub use capacity::{
    Consumed, ConsumedKind, IndexChange, ItemCollection, Price, READ_UNIT_BYTES, ReturnCapacity,
    ReturnMetrics, Units,
};
pub use condition::{
    Comparator, Condition, ConditionError, Operand, Path, PathElement, Predicate, Step,
    size_of_value,
};
pub use key::{Key, KeyAttribute, KeyError, KeyKind, KeySchema, Token};
pub use key_layout::KeyLayout;
pub use name::{IndexName, TableName, TableNameError};
pub use number::{Number, NumberError};
pub use operation::{
    CancellationReason, ConditionCheck, Delete, Get, Put, Refusal, Rejection, ReturnOld,
    ReturnValues, TableChangeError, Update,
};
pub use options::{
    Capacity, IndexOptions, Origin, Rates, Replication, Security, SecurityChange, Setting,
    TableChange, TableDetails, TableOptions,
};
pub use packed::{Container, PackedAttributes, PackedError, PackedItem, PackedSink, Scalar};
pub use projection::{Projection, ProjectionError, first_clash};
pub use read::{
    KeyCondition, KeyRange, KeyTest, Page, PagePlan, Query, Scan, Segment, SegmentError, Select,
    StoreRange,
};
pub use read_error::ReadError;
pub use semantics::Semantics;
pub use stream::{
    AddedIndex, Cause, ChangeRecord, RETENTION_MS, Stream, StreamChange, StreamDetails, StreamView,
};
pub use table::{
    BillingMode, Extent, GlobalIndex, IndexProjection, IndexUpdate, ListTables, LocalIndex,
    SourceKind, TableClass, TableDefinition, TableDescription, TableId, TableReport, TableStatus,
    TagTable, Throughput, UntagTable, UpdateTable, UpdateTimeToLive,
};
pub use transaction::{TransactGet, TransactPart, TransactWrite};
pub use update::{Action, ProgramError, UpdateError, UpdateProgram, ValueStep};
pub use value::{AttributeValue, Item};
