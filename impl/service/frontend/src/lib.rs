//! Serves clients: accepts their connections, decides whether a request is allowed, and dispatches the request.
//!
//! A module imports only from the rows below its own, and a test enforces that.
//!
//! | Modules | Job |
//! |---|---|
//! | `node` | Assembles a node or a router from the layers below. |
//! | `frontend` | Speaks HTTP and the native protocol, and dispatches each call. |
//! | `cache` | Answers reads from the memory of a router. |
//! | `access` | Decides whether a caller may make a request, and what is audited. |
//! | `audit`, `policy`, `reply` | Write the audit log; parse and evaluate policies; define the replies to operators. |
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

pub mod access;
pub mod audit;
pub mod cache;
pub mod frontend;
pub mod node;
pub mod policy;
pub mod reply;
