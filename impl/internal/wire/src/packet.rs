//! The messages that the hosts on two nodes exchange about their replication groups.

use crate::Command;
use ringleader_core::group::Message;
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::sleep::{Beat, Notice};
use ringleader_protocols::host::{GroupId, PeerId, PeerList};
use serde::{Deserialize, Serialize};

/// One message between hosts. It may be lost, delayed, reordered or duplicated. The order of the
/// variants is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Packet {
    /// A Raft message.
    Raft(Envelope, Message<Command>),
    /// The sender's peer list of a group, for a receiver whose peer list differs.
    Roster(GroupId, PeerList),
    /// The sending node's heartbeat, which replaces the heartbeats of its sleeping groups.
    Beat(Beat),
    /// A notice that a replica is going to sleep or has woken.
    Sleep(GroupId, Notice),
}

/// The addressing information of a message within a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Envelope {
    /// The group.
    pub group: GroupId,
    /// The sending replica.
    pub from: PeerId,
    /// The receiving replica.
    pub to: PeerId,
    /// The version of the sender's peer list.
    pub roster: u64,
}

impl Envelope {
    /// Creates an envelope.
    #[must_use]
    pub const fn new(group: GroupId, from: PeerId, to: PeerId, peer_list: u64) -> Self {
        Self { group, from, to, roster: peer_list }
    }
}

impl Packet {
    /// Creates a packet from a [`crate::frame::Frame::Message`], which carries a message of a home
    /// group that has no peer list.
    #[must_use]
    pub const fn plain(
        group: GroupId,
        from: ReplicaId,
        to: ReplicaId,
        message: Message<Command>,
    ) -> Self {
        Self::Raft(Envelope::new(group, PeerId::new(from, 0), PeerId::new(to, 0), 0), message)
    }

    /// Returns the group and the message if a [`crate::frame::Frame::Message`] can carry this
    /// packet.
    ///
    /// # Errors
    /// Returns any other packet unchanged.
    #[allow(clippy::result_large_err, reason = "the error is the packet itself")]
    pub fn into_plain(self) -> Result<(GroupId, Message<Command>), Self> {
        match self {
            Self::Raft(Envelope { group, roster: 0, .. }, message) => Ok((group, message)),
            other @ (Self::Raft(..) | Self::Roster(..) | Self::Beat(_) | Self::Sleep(..)) => {
                Err(other)
            }
        }
    }

    /// Returns the Raft message in the packet, if there is one.
    #[must_use]
    pub const fn message(&self) -> Option<&Message<Command>> {
        if let Self::Raft(_, message) = self { Some(message) } else { None }
    }
}
