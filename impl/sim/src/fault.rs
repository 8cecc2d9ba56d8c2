//! The kinds of faults, and counters of how often each had an effect.

use std::fmt;
use std::ops::{Index, IndexMut};

/// A kind of fault. A fault is counted when it has an effect, not when it is planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultKind {
    /// A message was lost.
    Loss,
    /// A message arrived twice.
    Duplicate,
    /// A message was overtaken.
    Reorder,
    /// A message arrived with a flipped bit, and was refused.
    Corrupt,
    /// A network partition dropped a message.
    Cut,
    /// A one-way network partition dropped a message.
    OneWayCut,
    /// A node lost power, and with it some or all of its unsynced writes.
    PowerLoss,
    /// A process was paused and resumed.
    Pause,
    /// A clock changed its rate, within the bound.
    ClockRate,
    /// A process ended while a write of its log was in flight.
    CrashInWrite,
    /// A power loss discarded unsynced sectors.
    LostWrites,
    /// A power loss discarded some unsynced sectors and kept others.
    TornWrite,
}

/// The number of kinds of fault.
const KINDS: usize = FaultKind::TornWrite as usize + 1;

impl FaultKind {
    /// Returns the name of this kind in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Loss => "loss",
            Self::Duplicate => "duplicate",
            Self::Reorder => "reorder",
            Self::Corrupt => "corrupt",
            Self::Cut => "cut",
            Self::OneWayCut => "one-way-cut",
            Self::PowerLoss => "power-loss",
            Self::Pause => "pause",
            Self::ClockRate => "clock-rate",
            Self::CrashInWrite => "crash-in-write",
            Self::LostWrites => "lost-writes",
            Self::TornWrite => "torn-write",
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// How often each kind of fault had an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts([u64; KINDS]);

impl Index<FaultKind> for FaultCounts {
    type Output = u64;

    fn index(&self, kind: FaultKind) -> &u64 {
        &self.0[kind as usize]
    }
}

impl IndexMut<FaultKind> for FaultCounts {
    fn index_mut(&mut self, kind: FaultKind) -> &mut u64 {
        &mut self.0[kind as usize]
    }
}
