//! The frames that feature level 3 adds to a connection between nodes. They are sent only to a peer that
//! has reported that level in its handshake.
//!
//! Each names its group or service itself, so a [`Frame::Group`] does not apply to it.

use crate::Command;
use crate::codec;
use crate::frame::{self, Frame, FrameError, Incarnation, kind};
use crate::limits::FRAME_PAYLOAD_LENGTH_MAX;
use crate::packet::Packet;
use bytes::{Bytes, BytesMut};
use ringleader_core::host::{GroupId, NodeId};
use ringleader_core::ids::LogIndex;
use serde::{Deserialize, Serialize};

/// A request id: it names a request or a call among those of all processes of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ticket {
    /// The process that waits for the answer.
    pub incarnation: Incarnation,
    /// The number that it has chosen.
    pub number: u64,
}

impl Ticket {
    /// The request id with these fields.
    #[must_use]
    pub const fn new(incarnation: Incarnation, number: u64) -> Self {
        Self { incarnation, number }
    }
}

/// What a request wants from a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Access {
    /// Append a command and answer with what applying it returns.
    Write,
    /// Answer a query with the effect of every acknowledged write.
    Read,
    /// Answer a query from what any storage replica has applied.
    ReadEventual,
}

/// How a request ended. Only [`Response::Done`] and [`Response::Unknown`] allow that it had an effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The state machine's answer, in its encoding.
    Done(Command),
    /// The replica does not lead. This node does, as far as the replica knows.
    NotLeader(Option<NodeId>),
    /// The node has no replica of the group.
    NoReplica,
    /// The leader's node takes no writes until its store has caught up.
    Behind,
    /// The replica has too much to do, or has stopped.
    Refused,
    /// It may have an effect, now or later, or none.
    Unknown,
}

/// A frame of feature level 3 that is no [`Packet`]. The order of the variants is the wire form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PeerFrame {
    /// A request for a replica of the receiver.
    Request(Ticket, GroupId, Access, Command),
    /// The end of a request.
    Response(Ticket, Response),
    /// A call of a service of the receiver.
    Call(Ticket, u8, Payload),
    /// The answer to a call. `None`: the service did not run.
    Return(Ticket, Option<Payload>),
    /// A one-way message for a service of the receiver.
    Message(u8, Payload),
    /// Where the sender listens. The first frame of a link between nodes that may not know each other.
    Address(String),
    /// The sender's id, and the nodes that it knows. The first frame that a client gets.
    Welcome(NodeId, Vec<(NodeId, String)>),
    /// The committed configuration at this index of a group's log does not contain the receiver's replica.
    Removed(GroupId, LogIndex),
}

/// The bytes of a call, an answer or a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload(pub Bytes);

impl Serialize for Payload {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Owner(Command);

        impl AsRef<[u8]> for Owner {
            fn as_ref(&self) -> &[u8] {
                self.0.as_bytes()
            }
        }

        Command::deserialize(deserializer).map(|bytes| Self(Bytes::from_owner(Owner(bytes))))
    }
}

impl PeerFrame {
    /// Appends the frame to a buffer.
    ///
    /// # Panics
    /// When it is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]. Senders keep what it carries within
    /// [`crate::limits::COMMAND_LENGTH_MAX`].
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        frame::encode_payload(kind::PEER, self, bytes);
    }
}

/// Appends a packet to a buffer, as a frame.
///
/// # Panics
/// When it is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]. A host makes no such packet.
pub fn encode_packet(packet: &Packet, bytes: &mut Vec<u8>) {
    frame::encode_payload(kind::PACKET, packet, bytes);
}

/// Any frame that may follow a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AnyFrame {
    /// A frame of feature level 1 or 2.
    Legacy(Frame),
    /// A message between hosts.
    Packet(Packet),
    /// Any other frame of feature level 3.
    Peer(PeerFrame),
}

/// Takes the first frame out of what has arrived, if it has arrived whole.
///
/// # Errors
/// When the bytes cannot be the start of a frame: the connection is of no further use.
pub fn take(bytes: &mut BytesMut) -> Result<Option<AnyFrame>, FrameError> {
    let kinds = kind::PACKET..=kind::PEER;
    if !bytes.get(3).is_some_and(|found| kinds.contains(found)) {
        return Ok(frame::take(bytes)?.map(AnyFrame::Legacy));
    }
    let Some((kind, payload)) = frame::take_payload(bytes, kinds)? else { return Ok(None) };
    Ok(Some(if kind == kind::PACKET {
        AnyFrame::Packet(codec::decode(&payload, FRAME_PAYLOAD_LENGTH_MAX)?)
    } else {
        AnyFrame::Peer(codec::decode(&payload, FRAME_PAYLOAD_LENGTH_MAX)?)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::GroupNumber;
    use crate::limits::COMMAND_LENGTH_MAX;
    use ringleader_core::host::PeerList;

    #[test]
    fn old_and_new_frames_share_a_stream_however_it_is_cut() {
        let id = Ticket::new(Incarnation(7), 9);
        let call = PeerFrame::Call(id, 3, Payload(Bytes::from_static(b"call")));
        let packet = Packet::Roster(GroupId(200), PeerList::new(1, Vec::new()));
        let legacy = Frame::Group(GroupNumber(2));
        let mut stream = Vec::new();
        call.encode_into(&mut stream);
        frame::encode_into(&legacy, &mut stream);
        encode_packet(&packet, &mut stream);

        let (mut arrived, mut taken) = (BytesMut::new(), Vec::new());
        for byte in stream {
            arrived.extend_from_slice(&[byte]);
            taken.extend(take(&mut arrived).unwrap());
        }
        let sent = [AnyFrame::Peer(call), AnyFrame::Legacy(legacy), AnyFrame::Packet(packet)];
        assert_eq!(taken, sent);
    }

    #[test]
    fn the_longest_command_fits() {
        let (id, longest) = (Ticket::new(Incarnation(7), 9), vec![0; COMMAND_LENGTH_MAX]);
        let request = PeerFrame::Request(id, GroupId(200), Access::Write, longest.into());
        let mut stream = Vec::new();
        request.encode_into(&mut stream);
        assert!(take(&mut BytesMut::from(&stream[..])).unwrap() == Some(AnyFrame::Peer(request)));
    }
}
