//! The frames that carry requests, calls and the packets of hosts between nodes.
//!
//! Each of these frames names its own group or service, so a preceding [`Frame::Group`] does not
//! apply to it.

use crate::Command;
use crate::codec;
use crate::frame::{self, Frame, FrameError, Incarnation, kind};
use crate::limits::FRAME_PAYLOAD_LENGTH_MAX;
use crate::packet::Packet;
use bytes::{Bytes, BytesMut};
use ringleader_core::ids::LogIndex;
use ringleader_protocols::host::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// A request id, which identifies a request or a call across all runs of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Ticket {
    /// The process that waits for the answer.
    pub incarnation: Incarnation,
    /// The number that this process has chosen for the request.
    pub number: u64,
}

impl Ticket {
    /// Creates a request id.
    #[must_use]
    pub const fn new(incarnation: Incarnation, number: u64) -> Self {
        Self { incarnation, number }
    }
}

/// The kind of access that a request makes to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Access {
    /// Append a command, and answer with the result of applying it.
    Write,
    /// Run a linearizable query, which reflects every acknowledged write.
    Read,
    /// Run an eventually consistent query on any storage replica.
    ReadEventual,
}

/// The outcome of a request. Except for [`Response::Done`] and [`Response::Unknown`], every
/// response guarantees that the request had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Response {
    /// The state machine's answer, in its encoding.
    Done(Command),
    /// The replica is not the leader. The value is the leader's node, if the replica knows it.
    NotLeader(Option<NodeId>),
    /// The node has no replica of the group.
    NoReplica,
    /// The leader's node takes no writes until its store has caught up.
    Behind,
    /// The replica is overloaded or has stopped.
    Refused,
    /// The request may or may not have taken effect, and may still take effect later.
    Unknown,
}

/// A request, a call, an answer or a notice. The order of the variants is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PeerFrame {
    /// A request for a replica of the receiver.
    Request(Ticket, GroupId, Access, Command),
    /// The response to a request.
    Response(Ticket, Response),
    /// A call of a service of the receiver.
    Call(Ticket, u8, Payload),
    /// The answer to a call, or `None` if the service did not run.
    Return(Ticket, Option<Payload>),
    /// A one-way message for a service of the receiver.
    Message(u8, Payload),
    /// The address at which the sender listens. This opens a link between nodes that may not know
    /// each other.
    Address(String),
    /// The sender's id, and the addresses of the nodes that it knows. This is the first frame that
    /// a client receives.
    Welcome(NodeId, Vec<(NodeId, String)>),
    /// A notice that the receiver's replica was removed: the committed configuration at this index
    /// of the group's log does not contain it.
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
    /// Panics if the frame is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]. Senders prevent this by
    /// keeping its content within [`crate::limits::COMMAND_LENGTH_MAX`].
    pub fn encode_into(&self, bytes: &mut Vec<u8>) {
        frame::encode_payload(kind::PEER, self, bytes);
    }
}

/// Appends a packet to a buffer, as a frame.
///
/// # Panics
/// Panics if the packet is longer than [`FRAME_PAYLOAD_LENGTH_MAX`]. A host never creates such a
/// packet.
pub fn encode_packet(packet: &Packet, bytes: &mut Vec<u8>) {
    frame::encode_payload(kind::PACKET, packet, bytes);
}

/// Any frame that may follow a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AnyFrame {
    /// A frame that belongs to the group that was last named on its connection.
    Plain(Frame),
    /// A message between hosts.
    Packet(Packet),
    /// A request, a call, an answer or a notice.
    Peer(PeerFrame),
}

/// Removes the first frame from the buffer and returns it, or returns `None` if it is incomplete.
///
/// # Errors
/// Fails if the bytes cannot be the start of a frame. The connection is then unusable.
pub fn take(bytes: &mut BytesMut) -> Result<Option<AnyFrame>, FrameError> {
    let kinds = kind::PACKET..=kind::PEER;
    if !bytes.get(3).is_some_and(|found| kinds.contains(found)) {
        return Ok(frame::take(bytes)?.map(AnyFrame::Plain));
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
    use ringleader_protocols::host::PeerList;

    #[test]
    fn all_kinds_of_frames_share_a_stream_however_it_is_cut() {
        let id = Ticket::new(Incarnation(7), 9);
        let call = PeerFrame::Call(id, 3, Payload(Bytes::from_static(b"call")));
        let packet = Packet::Roster(GroupId(200), PeerList::new(1, Vec::new()));
        let plain = Frame::Group(GroupNumber(2));
        let mut stream = Vec::new();
        call.encode_into(&mut stream);
        frame::encode_into(&plain, &mut stream);
        encode_packet(&packet, &mut stream);

        let (mut arrived, mut taken) = (BytesMut::new(), Vec::new());
        for byte in stream {
            arrived.extend_from_slice(&[byte]);
            taken.extend(take(&mut arrived).unwrap());
        }
        let sent = [AnyFrame::Peer(call), AnyFrame::Plain(plain), AnyFrame::Packet(packet)];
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
