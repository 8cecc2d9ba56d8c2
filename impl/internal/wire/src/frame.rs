//! The frames between nodes, and how a byte stream is split into them.
//!
//! ```text
//! offset  0        2         3      4             8              12 ..
//! bytes   "RL"     version   type   length u32    crc32c u32     payload
//! ```
//!
//! Integers are little-endian. The checksum covers the first 8 bytes and the payload. The length is
//! checked before anything is allocated. One bad frame makes the rest of the stream unusable,
//! because the start of the next frame is then unknown.
//!
//! The version in a frame is the version that introduced the frame's type, not the version of the
//! sender. An older node therefore understands all frames from a newer node, except those for
//! features that it lacks.

use crate::Command;
use crate::codec::{self, DecodeError, EncodeError};
use crate::limits::FRAME_PAYLOAD_LENGTH_MAX;
use bytes::{Buf, Bytes, BytesMut};
use ringleader_core::group::Message;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The first bytes of every frame.
pub const MAGIC: [u8; 2] = *b"RL";

/// The supported frame versions. Version 2 added [`Frame::Group`], version 3 added
/// [`Frame::Machine`], and version 4 added [`Frame::Repair`].
const VERSIONS: RangeInclusive<u8> = 1..=4;

/// The length of a frame header, which consists of the magic, version, type, length and checksum.
pub const HEADER_LENGTH: usize = 12;

/// The maximum number of bytes that are reserved in advance for an incomplete frame. More is
/// reserved as the frame arrives.
const ROOM_AHEAD_MAX: usize = 1 << 20;

/// The part of the header that the checksum covers.
const CHECKED_HEADER_LENGTH: usize = 8;

/// Identifies one run of a node's process. It is chosen at random when the process starts, so that
/// an answer meant for an earlier run is not mistaken for an answer to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

/// The number of one of several groups whose replicas are on the same set of nodes. A group has the
/// same number on each node.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct GroupNumber(pub u32);

/// The sender of a connection, and the node that it means to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The node that opened the connection.
    pub from: ReplicaId,
    /// The node that is meant to accept the connection.
    pub to: ReplicaId,
    /// The incarnation of the sender's process.
    pub incarnation: Incarnation,
}

/// The settings that all nodes of a cluster must have in common at their first start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The number of groups that the nodes run.
    pub groups: u32,
    /// The initial members of those groups.
    pub first_members: ReplicaSet,
}

/// The messages that precede a repair snapshot. The snapshot itself is sent as
/// [`Message::SnapshotPart`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repair {
    /// The request, sent after the greeting. The sender's replica of this group is not running, and
    /// needs a snapshot.
    Asks(GroupNumber, Layout),
    /// The leader is preparing the snapshot.
    Preparing,
    /// The node that was asked is not the group's leader, or has lost its leadership.
    NotLeader,
    /// The node that was asked has this layout, which differs from the one in the request.
    Differs(Layout),
}

/// A frame between two nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Opens a connection that has no handshake, as those of [`crate::machine`] do.
    Hello(Hello),
    /// A Raft message from one replica to another.
    Message(Message<Command>),
    /// Selects the group to which the following frames on this connection belong. A connection
    /// starts in group 0, so the many nodes that have only that group never send this frame.
    Group(GroupNumber),
    /// A message of a machine other than the replication group. See [`crate::machine`].
    Machine(Command),
    /// A repair request from a node with a damaged store, or the peer's reply on the same
    /// connection.
    Repair(Repair),
}

/// The reason that a byte stream does not contain a valid frame.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The frame does not start with the magic bytes.
    #[error("a frame starts with {found:02x?} instead of {MAGIC:02x?}")]
    Magic {
        /// The bytes that were found instead.
        found: [u8; 2],
    },
    /// The frame has a version that this release does not support.
    #[error(
        "frame version {found} is not one of the supported {} to {}", VERSIONS.start(), VERSIONS.end()
    )]
    Version {
        /// The frame's version.
        found: u8,
    },
    /// The frame's type is unknown, or is not expected here.
    #[error("frame type {found} is unknown")]
    Type {
        /// The frame's type byte.
        found: u8,
    },
    /// The length in the frame's header exceeds the limit.
    #[error("a frame of {length} bytes is longer than the limit of {FRAME_PAYLOAD_LENGTH_MAX}")]
    TooLong {
        /// The length in the header.
        length: usize,
    },
    /// The checksum does not match, so the frame was corrupted.
    #[error("frame checksum {found:08x} is not {expected:08x}")]
    Checksum {
        /// The checksum in the header.
        expected: u32,
        /// The checksum computed from the received bytes.
        found: u32,
    },
    /// A request or an answer is too short to hold a request id.
    #[error("{length} bytes do not hold the number of a request")]
    Unnamed {
        /// The length of the payload.
        length: usize,
    },
    /// The payload is not a valid encoding for the frame's type.
    #[error("frame payload: {0}")]
    Payload(#[from] DecodeError),
}

/// The type byte of each kind of frame.
pub(crate) mod kind {
    pub(super) const HELLO: u8 = 1;
    pub(super) const MESSAGE: u8 = 2;
    // Earlier releases have used the types 3 and 4.
    pub(super) const GROUP: u8 = 5;
    pub(super) const MACHINE: u8 = 6;
    pub(super) const REPAIR: u8 = 7;
    /// See [`crate::cluster`].
    pub(crate) const HANDSHAKE: u8 = 8;
    /// See [`crate::peer`].
    pub(crate) const PACKET: u8 = 9;
    pub(crate) const PEER: u8 = 10;
    /// See [`crate::exchange`].
    pub(crate) const REQUEST: u8 = 16;
    pub(crate) const ANSWER: u8 = 17;

