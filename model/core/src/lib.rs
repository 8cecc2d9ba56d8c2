//! The protocols as pure state machines: no I/O, clock, randomness or threads. The crate is `no_std`
//! and has no required dependency, so the compiler enforces that.
//!
//! In this example, a Raft group with a single replica elects itself. The loop is a minimal driver
//! whose disk syncs immediately:
//!
//! ```
//! use ringleader_core::group::{Config, Durable, Group, Timer};
//! use ringleader_core::ids::{LogIndex, ReplicaId, Tick};
//! use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
//! use ringleader_core::quorum::ReplicaSet;
//!
//! let (config, mut effects) = (Config::new(ReplicaId(0), ReplicaSet::first(1)), Effects::new());
//! let empty = Recovered { durable: Durable::default(), checkpointed: LogIndex::ZERO, wiped: false };
//! let mut replica = Group::<String>::recover(&config, empty, Tick(0), &mut effects);
//! let mut inputs = vec![Input::Timer(Timer::Election)];
//! while let Some(input) = inputs.pop() {
//!     replica.step(Tick(1_000_000), input, &mut effects);
//!     for effect in effects.drain() {
//!         if let Effect::Write { io, .. } = effect {
//!             inputs.push(Input::Persisted(io));
//!         }
//!     }
//! }
//! assert!(replica.is_leader() && replica.commit() == LogIndex(1));
//! ```
//!
//! Everything else in the workspace is a *driver* of this code. The model checker explores every order of
//! its inputs, and the server feeds it real ones. Raft and the quorum register implement
//! [`machine::Machine`]. The other modules hold rules and smaller state machines with methods of their own.
//!
//! Read the modules in this order. The modules without a link are internal to the database, and are
//! documented only in the source.
//!
//! | Module | Contents |
//! |---|---|
//! | [`ids`] | Newtypes for replicas, terms, log indexes and time |
//! | [`quorum`] | The quorums of elections and of commits, and sets of replicas |
//! | [`machine`] | The contract between a machine and its driver |
//! | [`group`] | Raft |
//! | [`host`] | Many groups on one node: peer lists, the registry of replicas, sleeping groups |
//! | `keyspace` | Which partition owns a key, and how a partition splits |
//! | `load` | When and where a partition should split |
//! | `resend` | Retries that take effect once |
//! | `routing` | A router's maps, and what it does after each answer and failure |
//! | `transaction` | Two-phase commit across groups |
//! | `changes` | Change records, for streams and global indexes |
//! | `control` | The control plane: placement, healing and splits |
//! | `admission` | Admission control: capacity and throttling |
//! | `cache`, `session_token` | What an eventually consistent read may return, through a cache and in a session |
//! | `backup` | Consistent backups of a partitioned table |
//! | `global` | Global tables: replication between regions |
//! | `history` | The identity of a cluster's history, which makes positions in it comparable |
//! | `clock` | The cluster's time, when the clocks of its nodes are wrong or jump |
//! | `recovery` | Recovery from the permanent loss of a quorum |
//! | [`leaderless`] | A quorum register of one key. It introduces Dynamo mode; the server does not run it |
//! | `dynamo` | Dynamo mode: leaderless replication of many keys |
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

#[doc(hidden)]
pub mod admission;
#[doc(hidden)]
pub mod backup;
#[doc(hidden)]
pub mod cache;
#[doc(hidden)]
pub mod changes;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod control;
#[doc(hidden)]
pub mod dynamo;
#[doc(hidden)]
pub mod global;
pub mod group;
#[doc(hidden)]
pub mod history;
pub mod host;
pub mod ids;
#[doc(hidden)]
pub mod keyspace;
pub mod leaderless;
#[doc(hidden)]
pub mod load;
pub mod machine;
pub mod quorum;
#[doc(hidden)]
pub mod recovery;
#[doc(hidden)]
pub mod resend;
#[doc(hidden)]
pub mod routing;
#[doc(hidden)]
pub mod session_token;
#[doc(hidden)]
pub mod transaction;

#[doc(hidden)]
pub mod compat;
