//! The database's protocols beyond Raft, as pure rules and state machines. Like `ringleader-core`, this crate is
//! `no_std`, and has no I/O, clock, randomness or threads. The models and the server both call it.
//!
//! | Module | Contents |
//! |---|---|
//! | [`host`] | Many groups on one node: peer lists, the registry of replicas, sleeping groups |
//! | [`keyspace`] | Which partition owns a key, and how a partition splits |
//! | [`load`] | When and where a partition should split |
//! | [`resend`] | Retries that take effect once |
//! | [`raft_session`] | The client sessions of the Raft dissertation. The server uses [`resend`] instead |
//! | [`routing`] | A router's maps, and what it does after each answer and failure |
//! | [`transaction`] | Two-phase commit across groups |
//! | [`changes`] | Change records, for streams and global indexes |
//! | [`control`] | The control plane: placement, healing and splits |
//! | [`admission`] | Admission control: capacity and throttling |
//! | [`cache`], [`session_token`] | What an eventually consistent read may return, through a cache and in a session |
//! | [`backup`] | Consistent backups of a partitioned table |
//! | [`global`] | Global tables: replication between regions |
//! | [`history`] | The identity of a cluster's history, which makes positions in it comparable |
//! | [`clock`] | The cluster's time, when the clocks of its nodes are wrong or jump |
//! | [`recovery`] | Recovery from the permanent loss of a quorum |
//! | [`leaderless`] | A quorum register of one key. It introduces Dynamo mode; the server does not run it |
//! | [`dynamo`] | Dynamo mode: leaderless replication of many keys |

#![no_std]
#![forbid(unsafe_code)]
#![allow(
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the server and its models call this crate"
)]

extern crate alloc;

pub mod admission;
pub mod backup;
pub mod cache;
pub mod changes;
pub mod clock;
pub mod control;
pub mod dynamo;
pub mod global;
pub mod history;
pub mod host;
pub mod keyspace;
pub mod leaderless;
pub mod load;
pub mod raft_session;
pub mod recovery;
pub mod resend;
pub mod routing;
pub mod session_token;
pub mod transaction;
