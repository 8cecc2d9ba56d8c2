//! Collects the events of a [full flight recording](ringleader_wire::full_recording), if the driver has asked for one.
//!
//! Writes and messages are recorded from the actions that the driver receives, and each write is
//! decoded from the bytes of its log record. The recording therefore shows what the interpreter
//! really did, even if that differs from what the Raft machine requested.

use super::Host;
use super::action::HostAction;
use super::hosted::HostedReplica;
use crate::state::ReplicatedState;
use ringleader_core::group::Durable;
use ringleader_protocols::host::GroupId;
use ringleader_wire::full_recording::{Event, State, Turn, digest};
use ringleader_wire::packet::Packet;
use ringleader_wire::record;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct Recorder {
    turn: Turn,
    /// The group of each stream. A removed replica keeps its entry, because its last records may still be written.
    streams: BTreeMap<u64, GroupId>,
    /// The groups whose state may have changed in this turn.
    pub(super) touched: BTreeSet<GroupId>,
    /// The last recorded state of each replica.
    states: BTreeMap<GroupId, State>,
}

impl Recorder {
    /// Records the initial state of a replica that has had no input yet.
    pub(super) fn start<S: ReplicatedState>(&mut self, group: GroupId, hosted: &HostedReplica<S>) {
        let raft = hosted.replica.group();
        let log = raft.log().clone().map(&mut |command| digest(&command));
        let disk = Durable { term: raft.term(), vote: raft.vote(), log };
        self.turn.push((group, Event::Started(hosted.record.seat, Box::new(disk))));
        self.streams.insert(hosted.stream, group);
        self.states.remove(&group);
    }

    fn event_of(&self, action: &HostAction) -> Option<(GroupId, Event)> {
        match action {
            HostAction::Send { packet: Packet::Raft(envelope, message), .. } => {
                let message = message.clone().map(&mut |command| digest(&command));
                Some((envelope.group, Event::Sent(envelope.to.slot, message)))
            }
            // A base record or a relocated copy of the log does not decode as a write, and is
            // skipped. Both only repeat earlier writes.
            HostAction::Log { stream, record } => {
                let write =
                    record::decode(&record.bytes).ok()?.map(&mut |command| digest(&command));
                Some((*self.streams.get(stream)?, Event::Logged(record.io, write)))
            }
            HostAction::Halted { group, invariant } => {
                Some((*group, Event::Halted((*invariant).to_owned())))
            }
            HostAction::Send { .. }
            | HostAction::TrimLog { .. }
            | HostAction::Reply { .. }
            | HostAction::Assigned { .. }
            | HostAction::Run(_)
            | HostAction::Changed { .. } => None,
        }
    }
}

impl<S: ReplicatedState> Host<S> {
    /// Begins a full flight recording, and returns its first turn. The host must have had no input yet.
    pub fn begin_recording(&mut self) -> Turn {
        let recorder = self.recorder.insert(Box::default());
        for (group, hosted) in &self.replicas {
            recorder.start(*group, hosted);
        }
        self.take_recorded()
    }

    /// Takes the events recorded since the last call. The driver must store them before it carries
    /// out the actions that they describe.
    pub fn take_recorded(&mut self) -> Turn {
        self.recorder.as_mut().map_or_default(|it| std::mem::take(&mut it.turn))
    }

    /// Ends the recording.
    pub fn end_recording(&mut self) {
        self.recorder = None;
    }

    pub(super) fn record(&mut self, group: GroupId, event: impl FnOnce() -> Event) {
        if let Some(recorder) = &mut self.recorder {
            recorder.turn.push((group, event()));
        }
    }

    /// Records the actions that the driver is about to get, and the states that the turn has led to.
    pub(super) fn record_turn(&mut self) {
        let Some(recorder) = &mut self.recorder else { return };
        for action in &self.actions {
            let event = recorder.event_of(action);
            recorder.turn.extend(event);
        }
        for group in std::mem::take(&mut recorder.touched) {
            let Some(hosted) = self.replicas.get(&group) else { continue };
            let state = State::of(hosted.replica.group(), hosted.replica.applied);
            if recorder.states.insert(group, state) != Some(state) {
                recorder.turn.push((group, Event::Reached(state)));
            }
        }
    }
}
