//! Resource limits for the parts of a check that are not a search: reading a file, and the levels that
//! take linear time. A search counts its own memory against a [`Budget`](crate::Budget).

use std::time::{Duration, Instant};

use crate::search::Shortage;

/// The number of entries or operations between two checks of the time and memory limits.
const STRIDE: usize = 1 << 10;

/// A limit on the memory of the process, with a function that measures the current use.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLimit {
    /// The limit, in bytes.
    pub most: u64,
    /// Returns the number of bytes that are currently in use.
    pub held: fn() -> u64,
}

#[doc(hidden)]
pub use ResourceLimits as Patience;

/// Resource limits: a deadline and a memory limit, either of which may be missing.
#[derive(Clone, Copy, Debug)]
pub struct ResourceLimits {
    deadline: Option<Instant>,
    memory: Option<MemoryLimit>,
}

impl ResourceLimits {
    /// No time limit and no memory limit.
    pub const ENDLESS: Self = Self { deadline: None, memory: None };

    /// Creates limits that expire `time` from now, with the given memory limit.
    #[must_use]
    pub fn new(time: Option<Duration>, memory: Option<MemoryLimit>) -> Self {
        Self { deadline: time.and_then(|time| Instant::now().checked_add(time)), memory }
    }

    /// Returns the remaining time, or `None` if there is no time limit.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        self.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns the remaining memory in bytes, or `None` if there is no memory limit.
    #[must_use]
    pub fn bytes_left(&self) -> Option<u64> {
        self.memory.map(|memory| memory.most.saturating_sub((memory.held)()))
    }

    /// Checks the limits, and also that another `bytes` bytes would fit in memory.
    ///
    /// # Errors
    /// Returns the resource that ran out.
    pub fn look_ahead(&self, bytes: u64) -> Result<(), Shortage> {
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
    pub fn look(&self) -> Result<(), Shortage> {
        if self.left() == Some(Duration::ZERO) {
            return Err(Shortage::Time);
        }
        if self.bytes_left() == Some(0) {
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
