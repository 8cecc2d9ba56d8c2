//! The frames between nodes, and how a byte stream is split into them.
//!
//! ```text
//! offset  0        2         3      4             8              12 ..
//! bytes   "RL"     version   type   length u32    crc32c u32     payload
//! ```
//!
//! Integers are little-endian. The checksum covers the first 8 bytes and the payload. The length is
//! checked before anything is allocated; a stream with one bad frame is given up as a whole, because
//! where the next one starts is then unknown.
//!
//! The version of a frame is the first in which its type was known, not that of the program which sends
//! it: a node of one version understands all frames of the next one, but for those that are about what
//! it cannot do.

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

/// The versions of frames that are understood. The second one has [`Frame::Group`], the third
/// [`Frame::Machine`], the fourth [`Frame::Repair`].
pub const VERSIONS: RangeInclusive<u8> = 1..=4;

/// Magic, version, type, length, checksum.
pub const HEADER_LENGTH: usize = 12;

/// Room that is made for a frame at once, in bytes; the rest as it arrives.
const ROOM_AHEAD_MAX: usize = 1 << 20;

/// The part of the header that the checksum covers.
const CHECKED_HEADER_LENGTH: usize = 8;

/// One process of a node, from its start to its end: chosen at random when it starts. An answer to
/// an earlier incarnation must not be taken for one to this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

/// One of the groups whose replicas share a set of nodes: it has the same number on each of them.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct GroupNumber(pub u32);

/// The first frame of a connection: the sender, and the node that it means to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Who opened the connection.
    pub from: ReplicaId,
    /// Who is meant to accept it.
    pub to: ReplicaId,
    /// Which process of the speaker this is.
    pub incarnation: Incarnation,
}

/// A request that a node hands to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    /// Which process of the sender waits for the answer.
    pub incarnation: Incarnation,
    /// Names the request among those of that process.
    pub id: u64,
    /// What is asked.
    pub request: ForwardRequest,
}

/// What a forwarded request asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardRequest {
    /// Append this command and answer with what applying it returns.
    Write(Command),
    /// Answer this query, in the encoding of the state machine.
    Read(Command),
}

/// How a forwarded request ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answered {
    /// The process that asked.
    pub incarnation: Incarnation,
    /// The request.
    pub id: u64,
    /// How it ended.
    pub outcome: ForwardOutcome,
}

/// How a forwarded request ended, as its sender may conclude.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardOutcome {
    /// The state machine's answer, in its encoding.
    Done(Command),
    /// It has had and will have no effect: the node that was asked does not lead.
    NotLeader {
        /// Who does, as far as that node knows.
        leader: Option<ReplicaId>,
    },
    /// It has had and will have no effect: the node has too much to do, or has stopped.
    Refused,
    /// It may have an effect, now or later, or none.
    Unknown,
}

/// What all nodes of a cluster were configured with alike at their first start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// How many groups they run.
    pub groups: u32,
    /// The members with which those began.
    pub first_members: ReplicaSet,
}

/// What is said before the copy for a repair, which comes as [`Message::SnapshotPart`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repair {
    /// After the greeting: the speaker's replica of this group is silent, and wants a copy.
    Asks(GroupNumber, Layout),
    /// The leader is at it.
    Preparing,
    /// The node that was asked does not lead the group, or no longer.
    NotLeader,
    /// It has this layout, which is not that of the question.
    Differs(Layout),
}

/// What travels between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Opens a connection.
    Hello(Hello),
    /// One replica to another.
    Message(Message<Command>),
    /// A node to the leader's node.
    Forward(Forward),
    /// The leader's node to the node that asked.
    Answered(Answered),
    /// What follows on this connection is said in this group. Until the first one that is group 0, the
    /// only one of most nodes: they say none of these.
    Group(GroupNumber),
    /// A message of another machine than the replication group: see [`crate::machine`].
    Machine(Command),
    /// A node with a damaged store to a peer, and back on the same connection.
    Repair(Repair),
}

