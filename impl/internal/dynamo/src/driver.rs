//! Drives a peer. The driver runs the peer's timers, delivers its messages to itself, and holds
//! back the inputs that wait for the store and the messages that wait for the journal.

use crate::Error;
use crate::packet::Packets;
use crate::storage::JournaledView;
use ringleader_protocols::dynamo::{
    Config, Envelope, Failure, Input, Layout, Message, Output, Peer, Request, Success, Timer, mix,
};
use ringleader_protocols::host::NodeId;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::View;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The interval between calls of [`Driver::tick`].
pub const TICK: Duration = Duration::from_millis(100);

/// A node gossips once a second.
const GOSSIP_TICKS: u64 = 10;

/// Bounds on the messages that wait for the store or the journal. Further messages are dropped, and
/// their senders repeat them.
const WAITING_MAX: usize = 16_384;
const WAITING_BYTES_MAX: usize = 64 << 20;

/// New writes wait while more than this many bytes of changes are not yet in a journal record.
const REDO_BYTES_MAX: usize = 4 << 20;

/// What a driver has done since it started.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// Bytes received for anti-entropy and range transfer, requests and replies together.
    pub repair_bytes: u64,
    /// Objects received by anti-entropy and range transfer.
    pub repaired: u64,
    /// Hints received from other nodes.
    pub hints_received: u64,
    /// Messages dropped because too many were waiting.
    pub dropped: u64,
}

/// One node's Dynamo mode. Times are wall-clock microseconds.
///
/// After any call, the owner must append the record from [`Driver::take_record`] to the journal,
/// send the packets from [`Driver::take_packets`], deliver the answers from
/// [`Driver::take_answers`], and run the store's jobs.
pub struct Driver {
    peer: Peer,
    storage: JournaledView,
    packets: Packets,
    answers: Vec<(u64, Result<Success, Failure>)>,
    /// Inputs to run now, with their sizes.
    ready: VecDeque<(Input, usize)>,
    /// Inputs that need data from the disk, or room in the store.
    deferred: Vec<(Input, usize)>,
    deferred_bytes: usize,
    /// Outgoing messages, each held back until the change with the given index is durable.
    held: VecDeque<(u64, NodeId, Envelope)>,
    ticks: u64,
    seed: u64,
    stats: Stats,
}

