//! The table state machine, which every replica runs over the same log. It takes one committed
//! command at a time, and produces changes to a storage engine and an answer. Start reading at
//! [`Tables::execute`] and [`Tables::lookup`].
//!
//! The effect of a command depends only on the command and on the engine's contents. It uses no
//! clock, no randomness and no configuration. For example, a table's id and creation time come in
//! the command. Every replica evaluates conditions when it applies the command, so a condition sees
//! exactly the writes that precede it in the log.
//!
//! * `TABLE-1` replicas that applied the same commands hold the same bytes and gave the same answers;
//! * `TABLE-2` applying an entry a second time has no effect;
//! * `TABLE-3` a refused command has no effect;
//! * `TABLE-4` a call that ends with a pending read has no effect, and can be repeated.
//!
//! The modules form layers: each uses only those before it in this list. Each module from `changes`
//! to `tables` adds the methods for its subject to [`Tables`].
//!
//! | module | holds |
//! |---|---|
//! | [`request`] | commands, reads and their results |
//! | [`wire`] | their three formats, and the conversions |
//! | `state` | what a group holds in the engine and in memory, and the write batch of one log entry |
//! | [`changes`] | change records and streams |
//! | `index` | maintenance of local and global indexes |
//! | `item` | writing and reading items, batches, queries and scans |
//! | `transaction` | transactions within a group, and [across groups](two_phase) |
//! | `background` | expiry, tasks that take many commands, and which of them is next |
//! | `catalog` | creating, changing and deleting tables |
//! | [`partition`] | detaching and splitting, schema changes across partitions, split advice |
//! | `backup` | journals, copying and loading items, and the documents of the backup coordinator |
//! | `global` | the replicas of a global table, and the records that pass between them |
//! | `check` | comparing replicas, indexes and regions, repairing them, and undoing the effects of a wrong clock |
//! | `tables` | the entry points: opening, executing, reading, snapshots |

#![forbid(unsafe_code)]

mod background;
pub mod backup;
mod catalog;
pub mod changes;
pub mod check;
pub mod global;
mod index;
mod item;
pub mod partition;
pub mod request;
mod state;
mod tables;
mod transaction;
pub mod wire;

pub use item::batch::check_batch;
pub use item::read::StoredItem;
pub use request::Written;
pub use tables::{Collected, Costs, Records, TableError, Tables, recovery};
pub use transaction::two_phase;
