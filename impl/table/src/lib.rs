//! The state machine that every replica runs over the same log: one committed command in, changes
//! to an engine and an answer out.
//!
//! Everything a command does depends on the command and on what the engine holds, on nothing else:
//! no clock, no randomness, no configuration (a table's id and creation time come in the command).
//! Conditions are evaluated here, at apply, by every replica, so a condition sees exactly
//! the writes before it in the log.
//!
//! * `TABLE-1` replicas that applied the same commands hold the same bytes and gave the same answers;
//! * `TABLE-2` applying an entry a second time has no effect;
//! * `TABLE-3` a refused command has no effect;
//! * `TABLE-4` a call that ends with a pending read has no effect, and can be repeated.
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | [`command`], [`v2`], [`v3`] | commands, reads and their results, in three versions |
//! | [`catalogue`] | tables as records in the engine |
//! | `layout`, `record` | where everything else is in the engine, and in which form |
//! | [`tables`] | the state machine |
//! | `load`, `prefetch` | reading the engine at the start, and ahead of a command |
//! | `limits` | bounds on the work and the answer of a command |
//! | `draft` | what one log entry changes |
//! | `hooks` | what every access to an item passes |
//! | `write` | writing an item and its derived records |
//! | `index_entry` | what an index holds of an item |
//! | `global_index` | maintenance of global indexes, and their outbox |
//! | `batch`, `transaction`, `token` | batches, transactions and their request tokens |
//! | [`changes`] | change records: streams, and the global indexes of partitioned tables |
//! | [`two_phase`] | transactions that span groups |
//! | `expiry` | time to live |
//! | `counts` | how much tables and indexes hold |
//! | `task` | backfills and deletions that take many commands |
//! | `maintenance` | which background work is next |
//! | `floors` | where the live keys of a queue begin |
//! | `admin`, `update_table` | creating, changing and deleting tables |
//! | `read` | items, queries, scans |
//! | `session` | client sessions, for commands that are sent twice |
//! | [`partition`] | commands and records of tables that span groups |
//! | `ownership`, `fork` | which tokens a group owns; detaching and splitting |
//! | `schema`, `recount` | schema changes and counts across partitions |
//! | `advice` | whether and where to split |

#![forbid(unsafe_code)]

mod admin;
mod advice;
mod batch;
pub mod catalogue;
pub mod changes;
pub mod command;
mod counts;
mod draft;
mod expiry;
mod floors;
mod fork;
mod global_index;
mod growth;
mod hooks;
mod index_entry;
mod layout;
mod limits;
mod load;
mod maintenance;
mod ownership;
pub mod partition;
mod prefetch;
mod read;
mod record;
mod recount;
mod schema;
mod session;
mod stop;
pub mod tables;
mod task;
mod token;
mod transaction;
pub mod two_phase;
mod update_table;
pub mod v2;
pub mod v3;
mod write;

pub use batch::{check_batch, check_batch_with};
pub use command::{Answer, Command, Found, Read, Written};
pub use read::StoredItem;
pub use tables::{TableError, Tables};
