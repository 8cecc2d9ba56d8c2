//! An earlier design of partitions, which kept items in memory. No server runs it.
//!
//! The modules remain for programs that use them, and [`crate::keyspace`] re-exports them at their
//! original paths. [`Descriptor`](crate::keyspace::Descriptor) and
//! [`Registry`](crate::host::Registry) replace `split` and `store`, and
//! [`Owners`](crate::keyspace::Owners) replaces `routing` and `partition_map`.

pub mod partition_map;
pub mod routing;
pub mod split;
pub mod store;
