//! Partitioning and routing: which partition owns a key, and how a request finds it during splits.
//!
//! The hash of a partition key is a *token*. A *partition* owns a [`range`] of tokens, and is one
//! replication group. Its [`Descriptor`] says what it owns and how a split divides that. A partition
//! refuses a token that it does not own, and names its children. So a router's stale cache
//! ([`Owners`]) costs a redirect, and never a wrong answer. [`crate::host`] starts and moves the
//! replicas. [`ring`] places tokens on nodes.
//!
//! Invariants:
//! * `OWNER-1` at most one partition owns a token.
//! * `OWNER-2` some partition owns each token, and holds its latest value.
//! * `SPLIT-1` all replicas of a group have the same state after each entry, however they were started.
//! * `SPLIT-2` a child begins on the nodes that hold its parent when the split is applied.
//! * `SPLIT-3` a node that may still fork a child creates no empty replica of it ([`awaits_fork`]).
//! * `REDIRECT-1` a refusal leads the router to another partition.
//!
//! The deprecated modules, and all of [`partition_map`] but its `Epoch`, are an earlier design that kept
//! items in memory. No server runs them.

mod descriptor;
mod owners;
pub mod partition_map;
pub mod range;
pub mod ring;
#[cfg_attr(not(test), deprecated(note = "the server routes with `Owners`"))]
#[allow(deprecated, reason = "the deprecated modules use each other")]
pub mod routing;
#[cfg_attr(
    not(test),
    deprecated(note = "the server splits with `Descriptor` and `host::Registry`")
)]
#[allow(deprecated, reason = "the deprecated modules use each other")]
pub mod split;
#[cfg_attr(
    not(test),
    deprecated(note = "the server splits with `Descriptor` and `host::Registry`")
)]
#[allow(deprecated, reason = "the deprecated modules use each other")]
pub mod store;

pub use descriptor::{Descriptor, SplitRefusal, awaits_fork};
pub use owners::Owners;
