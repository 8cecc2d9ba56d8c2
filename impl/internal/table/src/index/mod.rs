//! Index maintenance.
//!
//! | module | holds |
//! |---|---|
//! | `entry` | what an index holds of an item |
//! | `write` | what one write does to all indexes, and local indexes |
//! | `global` | global indexes in their table's home group, and their outbox |
//! | `feed`, `delivery` | global indexes of a partitioned table: sending updates, and applying them |
//! | `backfill` | filling a new global index |

mod backfill;
mod delivery;
pub(crate) mod entry;
mod feed;
mod global;
pub(crate) mod write;