    /// Returns the frame version that introduced a type.
    pub(super) const fn version(kind: u8) -> u8 {
        match kind {
            GROUP => 2,
            MACHINE => 3,
            REPAIR => 4,
            _ => 1,
        }
    }
}

/// Appends a frame to a buffer, so that all frames that are ready for one peer can share the
/// buffer.
///
/// # Panics
/// Panics if the payload is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]. Commands, answers and appends
/// have their own limits, which keep them below this one.
pub fn encode_into(frame: &Frame, bytes: &mut Vec<u8>) {
    match frame {
        Frame::Hello(hello) => encode_payload(kind::HELLO, hello, bytes),
        Frame::Message(message) => encode_payload(kind::MESSAGE, message, bytes),
        Frame::Group(group) => encode_payload(kind::GROUP, group, bytes),
        Frame::Machine(message) => encode_payload(kind::MACHINE, message, bytes),
        Frame::Repair(said) => encode_payload(kind::REPAIR, said, bytes),
    }
}

pub(crate) fn encode_payload<T: Serialize>(kind: u8, payload: &T, bytes: &mut Vec<u8>) {
    let written =
        append(kind, bytes, |bytes| codec::encode_into(payload, FRAME_PAYLOAD_LENGTH_MAX, bytes));
    written.expect("frames are built within the limit");
}

/// Appends a frame whose payload is produced by `write`, which must append at most
/// [`FRAME_PAYLOAD_LENGTH_MAX`] bytes.
///
/// # Errors
/// Returns the error of `write`. On an error, `bytes` is unchanged.
pub(crate) fn append(
    kind: u8,
    bytes: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    let start = bytes.len();
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&[kind::version(kind), kind]);
    bytes.extend_from_slice(&[0; HEADER_LENGTH - 4]);
    if let Err(error) = write(bytes) {
        bytes.truncate(start);
        return Err(error);
    }
    let frame = &mut bytes[start..];
    let length = u32::try_from(frame.len() - HEADER_LENGTH).expect("the limit is below 4 GiB");
    frame[4..8].copy_from_slice(&length.to_le_bytes());
    let checksum = checksum_of(&frame[..CHECKED_HEADER_LENGTH], &frame[HEADER_LENGTH..]);
    frame[8..12].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

fn checksum_of(header: &[u8], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(header), payload)
}

/// Removes the first frame from the buffer and returns it, or returns `None` if it is incomplete.
///
/// # Errors
/// Fails if the bytes cannot be the start of a frame. The connection is then unusable.
pub fn take(bytes: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    let Some((kind, payload)) = take_payload(bytes, kind::HELLO..=kind::REPAIR)? else {
        return Ok(None);
    };
    let limit = FRAME_PAYLOAD_LENGTH_MAX;
    Ok(Some(match kind {
        kind::HELLO => Frame::Hello(codec::decode(&payload, limit)?),
        kind::MESSAGE => Frame::Message(codec::decode(&payload, limit)?),
        kind::GROUP => Frame::Group(codec::decode(&payload, limit)?),
        kind::MACHINE => Frame::Machine(codec::decode(&payload, limit)?),
        kind::REPAIR => Frame::Repair(codec::decode(&payload, limit)?),
        found => return Err(FrameError::Type { found }),
    }))
}

/// Removes the first frame from the buffer and returns its type and payload, or returns `None` if
/// it is incomplete. Fails if the type is not in `kinds`.
pub(crate) fn take_payload(
    bytes: &mut BytesMut,
    kinds: RangeInclusive<u8>,
) -> Result<Option<(u8, Bytes)>, FrameError> {
    let Some(header) = Header::read(bytes, kinds)? else { return Ok(None) };
    let length = HEADER_LENGTH + header.length;
    if bytes.len() < length {
        // Cap the reservation, so that a length that is merely claimed cannot cause a large
        // allocation.
        bytes.reserve((length - bytes.len()).min(ROOM_AHEAD_MAX));
        return Ok(None);
    }
    let mut frame = bytes.split_to(length).freeze();
    let payload = frame.split_off(HEADER_LENGTH);
    let found = checksum_of(&frame[..CHECKED_HEADER_LENGTH], &payload);
    if found != header.checksum {
        return Err(FrameError::Checksum { expected: header.checksum, found });
    }
    Ok(Some((header.kind, payload)))
}

/// A header whose magic, version, type and length have been validated.
struct Header {
    kind: u8,
    length: usize,
    checksum: u32,
}

impl Header {
    /// Parses a header, or returns `None` if it is incomplete. The magic is checked as soon as it
    /// has arrived, so that a sender of another protocol is rejected without waiting for more
    /// bytes.
    fn read(bytes: &[u8], kinds: RangeInclusive<u8>) -> Result<Option<Self>, FrameError> {
        let Some(&found) = bytes.first_chunk::<2>() else { return Ok(None) };
        if found != MAGIC {
            return Err(FrameError::Magic { found });
        }
        let Some(mut rest) = bytes.get(2..HEADER_LENGTH) else { return Ok(None) };
        let version = rest.get_u8();
        if !VERSIONS.contains(&version) {
            return Err(FrameError::Version { found: version });
        }
        let kind = rest.get_u8();
        if !kinds.contains(&kind) {
            return Err(FrameError::Type { found: kind });
        }
        let length = usize::try_from(rest.get_u32_le()).unwrap_or(usize::MAX);
        if length > FRAME_PAYLOAD_LENGTH_MAX {
            return Err(FrameError::TooLong { length });
        }
        Ok(Some(Self { kind, length, checksum: rest.get_u32_le() }))
    }
}
