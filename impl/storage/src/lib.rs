//! A node's durable storage: a write-ahead log and an ordered key-value engine, over a [`disk::Disk`].
//!
//! This crate stores bytes and makes them survive crashes. The crates above it decide what a record or a
//! value means.
//!
//! * [`disk`]: the file operations that storage needs, on a real directory or on a simulated one that can
//!   produce every image a crash could leave;
//! * [`wal`]: one write-ahead log for all replicas of a node, with group commit;
//! * [`engine`]: the ordered map that holds the tables, with the index of the last applied log entry;
//! * [`store`]: one such map for all replicas of a node, which never makes its caller wait for a disk.
//!
//! `docs/format.md` in this crate describes every file byte by byte.

mod compat;
pub mod disk;
#[doc(hidden)]
pub mod encryption;
pub mod engine;
pub mod store;
pub mod wal;
