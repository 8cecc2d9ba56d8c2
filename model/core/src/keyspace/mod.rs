//! Partitioning and routing: which partition owns a key, and how a request finds it during splits and
//! moves.
//!
//! The hash of a partition key is a *token*; a *partition* owns a range of tokens, and lives in one
//! replication group. A partition may be split in two or move elsewhere, each time under a new
//! *epoch*. A request names the epoch that its router believes in; an owner of another epoch
//! refuses it, and says what it knows. So a stale map costs a redirect and never a wrong answer.
//!
//! Reading order: [`range`] has token ranges, [`partition_map`] maps them to owners, and
//! [`routing`] is the router. [`split`] is the owner, with each group reduced to one log, and
//! [`store`] is the same with full Raft groups. [`ring`] places tokens on nodes.

mod descriptor;
pub mod partition_map;
pub mod range;
pub mod ring;
pub mod routing;
pub mod split;
pub mod store;

pub use descriptor::{Descriptor, SplitRefusal, awaits_fork};
