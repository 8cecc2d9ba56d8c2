//! Model-checks state machines in a *world*: nodes with disks and clocks, and a network that loses, delays, reorders
//! and duplicates messages. The machines are [`ringleader_core::machine::Machine`]s, so the code that is checked can
//! also run in production.
//!
//! There are two ways to describe a protocol. Both produce a [`WorldSpec`], which holds the
//! properties and which [`main!`] turns into a command line.
//!
//! | Implement | For |
//! |---|---|
//! | [`Process`], and put it into a [`Cluster`] | A protocol of messages, local actions and a small durable state |
//! | `Machine` and [`Protocol`](protocol::Protocol) | Timers, slow writes, host requests, client histories and reductions |
//!
//! ```
//! use ringleader_world::{Cluster, Context, Process};
//!
//! /// Node 0 tells the others a rumour, again and again.
//! #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
//! struct Peer { knows: bool }
//!
//! impl Process for Peer {
//!     type Config = ();
//!     type Message = ();
//!     type Action = ();
//!     type Durable = ();
//!     fn start((): (), node: &mut Context<Self>) -> Self { Self { knows: node.id() == 0 } }
//!     fn actions(&self, _: &Context<Self>) -> Vec<()> { if self.knows { vec![()] } else { vec![] } }
//!     fn act(&mut self, (): (), node: &mut Context<Self>) { node.broadcast(&()) }
//!     fn receive(&mut self, _: u8, (): (), _: &mut Context<Self>) { self.knows = true }
//! }
//!
//! Cluster::<Peer>::new(3, ())
//!     .spec("rumour", "whether everybody hears it")
//!     .eventually("HEARD", |_, it| it.processes().all(|peer| peer.knows))
//!     .fair_requests(|_, ()| true)
//!     .assert();
//! ```
#![forbid(unsafe_code)]

pub mod check;
pub mod report;

mod cluster;
mod ghost;
mod linearizable;
mod process;
mod runs;
mod spec;
mod world;

pub use cluster::Cluster;
pub use ghost::{Ghost, GhostProperty, Recorded};
pub use linearizable::{Access, Call, History, LINEARIZABLE, Object, Register};
pub use process::{Context, Hosted, Process, Setup, Suspicion};
pub use ringleader_engine::check::Reduction;
pub use ringleader_engine::spec::NO_PANIC;
pub use ringleader_engine::{self as engine, Adjustable, Assumption, Tier, main};
pub use spec::WorldSpec;
pub use world::{ACTION_KINDS, Action, Bounds, Envelope, NO_HALT, NODES_MAX, State, World};
pub use world::{clock, node, protocol};
