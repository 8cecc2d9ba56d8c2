//! Change records and their two consumers: streams, and the global indexes of partitioned tables.
//!
//! A write that changes an item appends one [`ChangeRecord`](ringleader_item::ChangeRecord) as part
//! of the same log entry, if the table has a stream or the change affects a global index in another
//! group. Other writes append nothing. The rules for ordering and deduplication are in
//! [`ringleader_protocols::changes`].
//!
//! | module | holds |
//! |---|---|
//! | `record` | appending, reading and trimming records |
//! | `schema` | what follows from a change of a table's definition |
//! | `stream` | reading streams, and rotating their shards |
//! | `fork` | what a detach or a split does to all this |
//!
//! The crate's `index` module delivers the records to global indexes.

mod fork;
pub(crate) mod record;
mod schema;
mod stream;

pub use crate::request::changes::*;
