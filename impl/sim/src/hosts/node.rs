//! One node: its disks, and a process with the real host, store and log, which can be killed.

use super::control::Control;
use super::leader::Memory;
use super::setup::{FOUNDERS, SEGMENT_BYTES, Setup};
use crate::oracle::Violation;
use crate::random::Random;
use ringleader_core::host::NodeId;
use ringleader_core::ids::Tick;
use ringleader_replica::LogRecord;
use ringleader_replica::group_commit::write_groups;
use ringleader_replica::host::{Done, Host, HostConfig, Now, States, Task};
use ringleader_state::NodeState;
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::store::{Store, StoreOptions};
use ringleader_storage::wal::{Options, Wal};
use ringleader_wire::cluster::FeatureLevel;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

/// A disk task, before and after it has run.
pub(super) enum Running {
    Queued(Task),
    Finished(Done),
}

pub(super) struct Process {
    pub(super) host: Host<NodeState>,
    pub(super) store: Store,
    pub(super) wal: Wal,
    /// Records that wait for the write in flight.
    pub(super) queued: Vec<(u64, LogRecord)>,
    pub(super) in_flight: Vec<(u64, LogRecord)>,
    pub(super) tasks: BTreeMap<u64, Running>,
    pub(super) wakes_at: Option<u64>,
    pub(super) control: Control,
    pub(super) leader: Memory,
}

pub(super) struct Node {
    pub(super) id: NodeId,
    log_disk: SimulatedDisk,
    store_disk: SimulatedDisk,
    pub(super) process: Option<Box<Process>>,
    /// Counts its processes.
    pub(super) incarnation: u64,
    /// When its process started, which is where the process's clocks begin.
    pub(super) started: u64,
    /// Until when it handles nothing.
    pub(super) paused_until: u64,
    /// Until when its store's disk is slow.
    pub(super) slow_until: u64,
    /// Which side of a network partition it is on.
    pub(super) side: bool,
    /// It never comes back.
    pub(super) is_lost: bool,
    pub(super) random: Random,
}

/// A violation for an error of the storage, which no fault here causes.
pub(super) fn storage_failed(error: impl Display) -> Violation {
    Violation::new("STORAGE", error.to_string())
}

impl Node {
    pub(super) fn new(seed: u64, number: u64) -> Self {
        let joined = number.checked_sub(FOUNDERS.into()).map(|it| NodeId::FIRST_JOINED.0 + it);
        Self {
            id: NodeId(joined.unwrap_or(number)),
            log_disk: SimulatedDisk::new(),
            store_disk: SimulatedDisk::new(),
            process: None,
            incarnation: 0,
            started: 0,
            paused_until: 0,
            slow_until: 0,
            side: false,
            is_lost: false,
            random: Random::fork(seed, 100 + number),
        }
    }

    pub(super) fn clocks(&self, now: u64) -> Now {
        let tick = Tick(now - self.started);
        Now { clock: tick, timers: tick }
    }

    pub(super) fn start(
        &mut self,
        now: u64,
        setup: &Setup,
        peers: &[NodeId],
    ) -> Result<(), Violation> {
        assert!(self.process.is_none(), "a node runs one process");
        (self.incarnation, self.started) = (self.incarnation + 1, now);
        let disk: Arc<dyn Disk> = Arc::new(self.log_disk.clone());
        let options = Options { segment_length: SEGMENT_BYTES, ..Options::new(self.id.0) };
        let (wal, log) = Wal::open_or_create(&disk, options).map_err(storage_failed)?;
        let disk: Arc<dyn Disk> = Arc::new(self.store_disk.clone());
        let options = StoreOptions::new(setup.memory_bytes, self.random.draw());
        let store = Store::open_on(&disk, options).map_err(storage_failed)?;
        let part_bytes = setup.snapshot_part_bytes();
        let states = States::Stored {
            store: store.clone(),
            home_groups: setup.home_groups,
            open: Box::new(move |_, view| NodeState::open(view, part_bytes)),
        };
        let config =
            HostConfig::new(self.id, setup.group.clone(), setup.tuning, self.random.draw());
        let (mut host, _) = Host::recover(config, states, &log, self.clocks(now))
            .map_err(|error| Violation::new("RECOVERY", format!("node {}: {error}", self.id)))?;
        host.set_level(FeatureLevel::THIRD);
        host.set_peers(peers.iter().copied());
        let position = peers.iter().position(|&peer| peer == self.id).unwrap_or_default();
        let control = Control::new(self.id, position, store.id(), self.random.draw());
        let (queued, in_flight, tasks, wakes_at, leader) = Default::default();
        let process =
            Process { host, store, wal, queued, in_flight, tasks, wakes_at, control, leader };
        self.process = Some(Box::new(process));
        Ok(())
    }

    /// Kills the process, in the middle of its log write and of its disk tasks.
    pub(super) fn crash(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        self.log_disk.crash_after(self.random.below(4));
        self.store_disk.crash_after(self.random.below(20));
        // The results are discarded.
        let records = process.in_flight.iter().map(|(stream, record)| (*stream, record));
        let _ = write_groups(&mut process.wal, records);
        let (log, tasks) = (process.wal.reader(), std::mem::take(&mut process.tasks));
        let run = |task| {
            if let Running::Queued(task) = task { Running::Finished(task.run(&log)) } else { task }
        };
        let tasks: Vec<_> = tasks.into_values().map(run).collect();
        self.log_disk.crash_after(0);
        self.store_disk.crash_after(0);
        // A store that is dropped during a panic does not try to close its file.
        let died = catch_unwind(AssertUnwindSafe(move || {
            let _dropped = (process, tasks);
            resume_unwind(Box::new(()));
        }));
        assert!(died.is_err(), "the closure unwinds");
        self.log_disk.restart();
        self.store_disk.restart();
    }

    /// Loses any part of what is not synced.
    pub(super) fn lose_power(&mut self) {
        self.crash();
        let (loses_all, random) = (self.random.chance(300_000), &mut self.random);
        let mut choose = |options: usize| if loses_all { 0 } else { random.index(options) };
        self.log_disk.lose_power(&mut choose);
        self.store_disk.lose_power(&mut choose);
    }

    /// The bytes of its log files.
    pub(super) fn log_bytes(&self) -> u64 {
        let disk: &dyn Disk = &self.log_disk;
        let names = disk.list().unwrap_or_default();
        names.iter().filter_map(|name| disk.open(name).ok()?.length().ok()).sum()
    }
}
