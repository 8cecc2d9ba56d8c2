//! Raft as a pure state machine: no I/O, clock, randomness or threads. The crate is `no_std`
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
//! its inputs, and the server feeds it real ones. Raft implements [`machine::Machine`], and so can a protocol of your own.
//!
//! Read the modules in this order.
//!
//! | Module | Contents |
//! |---|---|
//! | [`ids`] | Newtypes for replicas, terms, log indexes and time |
//! | [`quorum`] | The quorums of elections and of commits, and sets of replicas |
//! | [`machine`] | The contract between a machine and its driver |
//! | [`group`] | Raft |
//! | [`causality`] | Dotted version vectors, which tell concurrent writes from successive ones |
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

pub mod causality;
pub mod group;
pub mod ids;
pub mod machine;
pub mod quorum;
