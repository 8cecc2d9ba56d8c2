//! The rules of change records, which feed streams and global indexes.
//!
//! Each partition of a table numbers the changes of its items in a [`ChangeLog`]. The records stay in the
//! replication group that wrote them. A split leaves that group with the left half, so the records of a
//! range are always found at the owner of its first token.
//!
//! * A stream presents the log as a tree of [`Shard`]s. A consumer that reads a shard before its
//!   children sees each change once, and sees the changes of an item in order.
//! * A partition's leader delivers the log to the partitions of each global index, at least once.
//!   An index partition keeps a [`Watermark`] for each source, so it applies each change once and
//!   in order.
//!
//! The types hold no items. They are replicated state: only applying a log entry changes them.

mod log;
mod shard;
mod watermark;

pub use log::{ChangeLog, Handover, Stamp};
pub use shard::{Shard, ShardId};
pub use watermark::{Admission, Watermark};
