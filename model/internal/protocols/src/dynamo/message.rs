//! The inputs and outputs of a peer, and the messages between peers.

use super::blob::Blob;
use super::layout::Layout;
use super::merkle::Span;
use super::object::{Context, Object};
use super::storage::Key;
use super::table::Quorums;
use crate::host::NodeId;
use alloc::sync::Arc;
use alloc::vec::Vec;
use ringleader_core::causality::{Clock, Dot};

/// What a client wants done to a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Action {
    /// Reads the key.
    Get,
    /// Writes a whole value.
    Put(Blob),
    /// Writes some attributes, in a table that resolves conflicts per attribute.
    Update(Vec<(Blob, Blob)>),
    /// Deletes the versions that the context covers. Without a context, deletes the versions that a
    /// read finds.
    Delete,
}

/// A client's request. Any node coordinates it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Request {
    /// The key.
    pub key: Key,
    /// The operation on the key.
    pub action: Action,
    /// R, W and whether the quorum is sloppy.
    pub quorums: Quorums,
    /// In a write, the versions that it replaces. In a read, the session token.
    pub context: Option<Context>,
    /// Whether the context of a write is older than the grace period of tombstones. The attributes
    /// that it has seen may be gone without a trace, so the answer's context must not demand them.
    pub has_old_context: bool,
}

impl Request {
    /// A request from its parts.
    #[must_use]
    pub fn new(key: Key, action: Action, quorums: Quorums, context: Option<Context>) -> Self {
        Self { key, action, quorums, context, has_old_context: false }
    }
}

/// The result of a request that succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Success {
    /// The object that a read found. It is empty for a write.
    pub object: Object,
    /// The versions that the client has now seen, to be passed with its next request.
    pub context: Context,
    /// The number of owners that had replied.
    pub owners: u8,
    /// The number of fallback nodes that had replied.
    pub fallbacks: u8,
}

/// Why a request failed. Only [`Failure::Unconfirmed`] can have had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Failure {
    /// The table does not exist.
    NoSuchTable,
    /// R or W is 0 or above N.
    InvalidQuorum,
    /// A strong table was asked for a sloppy quorum.
    SloppyStrong,
    /// A write to a strong table asked for a smaller quorum than the table's.
    WeakWrite,
    /// The key has reached its limit of siblings, attributes or bytes.
    KeyFull,
    /// Too few replicas replied.
    Unavailable {
        /// How many replied.
        replied: u8,
        /// The number of replies that were required.
        needed: u8,
    },
    /// Too few replicas acknowledged the write. It may still take effect.
    Unconfirmed {
        /// How many acknowledged.
        replied: u8,
        /// The number of acknowledgements that were required.
        needed: u8,
    },
    /// No replica that replied has caught up with the session token.
    SessionBehind,
}

/// A message, and the epoch of its sender's layout.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Envelope {
    /// The epoch of the sender's layout. A peer acts only on messages of its own epoch.
    pub epoch: u64,
    /// The message.
    pub message: Message,
}

/// What peers send each other. Messages may be lost, delayed, reordered and duplicated. A reply
/// repeats the `id` of its request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Message {
    /// The sender's layout, for a peer that is behind.
    Layout(Arc<Layout>),
    /// The sender needs the receiver's layout.
    Behind,
    /// The sender's heartbeat counters. The receiver replies with its own, unless `is_reply` is
    /// set.
    Gossip { beats: Vec<u64>, is_reply: bool },
    /// Requests the key's object before a write. If `put` holds the context and size of a new
    /// sibling, also requests a dot for that sibling.
    Prepare { id: u64, key: Key, hint_for: Option<NodeId>, put: Option<(Clock, u64)> },
    /// The reply to `Prepare`: the object, and the requested dot unless the key is full.
    Prepared { id: u64, object: Object, dot: Option<Dot> },
    /// Asks for the object. A fallback node answers from its hints.
    Fetch { id: u64, key: Key, is_fallback: bool },
    /// The reply to `Fetch`: the durable object, and the time of the latest tombstone that the
    /// sender has collected.
    Fetched { id: u64, object: Object, floor: u64 },
    /// Asks the receiver to join an object into its replica or into a hint. A message with id 0
    /// needs no reply.
    Store { id: u64, key: Key, hint_for: Option<NodeId>, object: Object },
    /// The reply to `Store`: the object, or a later one, is durable.
    Stored { id: u64 },
    /// Delivers hints to their owner.
    Deliver { id: u64, objects: Vec<(Key, Object)> },
    /// The reply to `Deliver`: the hinted objects are durable.
    Delivered { id: u64 },
    /// Requests the hashes of the children of `spans`, counting only the slots in `ranges`.
    Compare { id: u64, table: u64, spans: Vec<Span>, ranges: Vec<(u16, u16)> },
    /// The reply to `Compare`: the hashes, in order.
    Hashes { id: u64, hashes: Vec<u64> },
    /// Requests the objects in `slots` whose keys follow `after` and whose digests are not in
    /// `have`.
    Pull { id: u64, table: u64, slots: Vec<u16>, after: Option<Key>, have: Vec<u64> },
    /// The reply to `Pull`: the objects and, if more remain, the last key that was examined.
    Pulled { id: u64, objects: Vec<(Key, Object)>, after: Option<Key> },
    /// Asks the receiver to join tombstones into every replica and hint that it holds for their
    /// keys.
    Confirm { id: u64, tombstones: Vec<(Key, Object)> },
    /// The reply to `Confirm`: the sender's disk holds no value that those tombstones deleted.
    Confirmed { id: u64 },
    /// Tells an owner to forget each key that still has the given digest.
    Purge { keys: Vec<(Key, u64)> },
}

/// The periodic work of a peer. It is safe for any timer to fire at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Timer {
    /// One tick for open requests: retries, fallback nodes and timeouts.
    Retry,
    /// One tick for background work: timeouts, and the bandwidth budget.
    Refill,
    /// Moves keys that the node no longer owns into hints, and delivers hints.
    Handoff,
    /// Continues the current pull, or starts the next one of a range transfer.
    Transfer,
    /// Starts anti-entropy with the table and peer that this random number selects.
    Repair(u64),
    /// Gossips with the peer that this random number selects.
    Gossip(u64),
    /// Continues the collection of tombstones.
    Collect,
    /// Deletes records of a node that the ring has given up, so that the node can enter it again.
    Discard,
}

/// An input of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Input {
    /// A request, and the number that its answer will carry.
    Request(u64, Request),
    /// A message from a node, which may be this one.
    Receive(NodeId, Envelope),
    /// A timer.
    Timer(Timer),
    /// A layout from the control plane.
    Layout(Arc<Layout>),
}

/// An output of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// Send a message. The receiver may be this node.
    Send {
        /// The receiver.
        to: NodeId,
        /// The message.
        envelope: Envelope,
        /// The message must wait until every write so far, including those of this step, is durable.
        when_durable: bool,
    },
    /// Answer the request with this number.
    Answer(u64, Result<Success, Failure>),
}
