//! A simulated node. It has a simulated disk, and a process that runs the real interpreter and log
//! on that disk.

use super::{Seen, schedule};
use crate::clock::Clock;
use crate::fault::{FaultCounts, FaultKind};
use crate::random::Random;
use crate::violation::Violation;
use ringleader_core::ids::{IoNumber, ReplicaId};
use ringleader_replica::LogRecord;
use ringleader_replica::group_commit::{STREAM, write_group};
use ringleader_replica::interpreter::{Interpreter, Runnable};
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::wal::{Options, Wal};
use ringleader_wire::limits::MACHINE_VALUE_LENGTH_MAX;
use std::collections::VecDeque;
use std::sync::Arc;

/// The length of a log segment. It fits the longest write, but is short enough that a run fills
/// more than one segment.
const SEGMENT_LENGTH: u64 = 2 * MACHINE_VALUE_LENGTH_MAX as u64;

/// The state of a node that survives a crash.
pub(super) struct Node<M: Runnable> {
    id: ReplicaId,
    disk: SimulatedDisk,
    pub(super) random: Random,
    /// The number of crashes so far. Events carry this number, so that an event for one process
    /// does not reach its successor.
    pub(super) incarnation: u32,
    pub(super) process: Option<Process<M>>,
}

/// The state of a node that is lost in a crash.
pub(super) struct Process<M: Runnable> {
    pub(super) interpreter: Interpreter<M>,
    pub(super) clock: Clock,
    wal: Wal,
    /// The WAL batch in flight.
    in_flight: Vec<LogRecord>,
    /// The records that will form the next WAL batch.
    pub(super) queued: Vec<LogRecord>,
    pub(super) paused_until: u64,
    /// Host responses that have not yet been delivered to the machine.
    pub(super) told: VecDeque<M::Told>,
    /// The time of the next scheduled check of the process's timers.
    pub(super) wakes_at: Option<u64>,
}

impl<M: Runnable> Node<M> {
    pub(super) fn new(id: ReplicaId, seed: u64) -> Self {
        let random = Random::fork(seed, id.0.into());
        Self { id, disk: SimulatedDisk::new(), random, incarnation: 0, process: None }
    }

    pub(super) fn seen(&self, now: u64) -> Option<Seen<'_, M>> {
        let Process { interpreter, clock, .. } = self.process.as_ref()?;
        Some(Seen { id: self.id, machine: interpreter.machine(), now: clock.read(now) })
    }

    /// Starts a process that recovers from the node's disk.
    pub(super) fn start(&mut self, config: &M::Config, now: u64) -> Result<(), Violation> {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let options = Options { owner: self.id.0.into(), segment_length: SEGMENT_LENGTH };
        let (wal, log) = Wal::open_or_create(&disk, options)
            .map_err(|error| Violation::new("WAL-1", error.to_string()))?;
        let clock = Clock::start(now, schedule::rate(&mut self.random));
        let interpreter = Interpreter::recover(config, &log, self.random.draw(), clock.read(now))
            .map_err(|error| Violation::new("WIRE", error.to_string()))?;
        self.process = Some(Process {
            interpreter,
            clock,
            wal,
            in_flight: Vec::new(),
            queued: Vec::new(),
            paused_until: now,
            told: VecDeque::new(),
            wakes_at: None,
        });
        Ok(())
    }

    /// Cuts the node's power. The batch in flight may be unwritten, written but not synced, or just
    /// synced.
    pub(super) fn crash(&mut self, counts: &mut FaultCounts) {
        let Some(mut process) = self.process.take() else { return };
        self.incarnation += 1;
        self.disk.crash_after(self.random.between(0, 2));
        // The process is gone, so the result is not reported.
        let _ = write_group(&mut process.wal, STREAM, &process.in_flight);
        let loss = self.disk.lose_power(&mut |options| self.random.index(options));
        self.disk.restart();
        counts[FaultKind::PowerLoss] += 1;
        counts[FaultKind::CrashInWrite] += u64::from(!process.in_flight.is_empty());
        counts[FaultKind::LostWrites] += u64::from(loss.lost > 0);
        counts[FaultKind::TornWrite] += u64::from(loss.lost > 0 && loss.kept > 0);
    }
}

impl<M: Runnable> Process<M> {
    /// Starts writing the next batch. Returns false if there is nothing to write, or if a batch is
    /// already in flight.
    pub(super) fn begin_write(&mut self) -> bool {
        let begins = self.in_flight.is_empty() && !self.queued.is_empty();
        if begins {
            std::mem::swap(&mut self.in_flight, &mut self.queued);
        }
        begins
    }

    /// Makes the batch in flight durable, and returns the number of its last I/O.
    pub(super) fn end_write(&mut self) -> IoNumber {
        let written = write_group(&mut self.wal, STREAM, &std::mem::take(&mut self.in_flight));
        written.expect("this disk fails only in a crash").io
    }

    /// Returns the time at which the process must wake for its next timer, if that is earlier than
    /// the wake-up already scheduled. The time is always after `now`, so that time advances even if
    /// a timer is repeatedly armed with no delay.
    pub(super) fn wake_earlier(&mut self, now: u64, end: u64) -> Option<u64> {
        let due = self.interpreter.next_timer().filter(|&due| due <= self.clock.read(end))?;
        let at = self.clock.when(due).max(now + 1);
        self.wakes_at.is_none_or(|planned| at < planned).then(|| *self.wakes_at.insert(at))
    }
}
