//! Handles the notes of other nodes, and relays frames between two nodes that cannot reach each other.

use super::Driver;
use crate::NodeError;
use crate::input::Arrived;
use crate::limits::SPACE_SERVICE;
use crate::peer::{FIRST_CLIENT, Note, unwrap};
use bytes::Bytes;
use ringleader_core::host::NodeId;
use ringleader_replica::ReplicatedState;
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::PeerFrame;

impl<S: ReplicatedState> Driver<S> {
    /// Handles a message of [`SPACE_SERVICE`] that has come directly.
    pub(super) fn on_note(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        bytes: &Bytes,
    ) -> Result<(), NodeError> {
        match Note::decode(bytes) {
            Some(Note::Fitness(fitness)) => self.network.paths.set_fitness(from, Some(fitness)),
            // The relay names the sender, so that a client cannot speak for a node.
            Some(Note::Relay(to, frame)) => {
                self.network.push_note(to, &Note::Relayed(from, incarnation, frame));
            }
            Some(Note::Relayed(origin, incarnation, frame)) => {
                if let Some(frame) = unwrap(&frame)
                    .filter(|_| from < FIRST_CLIENT && !self.network.is_fenced(origin))
                {
                    return self.on_relayed((origin, incarnation), from, frame);
                }
            }
            Some(Note::Ping) => self.network.paths.note_complaint(from),
            Some(Note::Pong) => {}
            None => self.on_space_notice(from, bytes),
        }
        Ok(())
    }

    fn on_relayed(
        &mut self,
        (from, incarnation): (NodeId, Incarnation),
        through: NodeId,
        frame: PeerFrame,
    ) -> Result<(), NodeError> {
        let PeerFrame::Message(SPACE_SERVICE, payload) = frame else {
            return self.on_frame(from, incarnation, Arrived::Peer(frame));
        };
        match Note::decode(&payload.0) {
            Some(Note::Ping) => {
                self.network.paths.open_detour(from, through);
                self.network.push(from, &Note::Pong.frame());
            }
            Some(Note::Pong) => self.network.paths.open_detour(from, through),
            Some(Note::Fitness(fitness)) => self.network.paths.set_fitness(from, Some(fitness)),
            // A frame is relayed once, so that none circles.
            Some(Note::Relay(..) | Note::Relayed(..)) => {}
            None => self.on_space_notice(from, &payload.0),
        }
        Ok(())
    }

    /// Ends what waits for a node to which there is no way any more.
    pub(super) fn lose_way(&mut self, peer: NodeId) {
        self.requests.link_broke(peer);
        self.services.link_broke(peer);
        self.changes.link_broke(peer);
    }
}
