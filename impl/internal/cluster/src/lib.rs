//! Makes a set of Raft groups one database: the data directory, the control plane, routing and request execution.
//!
//! A module imports only from the rows below its own, and a test enforces that.
//!
//! | Modules | Job |
//! |---|---|
//! | `recovery`, `rotation`, `settings` | Recover from the loss of a majority; reload keys and certificates; keep the settings of the cluster. |
//! | `service` | Turns a request into commands and reads, and runs the background work of leaders. |
//! | `router` | Finds the group that owns a key, sends the request to that group, and retries. |
//! | `control`, `store` | Run the control plane; open the data directory. |
//! | `clock` | Provides the time of day, checked against the other nodes. |
//! | `peer_service`, `reply` | Name the services between nodes, and the common parts of replies to operators. |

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

pub mod clock;
pub mod control;
pub mod peer_service;
pub mod recovery;
pub mod reply;
pub mod rotation;
pub mod router;
pub mod service;
pub mod settings;
pub mod store;
