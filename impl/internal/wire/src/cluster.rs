//! A cluster's identity, and the handshake in which two nodes compare theirs.
//!
//! ```text
//! dialer                                    acceptor
//!   Greeting   hello, identity, nonce  ──▶
//!                                      ◀──  Challenge  nonce
//!   Proof      HMAC, if it has a secret ─▶
//!                                      ◀──  Verdict    refusal, identity, incarnation, HMAC
//! ```
//!
//! The four messages use a frame type of their own. Once the verdict has accepted the dialer, the
//! connection carries the frames of [`crate::frame`] and [`crate::peer`].

use crate::codec;
use crate::frame::{self, FrameError, Hello, Incarnation, kind};
use bytes::BytesMut;
use ringleader_protocols::host::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// The maximum length of a handshake frame, including its header. An unauthenticated dialer cannot
/// make a node buffer more than this.
pub const HANDSHAKE_FRAME_LENGTH_MAX: usize = 1024;

/// The id of a cluster. It is chosen at random, and is fixed permanently by a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId(u128);

impl ClusterId {
    /// Creates an id from random bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// The inverse of [`ClusterId::from_bytes`].
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Returns the exclusive or of the id's two 64-bit halves.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "both halves count")]
    pub const fn folded(self) -> u64 {
        (self.0 >> 64) as u64 ^ self.0 as u64
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for ClusterId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u128::from_str_radix(text, 16).map(Self)
    }
}

/// A feature level, which determines the commands that may be proposed: those that every release
/// that supports the level can apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The lowest level at which a server of this release runs. It refuses peers whose release does
    /// not support this level, so it need not wait for them before it uses what the level allows.
    pub const OLDEST: Self = Self(8);
    /// A release that supports this level encrypts the links between nodes that have a secret.
    pub const ENCRYPTED_LINKS: Self = Self(9);
    /// The highest level that this release supports.
    pub const SUPPORTED: Self = Self(9);

    /// Returns the level with this number, whether or not this release supports it.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What a node knows about its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Identity {
    /// The cluster's id, once this node has learned it.
    pub cluster: Option<ClusterId>,
    /// The feature level in effect. It never decreases.
    pub level: FeatureLevel,
}

impl Identity {
    /// Creates an identity from an id and a level.
    #[must_use]
    pub const fn new(cluster: Option<ClusterId>, level: FeatureLevel) -> Self {
        Self { cluster, level }
    }

    /// Combines two identities. The result has this identity's id if there is one, and the higher
    /// of the two levels.
    #[must_use]
    pub fn merged(self, later: Self) -> Self {
        Self { cluster: self.cluster.or(later.cluster), level: self.level.max(later.level) }
    }
}

/// The description that one end of a handshake gives of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// The sender's cluster id and feature level.
    pub identity: Identity,
    /// The highest feature level that the sender's release supports.
    pub supported: FeatureLevel,
    /// The incarnation of the sender's process.
    pub incarnation: Incarnation,
}

impl Report {
    /// Creates the report for a process of this release.
    #[must_use]
    pub const fn new(identity: Identity, incarnation: Incarnation) -> Self {
        Self { identity, supported: FeatureLevel::SUPPORTED, incarnation }
    }
}

/// Why a connection is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Purpose {
    /// To send the replicas' messages.
    Link,
    /// To fetch a snapshot for a repair.
    Repair,
    /// To learn the cluster's identity from a peer that accepts the dialer.
    Compare,
    /// To learn which process listens at this address. The acceptor checks the secret only.
    Probe,
    /// To send snapshot parts, which would delay heartbeats on the main link.
    Snapshots,
    /// To send requests and calls, and to receive their answers on the same connection.
    Client,
}

/// Why an acceptor refuses a dialer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The two nodes do not have the same secret.
    #[error("the two nodes do not have the same peer secret")]
    Secret,
    /// The greeting is addressed to another replica, or comes from a replica that the acceptor does
    /// not list.
    #[error(
        "the two nodes disagree about each other's ids: one has replaced an earlier node, or their `replicas` differ"
    )]
    Misdirected,
    /// The two nodes belong to different clusters.
    #[error("the two nodes belong to different clusters: check the addresses in `replicas`")]
    Foreign,
    /// One of the two nodes has no cluster id yet, and the acceptor could not reach the dialer's
    /// address.
    #[error("the dialing node cannot be reached at its address in `replicas`")]
    Unverified,
    /// The two nodes cannot run at the same feature level.
    #[error("the two nodes are at different feature levels: upgrade all nodes")]
    Level,
    /// The dialer is a client, and the acceptor's cluster has no id yet.
    #[error("the cluster has no id yet: wait for it to start")]
    Unsettled,
}

/// Random bytes that make a proof valid for one connection only.
pub type Nonce = [u8; 16];

/// An HMAC-SHA256 tag made with the cluster's secret.
pub type Proof = [u8; 32];

/// One message of the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Handshake {
    /// The dialer introduces itself.
    Greeting(Hello, Purpose, Report, Nonce),
    /// The acceptor asks for a proof.
    Challenge(Nonce),
    /// The dialer proves that it has the secret, if it has one.
    Proof(Option<Proof>),
    /// The acceptor's decision. A dialer without the secret receives only the rejection, and no
    /// report.
    Verdict(Option<Rejection>, Option<Report>, Option<Proof>),
    /// The greeting used by a client, and on a connection to or from a node that has joined. It
    /// holds the ids of the dialer and the acceptor. A client that knows only an address omits the
    /// acceptor's id.
    NodeGreeting(NodeId, Option<NodeId>, Purpose, Report, Nonce),
}

impl Handshake {
    /// Encodes the message as a frame.
    ///
    /// # Panics
    /// Does not panic in practice, because every message is shorter than the limit.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let write =
            |bytes: &mut Vec<u8>| codec::encode_into(self, HANDSHAKE_FRAME_LENGTH_MAX, bytes);
        frame::append(kind::HANDSHAKE, &mut bytes, write).expect("a handshake message is short");
        bytes
    }

    /// Returns whether the bytes begin with a handshake frame, or `None` if the frame's type has
    /// not arrived yet.
    #[must_use]
    pub fn is_next(bytes: &[u8]) -> Option<bool> {
        bytes.get(3).map(|&found| found == kind::HANDSHAKE)
    }

    /// Removes the first message from the buffer and returns it, or returns `None` if it is
    /// incomplete.
    ///
    /// # Errors
    /// Fails if the bytes cannot be the start of a handshake frame.
    pub fn take(bytes: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        let Some((_, payload)) = frame::take_payload(bytes, kind::HANDSHAKE..=kind::HANDSHAKE)?
        else {
            return Ok(None);
        };
        Ok(Some(codec::decode(&payload, HANDSHAKE_FRAME_LENGTH_MAX)?))
    }
}
