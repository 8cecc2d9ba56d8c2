//! Hand-offs between a replica core and the thread that writes its log.
//!
//! ```text
//!            push ─▶ [ BatchQueue ] ─▶ take: all that arrived while the last write was in flight
//!   core                                                          log thread: append, sync
//!            drain ◀─ [ Mailbox ] ◀─ post, and wake the core when it was empty
//! ```
//!
//! Both channels are a vector behind a mutex, which the consumer swaps out whole. One wake-up
//! therefore moves a whole batch, and the lock is held only for a push or a swap. The busy side
//! takes the lock once per batch. A lock-free queue would save tens of nanoseconds on a write that
//! takes at least 60 microseconds, so it is not worth writing unless a measurement shows a need.
//!
//! `tests/loom.rs` checks these invariants over every interleaving of two or three threads:
//!
//! * `HANDOFF-1`: Every accepted item is taken exactly once, and the items of one thread are taken
//!   in order.
//! * `HANDOFF-2`: No wake-up is lost. A waiting thread proceeds if there is an item or the channel
//!   is closed.
//! * `HANDOFF-3`: After a close, items that were already accepted are still taken, and no new item
//!   is accepted.
//!
//! ```no_run
//! use ringleader_mailbox::{BatchQueue, mailbox};
//!
//! let queue = BatchQueue::new(1024);
//! let (poster, completions) = mailbox(|| { /* wake the core: an eventfd, tokio's Notify */ });
//! let log_thread = std::thread::spawn({
//!     let queue = queue.clone();
//!     move || {
//!         let mut batch = Vec::new();
//!         while queue.take(&mut batch) {
//!             // Write the batch with one sync; then everything up to its last item is durable.
//!             poster.post(batch.drain(..).last());
//!         }
//!     }
//! });
//! queue.push("first").unwrap();
//! queue.push("second").unwrap();
//! queue.close();
//! log_thread.join().unwrap();
//! let mut durable = Vec::new();
//! assert!(!completions.drain(&mut durable), "the log thread has ended");
//! assert_eq!(durable.last(), Some(&Some("second")));
//! ```

mod mailbox;
mod queue;
mod sync;

pub use mailbox::{Mailbox, Poster, mailbox};
pub use queue::{BatchQueue, PushError};
