//! What the fourth format version adds to the replicated state: the time, the timers, and the
//! version to which the application has migrated.
//!
//! Invariants:
//! * `TIME-1` the time never goes back.
//! * `TIMER-1` a timer fires once, and not before its time. It leaves the table with the command that it has run.

use crate::embed::encoding::{Reader, Writer};
use std::collections::BTreeMap;

/// The replicated time, timers and version.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The greatest stamp of any entry, in microseconds since the Unix epoch.
    time: u64,
    pub(super) version: u64,
    /// The command of each timer, by its time and a number that keeps equal times in order.
    timers: BTreeMap<TimerKey, Vec<u8>>,
    last_number: u64,
}

pub(super) type TimerKey = (u64, u64);

impl Timeline {
    /// Returns the time in microseconds since the Unix epoch, or 0 if no entry has had a stamp.
    #[must_use]
    pub fn time(&self) -> u64 {
        self.time
    }

    /// Returns the version to which the application has migrated.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the time of each timer, earliest first.
    pub fn timers(&self) -> impl Iterator<Item = u64> {
        self.timers.keys().map(|it| it.0)
    }

    /// Returns whether the third format version can hold this state.
    pub(in crate::embed) fn is_unused(&self) -> bool {
        self.time == 0 && self.version == 0 && self.timers.is_empty()
    }

    pub(super) fn advance(&mut self, stamp: u64) {
        self.time = self.time.max(stamp);
    }

    pub(super) fn set_timer(&mut self, time: u64, command: Vec<u8>) {
        self.last_number += 1;
        self.timers.insert((time, self.last_number), command);
    }

    pub(super) fn due(&self) -> impl Iterator<Item = (TimerKey, &[u8])> {
        self.timers.range(..=(self.time, u64::MAX)).map(|(&key, command)| (key, &command[..]))
    }

    pub(super) fn remove(&mut self, timer: TimerKey) {
        self.timers.remove(&timer);
    }

    pub(in crate::embed) fn encode(&self, out: &mut Writer) {
        out.u64(self.time).u64(self.version).u64(self.timers.len() as u64);
        for ((time, _), command) in &self.timers {
            out.u64(*time).bytes(command);
        }
    }

    pub(in crate::embed) fn decode(bytes: &mut Reader<'_>) -> Option<Self> {
        let mut timeline = Self { time: bytes.u64()?, version: bytes.u64()?, ..Self::default() };
        for _ in 0..bytes.u64()? {
            timeline.set_timer(bytes.u64()?, bytes.bytes()?.to_vec());
        }
        Some(timeline)
    }
}
