//! Dynamo mode: leaderless replication of many keys. Every node runs one [`Peer`].
//!
//! The path of one put, in a table that keeps siblings:
//!
//! 1. Any node accepts the [`Request`] and becomes its coordinator. The [`Layout`] names the key's
//!    N owners.
//! 2. One owner answers [`Message::Prepare`] with the key's [`Object`] and a new `Dot`. The
//!    coordinator adds the value under that dot, and drops the siblings that the client's
//!    [`Context`] covers.
//! 3. The coordinator sends [`Message::Store`] to the owners. Each owner merges the object into its
//!    own copy, and replies once that is durable. In a sloppy quorum, a fallback node stores a hint
//!    in place of an owner that does not respond.
//! 4. After W replies the client gets its [`Success`].
//! 5. The other owners catch up by hinted handoff, read repair or anti-entropy.
//!
//! A get sends [`Message::Fetch`] instead, joins R replies, and then repairs the replicas that were stale.
//!
//! | Module | Part |
//! |---|---|
//! | `clock`, `object` | dotted version vectors, last-write-wins, contexts and session tokens |
//! | `ring`, `layout` | who owns a key, and the epochs of a ring change |
//! | `healing` | ring changes while nodes are down |
//! | `coordinator`, `replica` | reads and writes with N, R and W; read repair; ABD |
//! | `handoff` | hinted handoff |
//! | `merkle`, `repair` | anti-entropy and range transfer |
//! | `collect` | tombstone collection |
//! | `gossip` | heartbeats and suspicion |
//!
//! Source: `DeCandia` et al., "Dynamo", SOSP 2007; Attiya, Bar-Noy & Dolev 1995.
//!
//! Invariants, checked by the `dynamo` models:
//! * `KV-1` an acknowledged write stays on some disk until a write that saw it replaces it.
//! * `KV-2` an acknowledged write is durable on W distinct nodes. Unless the guarantee is eventual, any R owners
//!   together still have it after a change of the ring.
//! * `KV-3` once the faults end, the owners of a key converge and no hints remain.
//! * `KV-4` a deleted or replaced value does not return.
//! * `KV-5` a read keeps the [`Guarantee`] of its settings, even across a ring change.
//! * `KV-6` a read with a session token returns nothing older than the token.
//! * `KV-7` the Merkle leaves, the index of tombstones and the size of the hints agree with the records.
//! * `KV-8` hints stay within their bound.
//! * `KV-9` a running owner eventually gets its hints, even if another owner never answers.
//! * `KV-10` a request that can reach its quorum succeeds, without waiting for nodes that are
//!   suspected to be down.
//! * `KV-11` once the faults end, every ring change ends. One dead owner does not hold it up, if no
//!   quorum can consist of that owner alone.
//! * `KV-12` once the faults end, every tombstone is collected.
//! * `KV-13` an answer is true: a request is refused exactly if it is invalid or exceeds a limit,
//!   and only an unconfirmed write can have had an effect.
//! * `KV-14` each node's share of the keys follows its weight.
//! * `KV-15` a key's owners are in as many zones as possible, and keys move only to a new node.

mod blob;
mod collect;
mod coordinator;
mod gossip;
mod handoff;
mod healing;
mod layout;
mod merkle;
mod message;
mod object;
mod peer;
mod repair;
mod replica;
mod ring;
mod storage;
mod table;
#[cfg(test)]
mod tests;

pub use blob::{Blob, mix};
pub use gossip::Gossip;
pub use layout::{Layout, Progress};
pub use merkle::Span;
pub use message::{Action, Envelope, Failure, Input, Message, Output, Request, Success, Timer};
pub use object::{Context, Object, Stamp};
pub use peer::{Config, Peer};
pub use ring::{Member, Ring, SLOTS};
pub use storage::{
    Area, Counters, Durable, Key, MemoryStorage, Pending, Place, Record, Storage, Write,
};
pub use table::{Conflicts, Guarantee, Quorums, REPLICAS_MAX, Table};
