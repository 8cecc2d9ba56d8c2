//! The `DynamoDB` data model: items, values, exact numbers, keys and conditions, and the operations
//! that the API layer passes to a table. This crate is pure: it uses no JSON, no clock and no I/O.
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | [`limits`] | every bound, with its source |
//! | [`number`] | 38-digit decimals: parse, print, order |
//! | [`value`] | [`AttributeValue`], [`Item`], the item size rule |
//! | [`packed`] | the one stored form of an item: canonical, versioned, decoded without trust |
//! | [`allowance`] | the memory budget of a client's request |
//! | [`key`] | key schemas and the order-preserving key encoding |
//! | [`condition`] | condition expressions as programs, and their evaluation |
//! | [`projection`] | which parts of an item a reader wants |
//! | [`update`] | update expressions as programs, and the changing of items |
//! | [`table`] | tables: names, keys, indexes, tags, expiry |
//! | [`options`] | further table settings: composite index keys, warm and on-demand throughput |
//! | [`stream`] | streams and change records |
//! | [`key_layout`] | where an item lies in a table or an index |
//! | [`semantics`] | versions of what an operation computes |
//! | [`capacity`] | what requests cost |
//! | [`operation`] | what a request asks of items and why a table refuses |
//! | [`read`] | queries and scans, and where in the key space they read |
//! | [`batch`] | several reads or writes in one request |
//! | [`transaction`] | several operations at once or not at all |

#![forbid(unsafe_code)]

pub mod allowance;
pub mod batch;
pub mod capacity;
pub mod condition;
pub mod key;
pub mod key_layout;
pub mod limits;
pub mod number;
pub mod operation;
pub mod options;
pub mod packed;
pub mod projection;
pub mod read;
pub mod semantics;
pub mod stream;
pub mod table;
pub mod transaction;
pub mod update;
pub mod value;

pub use batch::{BatchGet, BatchWrite, BatchedWrite, Called, KeysAndAttributes, WrittenProjection};
pub use capacity::{Consumed, ConsumedKind, ItemCollection, ReturnCapacity, ReturnMetrics, Units};
pub use condition::{Comparator, Condition, Operand, Path, PathElement, Predicate, Step};
pub use key::{Key, KeyAttribute, KeyKind, KeySchema};
pub use key_layout::KeyLayout;
pub use number::Number;
pub use operation::{
    ConditionCheck, Delete, Get, Put, Refusal, Rejection, ReturnOld, ReturnValues,
    TableChangeError, Update,
};
pub use options::{Capacity, IndexOptions, Rates, TableChange, TableDetails, TableOptions};
pub use packed::PackedItem;
pub use projection::Projection;
pub use read::{KeyCondition, KeyRange, KeyTest, Page, Query, ReadError, Scan, Segment, Select};
pub use semantics::Semantics;
pub use stream::{
    AddedIndex, Cause, ChangeRecord, Stream, StreamChange, StreamDetails, StreamView,
};
pub use table::{
    BillingMode, Extent, GlobalIndex, IndexName, IndexProjection, IndexUpdate, ListTables,
    LocalIndex, SourceKind, TableClass, TableDefinition, TableDescription, TableId, TableName,
    TableReport, TableStatus, TagTable, Throughput, UntagTable, UpdateTable, UpdateTimeToLive,
};
pub use transaction::{CancellationReason, TransactGet, TransactPart, TransactWrite};
pub use update::{Action, UpdateError, UpdateProgram, ValueStep};
pub use value::{AttributeValue, Item};
