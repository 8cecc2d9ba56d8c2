//! The subsystems that run beside the path of a request, each with background tasks of its own.
//!
//! A module imports only from the rows below its own, and a test enforces that.
//!
//! | Modules | Job |
//! |---|---|
//! | `check` | Compares replicas, indexes and regions with each other. |
//! | `backup`, `global`, `health` | Run backups, restores, exports and imports; replicate between regions; check the cluster and this node. |
//! | `admission`, `kv` | Throttle requests; serve Dynamo mode. |
//!
//! This crate is a layer of the server, and has no stable interface.

#![doc(hidden)]
#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    reason = "only the other crates of the server call this crate"
)]
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "maintainers read these comments, with private items"
)]

pub mod admission;
pub mod backup;
pub mod check;
pub mod global;
pub mod health;
pub mod kv;
