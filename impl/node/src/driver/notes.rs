//! Handles `Note`s, the control messages between nodes, and relays frames between two nodes that
//! cannot reach each other.

use super::Driver;
use crate::NodeError;
use crate::input::Arrived;
use crate::limits::SPACE_SERVICE;
use crate::peer::{FIRST_CLIENT, Note, unwrap};
use crate::system;
use bytes::Bytes;
use ringleader_core::ids::Tick;
use ringleader_protocols::host::NodeId;
use ringleader_replica::ReplicatedState;
use ringleader_wire::frame::Incarnation;
use ringleader_wire::peer::PeerFrame;
use std::time::Duration;

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Handles a [`SPACE_SERVICE`] message that arrived directly rather than through a relay.
    pub(super) fn on_note(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        bytes: &Bytes,
    ) -> Result<(), NodeError> {
        match Note::decode(bytes) {
            Some(Note::ReplicaHealth(replica_health)) => {
                self.network.paths.set_replica_health(from, Some(replica_health));
            }
            // The relay fills in the sender's id itself, so that a client cannot impersonate a
            // node.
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
            Some(Note::Echo(number)) => drop(self.network.push_note(from, &Note::Echoed(number))),
            Some(Note::Echoed(number)) => self.round_trips.on_return(from, number, self.instant),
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
                self.network.paths.open_relay_route(from, through);
                self.network.push(from, &Note::Pong.frame());
            }
            Some(Note::Pong) => self.network.paths.open_relay_route(from, through),
            Some(Note::ReplicaHealth(replica_health)) => {
                self.network.paths.set_replica_health(from, Some(replica_health));
            }
            // A frame is relayed at most once, which rules out loops. Echoes are never relayed,
            // because they measure the direct link.
            Some(Note::Relay(..) | Note::Relayed(..) | Note::Echo(_) | Note::Echoed(_)) => {}
            None => self.on_space_notice(from, &payload.0),
        }
        Ok(())
    }

    /// Sends the round-trip probes that are due, and adapts the host's timers and this process's
    /// time limits to the round-trip times of slow links.
    pub(super) fn measure_links(&mut self) {
        let mut connected = self.network.peers();
        connected.retain(|&peer| self.network.is_up(peer));
        for (peer, number) in self.round_trips.tick(&connected, self.instant) {
            self.network.push_note(peer, &Note::Echo(number));
        }
        system::set_round_trip(self.round_trips.slow().map(|it| it.1).max().unwrap_or_default());
        let micros = |time: Duration| Tick(time.as_micros().try_into().unwrap_or(u64::MAX));
        let slow = self.round_trips.slow().map(|(peer, time)| (peer, micros(time)));
        self.local.change_host(|host| host.set_round_trips(slow));
    }

    /// Ends or retries the requests whose answers may have been lost with a peer's previous
    /// connection, instead of letting them time out. This includes requests to every node that is
    /// reached through a relay, because any peer may have been relaying its answers.
    pub(super) fn lose_answers(&mut self, peer: NodeId) {
        for node in self.network.peers() {
            if node == peer || self.network.paths.has_relay_route(node) {
                self.requests.link_broke(node);
            }
        }
    }

    /// Ends or retries everything that is waiting for a node that has become unreachable.
    pub(super) fn lose_way(&mut self, peer: NodeId) {
        self.requests.link_broke(peer);
        self.services.link_broke(peer);
        self.changes.link_broke(peer);
    }
}
