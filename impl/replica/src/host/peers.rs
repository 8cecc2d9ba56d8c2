//! Receives packets from other hosts, and decides which of them reach a replica.

use super::action::HostAction;
use super::{Host, Now};
use crate::limits::{PEER_LIST_INTERVAL, UNAPPLIED_BYTES_MAX, UNAPPLIED_BYTES_WHILE_FULL};
use crate::state::{ReplicatedState, StateError};
use ringleader_core::group::Message;
use ringleader_core::ids::Tick;
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_wire::Command;
use ringleader_wire::full_recording;
use ringleader_wire::packet::{Envelope, Packet};

impl<S: ReplicatedState> Host<S> {
    /// Handles a packet from another node. Drops the packet if this node has no replica of its
    /// group, because a packet never creates a replica.
    ///
    /// # Errors
    /// When the store has failed.
    pub fn receive(&mut self, now: Now, from: NodeId, packet: Packet) -> Result<(), StateError> {
        match packet {
            Packet::Raft(..) | Packet::Roster(..) | Packet::Sleep(..) if self.is_isolated => Ok(()),
            Packet::Raft(envelope, message) => self.on_message(now, from, envelope, message),
            Packet::Roster(group, peer_list) => {
                if self.peer_list(group).is_some_and(|ours| ours.version > peer_list.version) {
                    self.send_peer_list(now, from, group);
                }
                // A refused peer list changes nothing.
                self.take_peer_list(now, group, &peer_list, false).map(drop)
            }
            Packet::Beat(beat) => {
                self.on_beat(from, &beat);
                Ok(())
            }
            Packet::Sleep(group, notice) => self.on_notice(now, from, group, notice),
            _ => Ok(()),
        }
    }

    fn on_message(
        &mut self,
        now: Now,
        node: NodeId,
        envelope: Envelope,
        mut message: Message<Command>,
    ) -> Result<(), StateError> {
        let Envelope { group, from, to, roster: peer_list, .. } = envelope;
        let Some(hosted) = self.replicas.get(&group) else { return Ok(()) };
        let admission = hosted.record.admit(node, from, to, peer_list);
        let is_full = self.is_full() && group != GroupId::CONTROL;
        let replica = &hosted.replica;
        let limit = if is_full { UNAPPLIED_BYTES_WHILE_FULL } else { UNAPPLIED_BYTES_MAX };
        // Drop entries only if there are committed entries left to apply. Otherwise waiting would
        // not free any memory.
        let lags = replica.applying.unapplied_bytes > limit && replica.applied < replica.apply_upto;
        let drops_part = matches!(message, Message::SnapshotPart { .. })
            && (is_full || !replica.state.has_room_for_part());
        if admission.sends_roster {
            self.send_peer_list(now, node, group);
        }
        if !admission.delivers || drops_part {
            return Ok(());
        }
        let is_wanted = self.consult(now, group, |rules, local, outputs| {
            rules.on_message(local, node, &message, outputs)
        })?;
        if is_wanted == Some(false) {
            return Ok(());
        }
        self.record(group, || {
            let message = message.clone().map(&mut |command| full_recording::digest(&command));
            full_recording::Event::Received(from.slot, message)
        });
        if lags && let Message::Append { entries, .. } = &mut message {
            // Without its entries the append acts as a heartbeat. The leader will send the entries
            // again.
            entries.clear();
        }
        self.deliver(now, group, from.slot, message)
    }

    fn send_peer_list(&mut self, now: Now, to: NodeId, group: GroupId) {
        if let Some(hosted) = self.replicas.get_mut(&group)
            && hosted.peer_list_due <= now.timers
        {
            hosted.peer_list_due = Tick(now.timers.0 + PEER_LIST_INTERVAL.0);
            let packet = Packet::Roster(group, hosted.record.roster.clone());
            self.actions.push(HostAction::Send { to, packet });
        }
    }
}
