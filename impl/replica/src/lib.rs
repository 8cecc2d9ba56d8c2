//! The effect interpreter. This crate runs the core's Raft state machine on top of a log and an
//! application state machine, without doing any I/O itself. A *driver*, which owns the disk, the
//! network and the clock, feeds it events and carries out the actions that it returns.
//!
//! `ringleader-node` is a ready-made driver. If you write your own driver for the bare core, test
//! it with [`conformance`]. A state machine that has its own storage implements
//! [`ReplicatedState`], and reports that it must wait for its disk like this:
//!
//! ```
//! use ringleader_replica::StateError;
//! use std::collections::BTreeMap;
//!
//! fn cached(cache: &BTreeMap<u64, String>, key: u64) -> Result<&String, StateError> {
//!     // The replica repeats the call once the storage has made progress.
//!     cache.get(&key).ok_or_else(StateError::pending)
//! }
//!
//! assert!(cached(&BTreeMap::new(), 7).is_err_and(|error| error.is_pending()));
//! ```
//!
//! ```text
//!  driver                        Replica                            core
//!  Event ───────────────▶ one input; consecutive
//!                         writes are batched          ─▶ Group::step
//!                         effects, held back until the I/O
//!                         they wait for is durable     ◀──────────────┘
//!  Action ◀────────────── merged over all events of a batch
//! ```
//!
//! Call [`Replica::step`] with any number of events. [`Replica::take_actions`] then merges their
//! effects into as few messages and log records as possible. Merging is sound for three reasons:
//! two consecutive appends are equivalent to one, a later acknowledgment implies an earlier one,
//! and two consecutive writes leave the same data on disk as one combined write.
//!
//! | Module | Contents |
//! |---|---|
//! | `action`, `state` | events and actions; the state machine trait |
//! | [`host`] | runs all replicas of a node over one log, one store and one timer queue |
//! | `apply` | applies entries and answers reads, without waiting for a disk |
//! | `read_batch` | lets one round of confirmations serve all strong reads that have arrived |
//! | `relocation` | copies an idle replica's records to the end of the shared log |
//! | `checkpoint_interval` | decides when a checkpoint is due |
//! | `snapshots` | checkpoints, snapshot transfers and stalled receivers |
//! | `write_pause` | lets a membership change begin under steady writes |
//! | `layout`, `base`, `stored` | where entries are in the log, which records may be deleted, reading entries back |
//! | `recovery`, `repair` | starting from a disk; restoring a damaged replica |
//! | `flight` | the flight recorder |
//! | `timers`, `group_commit` | helpers that all drivers share |
//! | [`embed`] | an application's state machine, with snapshots and client sessions |
//! | [`conformance`] | a test suite for your own driver |
//! | `interpreter` | the effect interpreter for protocol machines other than Raft |

#![forbid(unsafe_code)]

mod action;
mod apply;
mod barrier;
mod base;
mod checkpoint_interval;
pub mod conformance;
pub mod embed;
pub mod flight;
pub mod group_commit;
pub mod host;
pub mod interpreter;
mod layout;
pub mod limits;
mod log_batch;
mod outbox;
mod read_batch;
mod recovery;
mod relocation;
pub mod repair;
mod replica;
mod snapshots;
mod state;
mod stored;
mod timers;
mod write_pause;

pub use action::{Action, Event, LogRecord, Outcome, Refusal, Role, Status};
pub use recovery::{FoundLog, RecoverError};
pub use replica::{Replica, Tuning};
pub use state::{Fork, LongRead, ReplicatedState, SentState, Staging, StateError, StateSnapshot};
pub use stored::{StoredError, StoredRange, StoredReader};
