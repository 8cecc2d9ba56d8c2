//! Tables that span replication groups.
//!
//! A table is created in its *home group*, which keeps the table's definition permanently. One log
//! entry *detaches* the items into a partition: a new group that owns every key hash, or *token*. A
//! partition *splits* by keeping the lower tokens and handing the others to a new group.
//!
//! Detaches and splits are both *forks*, and neither moves any data. Each group remembers its
//! children, so the forks form a tree that leads from the home group to the owner of any token.
//!
//! * `PARTITION-1` a group applies or reads an item only while it owns the item's token;
//! * `PARTITION-2` the partitions of a table hold together what the unsplit table would hold;
//! * `PARTITION-3` a table's name stays taken until every partition has stopped serving the table.

mod advice;
mod fork;
mod info;
mod position;
mod schema;

pub use crate::request::partition::*;
pub use position::{incarnation, name_hash};