impl Driver {
    /// Recovers from a view and the journal's records, oldest first. `seed` must differ from one start
    /// to the next.
    ///
    /// # Errors
    /// When the store fails, or holds something unreadable.
    pub fn open<'a>(
        config: Config,
        view: View,
        journal: impl Iterator<Item = &'a [u8]>,
        seed: u64,
    ) -> Result<Self, Error> {
        let (storage, durable) = JournaledView::open(view, journal)?;
        Ok(Self {
            peer: Peer::recover(config, durable, mix(seed, 0) >> 2),
            storage,
            packets: Packets::default(),
            answers: Vec::new(),
            ready: VecDeque::new(),
            deferred: Vec::new(),
            deferred_bytes: 0,
            held: VecDeque::new(),
            ticks: 0,
            seed,
            stats: Stats::default(),
        })
    }

    /// Coordinates a request. Its answer will carry `number`.
    pub fn request(&mut self, now: u64, number: u64, request: Request) {
        self.ready.push_back((Input::Request(number, request), 0));
        self.run(now);
    }

    /// Adopts a layout from the control plane, unless a later one is known.
    pub fn adopt(&mut self, now: u64, layout: Arc<Layout>) {
        if layout.epoch > self.peer.layout().epoch {
            self.ready.push_back((Input::Layout(layout), 0));
            self.run(now);
        }
    }

    /// Handles a packet from another node.
    pub fn receive(&mut self, now: u64, from: NodeId, packet: &[u8]) {
        for (envelope, bytes) in self.packets.receive(from, packet) {
            let message = &envelope.message;
            if matches!(
                message,
                Message::Compare { .. } | Message::Hashes { .. } | Message::Pull { .. }
            ) {
                self.stats.repair_bytes += bytes as u64;
            } else if let Message::Pulled { objects, .. } = message {
                self.stats.repair_bytes += bytes as u64;
                self.stats.repaired += objects.len() as u64;
            } else if let Message::Deliver { objects, .. } = message {
                self.stats.hints_received += objects.len() as u64;
            }
            self.ready.push_back((Input::Receive(from, envelope), bytes));
        }
        self.run(now);
    }

    /// Runs the timers that are due. Call this every [`TICK`].
    pub fn tick(&mut self, now: u64) {
        self.ticks += 1;
        let random = |purpose| mix(mix(self.seed, self.ticks), purpose);
        // Run anti-entropy so that each table is compared with some peer once a second. With more
        // than ten tables, each is compared less often.
        let repair_ticks =
            GOSSIP_TICKS / (self.peer.layout().tables.len() as u64).clamp(1, GOSSIP_TICKS);
        let mut timers =
            vec![(Timer::Retry, 1), (Timer::Refill, 1), (Timer::Gossip(random(0)), GOSSIP_TICKS)];
        if !self.is_busy() {
            timers.extend([(Timer::Handoff, 1), (Timer::Transfer, 1), (Timer::Collect, 2)]);
            timers.push((Timer::Repair(random(1)), repair_ticks));
        }
        timers.retain(|(_, period)| self.ticks.is_multiple_of(*period));
        self.ready.extend(timers.into_iter().map(|(timer, _)| (Input::Timer(timer), 0)));
        self.resume(now);
    }

    /// Fires [`Timer::Discard`], unless the store is busy.
    pub fn discard(&mut self, now: u64) {
        if !self.is_busy() {
            self.ready.push_back((Input::Timer(Timer::Discard), 0));
            self.run(now);
        }
    }

    /// Retries the inputs that were waiting for the store. Call this after a job of the store has
    /// completed.
    pub fn resume(&mut self, now: u64) {
        self.ready.extend(self.deferred.drain(..));
        self.deferred_bytes = 0;
        self.run(now);
    }

    /// Reports that every change up to `index` is durable, in the journal or in the store. Sends
    /// the messages that were waiting for those changes.
    pub fn set_durable(&mut self, now: u64, index: u64) {
        self.storage.set_durable(index);
        while let Some((_, to, envelope)) = self.held.pop_front_if(|held| held.0 <= index) {
            self.send(to, envelope);
        }
        self.resume(now);
    }

    fn run(&mut self, now: u64) {
        let mut outputs = Vec::new();
        while let Some((input, bytes)) = self.ready.pop_front() {
            let must_wait = writes(&input) && self.is_busy();
            if must_wait || self.peer.step(now, &input, &mut self.storage, &mut outputs).is_err() {
                self.defer(input, bytes);
            }
            if self.storage.failure.get_mut().is_some() {
                return self.ready.clear();
            }
            let written = self.written();
            for output in outputs.drain(..) {
                match output {
                    Output::Answer(number, result) => self.answers.push((number, result)),
                    Output::Send { to, envelope, when_durable: true }
                        if written > self.storage.durable =>
                    {
                        if self.held.len() < WAITING_MAX * 4 {
                            self.held.push_back((written, to, envelope));
                        } else {
                            self.stats.dropped += 1;
                        }
                    }
                    Output::Send { to, envelope, .. } => self.send(to, envelope),
                }
            }
        }
    }

    fn defer(&mut self, input: Input, bytes: usize) {
        // Resume background work right after the next fetch. Otherwise it would advance by only one
        // fetch per tick.
        if let Some(timer) = continuation(&input).map(Input::Timer)
            && !self.deferred.iter().any(|deferred| deferred.0 == timer)
        {
            self.deferred.push((timer, 0));
        }
        let Input::Receive(_, envelope) = &input else { return };
        let bytes = if let Message::Store { object, .. } = &envelope.message {
            object.size()
        } else {
            bytes
        };
        if self.deferred.len() < WAITING_MAX && self.deferred_bytes < WAITING_BYTES_MAX {
            self.deferred_bytes += bytes;
            self.deferred.push((input, bytes));
        } else {
            self.stats.dropped += 1;
        }
    }

    fn send(&mut self, to: NodeId, envelope: Envelope) {
        if to == self.peer.config().node {
            self.ready.push_back((Input::Receive(to, envelope), 0));
        } else {
            self.packets.push(to, &envelope);
        }
    }

    /// Returns whether any input is waiting for [`Driver::resume`].
    #[must_use]
    pub fn awaits_store(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// Returns whether the store or the journal is so far behind that writes have to wait.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.storage.redo_bytes > REDO_BYTES_MAX || self.storage.view.store().is_full()
    }

    /// Takes the next record for the journal, with the index to pass to [`Driver::set_durable`]
    /// once the record is durable.
    pub fn take_record(&mut self) -> Option<(u64, Vec<u8>)> {
        self.storage.take_record()
    }

    /// Takes the packets to send.
    pub fn take_packets(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        self.packets.take()
    }

    /// Takes the results of the requests that have ended.
    pub fn take_answers(&mut self) -> Vec<(u64, Result<Success, Failure>)> {
        std::mem::take(&mut self.answers)
    }

    /// Returns the index of the last change.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.storage.view.applied()
    }

    /// Returns the index up to which changes are durable.
    #[must_use]
    pub fn durable(&self) -> u64 {
        self.storage.durable
    }

    /// Returns the index up to which the store has flushed. The journal records up to that index
    /// are not needed anymore.
    pub fn flushed(&mut self) -> u64 {
        self.storage.view.checkpointed().unwrap_or(0)
    }

    /// Returns the failure that has stopped this driver, if any. A failed driver sends no more
    /// messages.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.storage.failure.borrow().clone()
    }

    /// See [`Peer::set_hint_bytes_max`].
    pub fn set_hint_bytes_max(&mut self, bytes: u64) {
        self.peer.set_hint_bytes_max(bytes);
    }

    /// Returns the peer's state machine.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Returns the peer's storage, for inspection.
    #[must_use]
    pub fn storage(&self) -> &dyn ringleader_protocols::dynamo::Storage {
        &self.storage
    }

    /// Returns the driver's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.stats
    }
}

/// Returns whether an input may add a significant amount of data to the store.
fn writes(input: &Input) -> bool {
    let Input::Receive(_, Envelope { message, .. }) = input else { return false };
    matches!(
        message,
        Message::Prepare { .. }
            | Message::Store { .. }
            | Message::Deliver { .. }
            | Message::Pulled { .. }
    )
}

/// Returns the timer that resumes the background work of an input that had to wait.
fn continuation(input: &Input) -> Option<Timer> {
    match input {
        Input::Timer(timer @ (Timer::Handoff | Timer::Collect | Timer::Discard)) => Some(*timer),
        Input::Receive(_, Envelope { message: Message::Delivered { .. }, .. }) => {
            Some(Timer::Handoff)
        }
        Input::Timer(Timer::Refill | Timer::Repair(_) | Timer::Transfer)
        | Input::Receive(
            _,
            Envelope { message: Message::Hashes { .. } | Message::Pulled { .. }, .. },
        ) => Some(Timer::Transfer),
        Input::Request(..) | Input::Receive(..) | Input::Timer(_) | Input::Layout(_) | _ => None,
    }
}
