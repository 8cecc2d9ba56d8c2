//! A durable replicated state machine over TCP, from one trait.
//!
//! Implement [`StateMachine`], describe the cluster in a [`Config`], and start a [`Member`] in each process.
//! The member runs the same [`Node`](crate::Node), log and store as the database does, on threads of its
//! own. `examples/counter.rs` is a whole program, and `docs/guide/embedding.md` is the guide.
//!
//! ```no_run
//! use ringleader_node::embed::{Config, Error, Member, StateMachine};
//!
//! fn serve(machine: impl StateMachine + Send + 'static, is_first_start: bool) -> Result<(), Error> {
//!     let founders = ["127.0.0.1:7000", "127.0.0.1:7001", "127.0.0.1:7002"];
//!     let config = Config::new("orders", founders, 0, "data/0");
//!     if is_first_start {
//!         config.init()?;
//!     }
//!     let member = Member::start(config, machine)?;
//!     member.apply("a command").wait()?; // or `.await`, on any runtime
//!     member.query("a query").wait()?;
//!     member.stop().wait()
//! }
//! ```
//!
//! For a state that does not fit in memory, implement [`DiskStateMachine`] and call [`Member::start_on_disk`], as
//! `examples/redb_store.rs` does.

// `changes` and `upkeep` extend `service`, which runs on the thread of `thread`. `member` is the handle of that thread.
mod changes;
mod config;
mod directory;
mod error;
mod member;
mod pending;
mod report;
mod service;
mod thread;
#[cfg(feature = "tls")]
mod tls;
mod upkeep;

pub use config::Config;
pub use error::Error;
pub use member::Member;
pub use pending::Pending;
pub use report::{Peer, Report, Role, Status};
pub use ringleader_replica::embed::{BYTES_MAX, BoxError, DiskStateMachine, Records, StateMachine};
