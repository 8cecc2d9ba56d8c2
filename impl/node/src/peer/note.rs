//! Notes: the control messages with which the drivers of two nodes monitor each other, and relay
//! frames for a third node.
//!
//! Notes share [`SPACE_SERVICE`] with the notices about full disks, which are 1 or 24 bytes long.
//! No note has either length.

use crate::limits::SPACE_SERVICE;
use bytes::{Bytes, BytesMut};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::replica_health::{HealthLevel, ReplicaHealth};
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::{self, AnyFrame, Payload, PeerFrame};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Note {
    /// The sender's health levels. A node sends them regularly, so they also show that it is
    /// running.
    ReplicaHealth(ReplicaHealth),
    /// Asks for a [`Note::Pong`] through the same relay. A ping that arrives directly means that
    /// its sender is receiving nothing from the recipient.
    Ping,
    Pong,
    /// Asks for a [`Note::Echoed`] with the same number, to measure the round trip.
    Echo(u32),
    Echoed(u32),
    /// Asks the receiver to pass an encoded frame on to the given node.
    Relay(NodeId, Bytes),
    /// An encoded frame that the sender is relaying on behalf of the given node and incarnation.
    Relayed(NodeId, Incarnation, Bytes),
}

impl Note {
    /// Wraps a frame for a relay.
    pub(crate) fn relay(to: NodeId, frame: &PeerFrame) -> Self {
        let mut bytes = Vec::new();
        frame.encode_into(&mut bytes);
        Self::Relay(to, bytes.into())
    }

    pub(crate) fn frame(&self) -> PeerFrame {
        let wrapped = |kind: u8, node: NodeId, incarnation: u64, frame: &[u8]| {
            [&[kind][..], &node.0.to_be_bytes(), &incarnation.to_be_bytes(), frame].concat()
        };
        let bytes = match self {
            Self::ReplicaHealth(it) => vec![0, it.disk as u8, it.links as u8],
            Self::Ping => vec![1, 0],
            Self::Pong => vec![2, 0],
            Self::Echo(number) => [&[5][..], &number.to_be_bytes()].concat(),
            Self::Echoed(number) => [&[6][..], &number.to_be_bytes()].concat(),
            Self::Relay(to, frame) => wrapped(3, *to, 0, frame),
            Self::Relayed(from, incarnation, frame) => wrapped(4, *from, incarnation.0, frame),
        };
        PeerFrame::Message(SPACE_SERVICE, Payload(bytes.into()))
    }

    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let health_level = |it: u8| {
            [HealthLevel::Sound, HealthLevel::Suspect, HealthLevel::Failed]
                .get(usize::from(it))
                .copied()
        };
        match bytes[..] {
            [0, disk, links] => Some(Self::ReplicaHealth(ReplicaHealth {
                disk: health_level(disk)?,
                links: health_level(links)?,
            })),
            [1, 0] => Some(Self::Ping),
            [2, 0] => Some(Self::Pong),
            [5, ref number @ ..] => Some(Self::Echo(u32::from_be_bytes(number.try_into().ok()?))),
            [6, ref number @ ..] => Some(Self::Echoed(u32::from_be_bytes(number.try_into().ok()?))),
            [kind @ (3 | 4), ref rest @ ..] if bytes.len() > 24 => {
                let (node, rest) = rest.split_first_chunk()?;
                let (incarnation, frame) = rest.split_first_chunk()?;
                let (node, frame) = (NodeId(u64::from_be_bytes(*node)), bytes.slice_ref(frame));
                let incarnation = Incarnation(u64::from_be_bytes(*incarnation));
                Some(if kind == 3 {
                    Self::Relay(node, frame)
                } else {
                    Self::Relayed(node, incarnation, frame)
                })
            }
            _ => None,
        }
    }
}

/// Decodes a relayed frame, unless it is of a kind that only a direct link may carry.
pub(crate) fn unwrap(frame: &[u8]) -> Option<PeerFrame> {
    use PeerFrame::{Call, Message, Request, Response, Return};
    let AnyFrame::Peer(frame) = peer::take(&mut BytesMut::from(frame)).ok()?? else { return None };
    matches!(frame, Request(..) | Response(..) | Call(..) | Return(..) | Message(..))
        .then_some(frame)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::CALL_BYTES_MAX;
    use crate::space::Notice;

    /// Returns the payload of a note after it has been encoded for a link and decoded again.
    fn sent(note: &Note) -> Bytes {
        let Note::Relay(_, encoded) = Note::relay(NodeId(1), &note.frame()) else { unreachable!() };
        let Some(PeerFrame::Message(_, Payload(bytes))) = unwrap(&encoded) else {
            panic!("no message")
        };
        bytes
    }

    #[test]
    fn notes_arrive_whole_and_earlier_releases_ignore_them() {
        let [shortest, longest] =
            [0, CALL_BYTES_MAX].map(|it| PeerFrame::Message(1, Payload(vec![7; it].into())));
        let replica_health = Note::ReplicaHealth(ReplicaHealth {
            disk: HealthLevel::Failed,
            links: HealthLevel::Suspect,
        });
        for note in [
            replica_health,
            Note::Ping,
            Note::Pong,
            Note::Echo(7),
            Note::Echoed(u32::MAX),
            Note::relay(NodeId(2), &shortest),
            Note::relay(NodeId(2), &longest),
        ] {
            assert!(Note::decode(&sent(&note)).as_ref() == Some(&note));
            assert!(Notice::decode(&sent(&note)).is_none());
        }
    }

    #[test]
    fn an_address_is_not_relayed() {
        let Note::Relay(_, encoded) = Note::relay(NodeId(1), &PeerFrame::Address("a:1".into()))
        else {
            unreachable!()
        };
        assert!(unwrap(&encoded).is_none());
    }
}
