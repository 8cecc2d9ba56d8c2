//! The protocols as pure state machines: no I/O, clock, randomness or threads. The crate is `no_std`
//! and has no required dependency, so the compiler enforces that.
//!
//! Everything else in the workspace is a *driver* of these machines. The model checker explores every
//! order of their inputs, and the server feeds them real ones. Both call [`machine::Machine::step`].
//!
//! Reading order: [`ids`] has the newtypes, [`quorum`] the majority arithmetic, and [`machine`] the
//! contract between a machine and its driver. [`group`] is Raft, [`keyspace`] is partitioning and
//! routing, and [`leaderless`] is a Dynamo-style quorum register.
#![no_std]
#![forbid(unsafe_code)]
extern crate alloc;

pub mod ids;
pub mod quorum;

pub mod machine;

pub mod group;

pub mod host;

pub mod keyspace;

pub mod changes;

pub mod leaderless;

pub mod transaction;

pub mod control;

pub mod load;

pub mod resend;

pub mod admission;

pub mod dynamo;
