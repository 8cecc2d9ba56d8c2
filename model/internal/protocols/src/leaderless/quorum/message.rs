//! The messages, requests, answers and disk writes of the quorum register.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use ringleader_core::ids::{ReplicaId, Tick};

/// The version number of a ring, which assigns owners to registers. It never decreases on any one
/// node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RingEpoch(pub u64);

/// The preference list of this register (SOSP 2007, section 4.3).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ring {
    /// Which version of the ring this is.
    pub epoch: RingEpoch,
    /// The N owners, each a different node.
    pub owners: Vec<ReplicaId>,
    /// The nodes that stand in for silent owners in a sloppy quorum, in order of preference. None
    /// of them is in `owners`.
    pub stand_ins: Vec<ReplicaId>,
}

/// The set of nodes whose copies count toward a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Placement {
    /// Only the owners' copies count.
    Strict,
    /// The copies on stand-ins count too, once owners have failed to answer (SOSP 2007, section
    /// 4.6). A read is then not guaranteed to see any given write.
    Sloppy,
}

/// What a replica does with a request from a different ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ForeignEpoch {
    /// The replica refuses the request, and reports the epoch of its own ring.
    Refuse,
    /// The replica accepts the request, as in SOSP 2007. Two coordinators with different rings may
    /// then use quorums that share no node.
    Accept,
}

/// A node's id, and the limits and options of its register.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Config {
    /// The id of this node.
    pub id: ReplicaId,
    /// The ring that the node starts with.
    pub ring: Ring,
    /// Whether quorums are strict or sloppy.
    pub placement: Placement,
    /// What to do with a request from a different ring.
    pub foreign_epoch: ForeignEpoch,
    /// The interval between retries. In a sloppy quorum, a retry also goes to stand-ins.
    pub retry_interval: Tick,
    /// The maximum number of retries. A request fails when the retry timer fires once more after
    /// that.
    pub retries_max: u8,
    /// The number of stamp counters and question numbers that one disk write reserves. It must be
    /// at least 1.
    pub reserved_at_once: u64,
}

/// The position of a version in the order of all versions of its register. Stamps compare by
/// counter first, and then by writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Stamp {
    /// A counter that is higher than every counter that the writer had seen.
    pub counter: u64,
    /// The node that coordinated the write. It breaks ties between equal counters.
    pub writer: ReplicaId,
}

/// A value with its stamp.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Version<V> {
    /// The version's position in the order of all versions.
    pub stamp: Stamp,
    /// The value.
    pub value: V,
}

/// How a write gets its stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Order {
    /// The stamp is higher than those that the coordinator has seen so far. This saves one round
    /// trip, but a write may be ordered before a write that was answered earlier.
    OwnCounter,
    /// The coordinator first asks `r` replicas for their copies, and picks a higher stamp (Lynch &
    /// Shvartsman 1997).
    AskFirst {
        /// The number of replicas that must answer.
        r: u8,
    },
}

/// What a read does about stale replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Repair {
    /// The read does not repair them.
    None,
    /// The read sends them the version that it found, and answers without waiting (SOSP 2007,
    /// section 5).
    Asynchronous,
    /// The read answers only once `w` replicas hold the version that it found (Attiya, Bar-Noy &
    /// Dolev 1995).
    Blocking {
        /// The number of replicas that must hold the version.
        w: u8,
    },
}

/// A client request, which may be sent to any node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Request<V> {
    /// Replace the value.
    Write {
        /// The new value.
        value: V,
        /// The number of replicas that must hold the value before the write is answered.
        w: u8,
        /// How the write gets its stamp.
        order: Order,
    },
    /// Read the value.
    Read {
        /// The number of replicas that must answer.
        r: u8,
        /// How stale replicas are repaired.
        repair: Repair,
    },
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RegisterResult<V> {
    /// The requested number of replicas hold the value, under this stamp.
    Written(Stamp),
    /// The highest version among the requested number of replicas, or `None` if none of them held a
    /// value.
    Found(Option<Version<V>>),
    /// The quorum is 0 or exceeds the number of copies. The request has no effect.
    NoSuchQuorum {
        /// How many copies there are.
        copies: u8,
    },
    /// The write may have happened, or may still happen.
    Unknown,
    /// Too few copies answered the read in time.
    Unavailable,
}

/// The messages between nodes. They may be lost, delayed, reordered and duplicated.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Message<V> {
    /// Asks a replica to store a version, either as its own copy or as a hint for the owner
    /// `keep_for`.
    Store {
        /// The epoch of the sender's ring.
        epoch: RingEpoch,
        /// The version to store.
        version: Version<V>,
        /// If the receiver is a stand-in, the silent owner that it replaces.
        keep_for: Option<ReplicaId>,
    },
    /// The reply to `Store`: the sender durably holds the version `stamp`, or a later one.
    Stored {
        /// The ring epoch of the request.
        epoch: RingEpoch,
        /// The stamp of the version that was to be stored.
        stamp: Stamp,
    },
    /// Asks a replica for its copy.
    Question {
        /// The epoch of the sender's ring.
        epoch: RingEpoch,
        /// The number of the question, unique among all questions that the sender ever asks.
        number: u64,
        /// If the receiver is a stand-in, the silent owner that it replaces.
        instead_of: Option<ReplicaId>,
    },
    /// The reply to `Question`: the copy that the sender held when the question arrived. It is sent
    /// only once that copy is durable.
    Copy {
        /// The ring epoch of the question.
        epoch: RingEpoch,
        /// The number of the question.
        number: u64,
        /// The copy, if there is one.
        version: Option<Version<V>>,
    },
    /// Refuses a request because the sender has a different ring.
    OtherRing {
        /// The epoch of the sender's ring.
        epoch: RingEpoch,
    },
}

/// The timer of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Timer {
    /// Retries the requests that still wait for answers.
    Retry,
}

/// One atomic I/O of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Write<V> {
    /// Replace the owner's copy.
    Copy(Version<V>),
    /// Replace the copy kept for a silent owner.
    Hint {
        /// The owner that the copy is kept for.
        owner: ReplicaId,
        /// The copy.
        version: Version<V>,
    },
    /// Reserves the counter values up to these limits. The node may use them until it crashes, and
    /// never uses them after a crash.
    Reserve {
        /// The highest reserved stamp counter.
        stamps: u64,
        /// The highest reserved question number.
        questions: u64,
    },
    /// Replace the ring that this node uses.
    Ring(Ring),
}

/// What the disk of a node holds of one register.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durable<V> {
    /// The owner's copy.
    pub copy: Option<Version<V>>,
    /// Copies kept for silent owners.
    pub hints: BTreeMap<ReplicaId, Version<V>>,
    /// An upper bound on the counters of all stamps that this node has issued.
    pub stamps: u64,
    /// An upper bound on the numbers of all questions that this node has asked.
    pub questions: u64,
    /// The latest ring that the host has provided, if any.
    pub ring: Option<Ring>,
}

impl<V> Default for Durable<V> {
    fn default() -> Self {
        Self { copy: None, hints: BTreeMap::new(), stamps: 0, questions: 0, ring: None }
    }
}

/// What a node asks of its host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ask {
    /// Find a ring of at least this epoch, and report it with [`Told::Ring`].
    Ring {
        /// An epoch that another node is known to have.
        at_least: RingEpoch,
    },
}

/// What the host tells its node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Told {
    /// The host has found this ring.
    Ring(Ring),
}
