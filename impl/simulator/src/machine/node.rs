//! One node: a simulated disk, and a process with the real interpreter and log on it.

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

/// Holds the longest write, and is short enough that runs go from one segment to the next.
const SEGMENT_LENGTH: u64 = 2 * MACHINE_VALUE_LENGTH_MAX as u64;

/// What outlives a crash.
pub(super) struct Node<M: Runnable> {
    id: ReplicaId,
    disk: SimulatedDisk,
    pub(super) random: Random,
    /// How often it has crashed: what was meant for one process does not reach the next.
    pub(super) incarnation: u32,
    pub(super) process: Option<Process<M>>,
}

/// What does not.
pub(super) struct Process<M: Runnable> {
    pub(super) interpreter: Interpreter<M>,
    pub(super) clock: Clock,
    wal: Wal,
    /// The WAL batch in flight.
    in_flight: Vec<LogRecord>,
    /// The next group.
    pub(super) queued: Vec<LogRecord>,
    pub(super) paused_until: u64,
    /// Host responses that the machine has yet to get.
    pub(super) told: VecDeque<M::Told>,
    /// When it looks at its timers next.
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

    /// Starts a process on what the disk holds.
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

    /// Loses power before the batch in flight is written, before it is synced, or just after.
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
    /// Starts writing the next batch. False if there is none, or one is in flight.
    pub(super) fn begin_write(&mut self) -> bool {
        let begins = self.in_flight.is_empty() && !self.queued.is_empty();
        if begins {
            std::mem::swap(&mut self.in_flight, &mut self.queued);
        }
        begins
    }

    /// Makes the batch in flight durable and returns its last I/O.
    pub(super) fn end_write(&mut self) -> IoNumber {
        let written = write_group(&mut self.wal, STREAM, &std::mem::take(&mut self.in_flight));
        written.expect("this disk fails only in a crash").io
    }

    /// When it has to wake for a timer, if that is earlier than it was going to. Never now: time
    /// passes also under a timer that is armed again and again without delay.
    pub(super) fn wake_earlier(&mut self, now: u64, end: u64) -> Option<u64> {
        let due = self.interpreter.next_timer().filter(|&due| due <= self.clock.read(end))?;
        let at = self.clock.when(due).max(now + 1);
        self.wakes_at.is_none_or(|planned| at < planned).then(|| *self.wakes_at.insert(at))
    }
}
