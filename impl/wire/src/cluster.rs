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
//! The four messages travel in frames of their own type. After an accepting verdict the connection
//! carries the frames of [`crate::frame`] and [`crate::peer`]. A node of feature level 1 does not know this handshake: it opens a
//! connection with [`Hello`] alone, and closes one that opens with a greeting.

use crate::codec;
use crate::frame::{self, FrameError, Hello, Incarnation, kind};
use bytes::BytesMut;
use ringleader_core::host::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

/// Longest frame of a handshake, header included. A stranger cannot make a node buffer more.
pub const HANDSHAKE_FRAME_LENGTH_MAX: usize = 1024;

/// Names a cluster. It is random, and a log entry fixes it once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterId(u128);

impl ClusterId {
    /// The id made of these random bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// The inverse of [`ClusterId::from_bytes`].
    #[doc(hidden)]
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Its two halves, combined by exclusive or.
    #[doc(hidden)]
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

/// Says which commands may be proposed: those that every release of this level can apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(u32);

impl FeatureLevel {
    /// The level of the first release.
    pub const FIRST: Self = Self(1);
    /// Adds the cluster id, this handshake, and version 2 of the table commands.
    pub const SECOND: Self = Self(2);
    /// Adds groups and nodes that come and go at run time, and version 3 of the table commands.
    pub const THIRD: Self = Self(3);
    /// Adds the commands of backups and restores.
    pub const FOURTH: Self = Self(4);
    /// Adds resource policies, the encryption setting of tables, and global tables.
    pub const FIFTH: Self = Self(5);
    /// Adds the commands that compare and mend data, and those that undo a wrong time.
    pub const SIXTH: Self = Self(6);
    /// Adds the commands that bound the work of replication and of loads, and that never restart a resend.
    pub const SEVENTH: Self = Self(7);
    /// Adds the generations of tables, and the steps of a recovery that set a table aside or rescue outdated items.
    pub const EIGHTH: Self = Self(8);
    /// The highest level that this release supports.
    pub const SUPPORTED: Self = Self::EIGHTH;

    /// The level with this number, supported or not.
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
    /// The feature level in effect. It never falls.
    pub level: FeatureLevel,
}

impl Identity {
    /// The identity with this id and level.
    #[must_use]
    pub const fn new(cluster: Option<ClusterId>, level: FeatureLevel) -> Self {
        Self { cluster, level }
    }

    /// Combines two identities: the first id stays, and the higher level wins.
    #[must_use]
    pub fn merged(self, later: Self) -> Self {
        Self { cluster: self.cluster.or(later.cluster), level: self.level.max(later.level) }
    }
}

/// What one end of a handshake says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// What it knows about its cluster.
    pub identity: Identity,
    /// The highest feature level that its release supports.
    pub supported: FeatureLevel,
    /// Its process.
    pub incarnation: Incarnation,
}

impl Report {
    /// The report of a process of this release.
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
    /// To send parts of snapshots, which would delay heartbeats on the link. From feature level 3.
    Snapshots,
    /// To send requests and calls, and to get their answers on the same connection. From feature level 3.
    Client,
}

/// Why an acceptor refuses a dialer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The two do not have the same secret.
    #[error("the two nodes do not have the same peer secret")]
    Secret,
    /// The greeting is meant for another replica, or comes from one that the acceptor does not list.
    #[error(
        "the two nodes disagree about each other's ids: one has replaced an earlier node, or their `replicas` differ"
    )]
    Misdirected,
    /// The two belong to different clusters.
    #[error("the two nodes belong to different clusters: check the addresses in `replicas`")]
    Foreign,
    /// One of the two has no cluster id yet, and the acceptor could not reach the dialer's address.
    #[error("the dialing node cannot be reached at its address in `replicas`")]
    Unverified,
    /// The two cannot run at the same feature level.
    #[error("the two nodes are at different feature levels: upgrade all nodes")]
    Level,
    /// The dialer is a client, and the acceptor's cluster has no id yet, or is below feature level 3.
    #[error(
        "the cluster has not reached feature level 3 yet: wait for it to start, or upgrade all nodes"
    )]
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
    /// The acceptor decides. A dialer without the secret learns nothing else.
    Verdict(Option<Rejection>, Option<Report>, Option<Proof>),
    /// The greeting of a client, and of a connection to or from a node that has joined. It names the
    /// dialer and the acceptor; a client that knows only an address names no acceptor. From feature level 3.
    NodeGreeting(NodeId, Option<NodeId>, Purpose, Report, Nonce),
}

impl Handshake {
    /// The message as a frame.
    ///
    /// # Panics
    /// Never: every message is shorter than the limit.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let write =
            |bytes: &mut Vec<u8>| codec::encode_into(self, HANDSHAKE_FRAME_LENGTH_MAX, bytes);
        frame::append(kind::HANDSHAKE, &mut bytes, write).expect("a handshake message is short");
        bytes
    }

    /// Whether the bytes begin with a frame of this type. `None` until its header has arrived.
    #[must_use]
    pub fn is_next(bytes: &[u8]) -> Option<bool> {
        bytes.get(3).map(|&found| found == kind::HANDSHAKE)
    }

    /// Takes the first message out of what has arrived, if it has arrived whole.
    ///
    /// # Errors
    /// When the bytes cannot be the start of such a frame.
    pub fn take(bytes: &mut BytesMut) -> Result<Option<Self>, FrameError> {
        let Some((_, payload)) = frame::take_payload(bytes, kind::HANDSHAKE..=kind::HANDSHAKE)?
        else {
            return Ok(None);
        };
        Ok(Some(codec::decode(&payload, HANDSHAKE_FRAME_LENGTH_MAX)?))
    }
}
