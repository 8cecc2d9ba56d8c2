//! A running [`Budget`], for the parts of a check that are not a search: reading a file, and the levels
//! that take linear time. A search counts its own steps and memory.

use std::time::{Duration, Instant};

use crate::checker::Budget;
use crate::meter::is_memory_short;
use crate::search::Shortage;

/// The number of entries or operations between two checks of the time and memory limits.
const STRIDE: usize = 1 << 10;

/// A [`Budget`] whose clock is running.
#[derive(Clone, Copy, Debug)]
pub struct ResourceLimits {
    deadline: Option<Instant>,
    /// The limit in bytes, and a function that returns how many are in use.
    memory: Option<(u64, fn() -> u64)>,
}

impl Budget {
    /// Starts the clock. Without a way to measure the memory in use, the limits refuse only work
    /// that is known in advance to need more than [`memory`](Self::memory).
    #[must_use]
    pub fn start(&self) -> ResourceLimits {
        self.start_measuring(|| 0)
    }

    /// Starts the clock, and applies [`memory`](Self::memory) to the bytes that `held` reports, such
    /// as those of the whole process.
    #[must_use]
    pub fn start_measuring(&self, held: fn() -> u64) -> ResourceLimits {
        let deadline = self.time.and_then(|time| Instant::now().checked_add(time));
        ResourceLimits { deadline, memory: self.memory.map(|most| (most, held)) }
    }
}

impl ResourceLimits {
    /// Returns the remaining time, or `None` if there is no time limit.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns the remaining memory in bytes, or `None` if there is no memory limit.
    #[must_use]
    pub fn bytes_left(&self) -> Option<u64> {
        self.memory.map(|(most, held)| most.saturating_sub(held()))
    }

    /// Checks the limits, and also that another `bytes` bytes would fit in memory.
    ///
    /// # Errors
    /// Returns the resource that ran out.
    pub(crate) fn look_ahead(&self, bytes: u64) -> Result<(), Shortage> {
        self.look()?;
        if self.bytes_left().is_some_and(|left| left < bytes) {
            return Err(Shortage::Memory);
        }
        Ok(())
    }

    /// Checks the time and memory limits.
    ///
    /// # Errors
    /// Returns the resource that ran out.
    pub(crate) fn look(&self) -> Result<(), Shortage> {
        if self.left() == Some(Duration::ZERO) {
            return Err(Shortage::Time);
        }
        if is_memory_short() || self.bytes_left() == Some(0) {
            return Err(Shortage::Memory);
        }
        Ok(())
    }

    /// Checks the limits only on every 1024th `step`. For use in loops with short iterations.
    ///
    /// # Errors
    /// Returns the resource that ran out.
    pub fn look_at(&self, step: usize) -> Result<(), Shortage> {
        if step.is_multiple_of(STRIDE) { self.look() } else { Ok(()) }
    }
}