/// A stream that does not hold frames of ours.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The bytes are not in this format.
    #[error("a frame starts with {found:02x?} instead of {MAGIC:02x?}")]
    Magic {
        /// What is there instead.
        found: [u8; 2],
    },
    /// The bytes are of another version of this program.
    #[error(
        "frame version {found} is not one of the supported {} to {}", VERSIONS.start(), VERSIONS.end()
    )]
    Version {
        /// Their version.
        found: u8,
    },
    /// No frame has this type.
    #[error("frame type {found} is unknown")]
    Type {
        /// The type.
        found: u8,
    },
    /// The frame says it is longer than any may be.
    #[error("a frame of {length} bytes is longer than the limit of {FRAME_PAYLOAD_LENGTH_MAX}")]
    TooLong {
        /// Its length.
        length: usize,
    },
    /// The bytes are not those that were sent.
    #[error("frame checksum {found:08x} is not {expected:08x}")]
    Checksum {
        /// What the header says.
        expected: u32,
        /// What the bytes give.
        found: u32,
    },
    /// A request or an answer without a number.
    #[error("{length} bytes do not hold the number of a request")]
    Unnamed {
        /// Bytes of the payload.
        length: usize,
    },
    /// The payload does not hold what its type says.
    #[error("frame payload: {0}")]
    Payload(#[from] DecodeError),
}

/// The type byte of each kind of frame.
pub(crate) mod kind {
    pub(super) const HELLO: u8 = 1;
    pub(super) const MESSAGE: u8 = 2;
    pub(super) const FORWARD: u8 = 3;
    pub(super) const ANSWERED: u8 = 4;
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

    /// The first version that knows a type.
    pub(super) const fn version(kind: u8) -> u8 {
        match kind {
            GROUP => 2,
            MACHINE => 3,
            REPAIR => 4,
            _ => 1,
        }
    }
}

/// Appends a frame to a buffer. Whatever is ready for one peer goes into one buffer.
///
/// # Panics
/// When the payload is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]: commands, answers and appends are
/// built within their own limits, and those within this one.
pub fn encode_into(frame: &Frame, bytes: &mut Vec<u8>) {
    match frame {
        Frame::Hello(hello) => encode_payload(kind::HELLO, hello, bytes),
        Frame::Message(message) => encode_payload(kind::MESSAGE, message, bytes),
        Frame::Forward(forward) => encode_payload(kind::FORWARD, forward, bytes),
        Frame::Answered(answered) => encode_payload(kind::ANSWERED, answered, bytes),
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

/// Appends a frame whose payload `write` appends, at most [`FRAME_PAYLOAD_LENGTH_MAX`] bytes.
///
/// # Errors
/// Those of `write`; the bytes are then as before.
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

/// Takes the first frame out of what has arrived, if it has arrived whole.
///
/// # Errors
/// When the bytes cannot be the start of a frame: the connection is of no further use.
pub fn take(bytes: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
    let Some((kind, payload)) = take_payload(bytes, kind::HELLO..=kind::REPAIR)? else {
        return Ok(None);
    };
    let limit = FRAME_PAYLOAD_LENGTH_MAX;
    Ok(Some(match kind {
        kind::HELLO => Frame::Hello(codec::decode(&payload, limit)?),
        kind::MESSAGE => Frame::Message(codec::decode(&payload, limit)?),
        kind::FORWARD => Frame::Forward(codec::decode(&payload, limit)?),
        kind::ANSWERED => Frame::Answered(codec::decode(&payload, limit)?),
        kind::GROUP => Frame::Group(codec::decode(&payload, limit)?),
        kind::MACHINE => Frame::Machine(codec::decode(&payload, limit)?),
        kind::REPAIR => Frame::Repair(codec::decode(&payload, limit)?),
        found => return Err(FrameError::Type { found }),
    }))
}

/// Takes the type and the payload of the first frame, if it has arrived whole; its type is one of
/// `kinds`.
pub(crate) fn take_payload(
    bytes: &mut BytesMut,
    kinds: RangeInclusive<u8>,
) -> Result<Option<(u8, Bytes)>, FrameError> {
    let Some(header) = Header::read(bytes, kinds)? else { return Ok(None) };
    let length = HEADER_LENGTH + header.length;
    if bytes.len() < length {
        // A length that is only announced must not cause an allocation.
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

/// A header whose magic, version, type and length are good.
struct Header {
    kind: u8,
    length: usize,
    checksum: u32,
}

impl Header {
    /// Objects to each field as soon as it is there, so that a stranger is not waited for.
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
