//! What a running node takes from the operating system, apart from its disks and tokio's timers.
//!
//! The layers above get the time of day, random numbers, sockets and other threads only from here, so a simulator
//! has one module to replace.

pub(crate) mod process;
mod random;
pub(crate) mod task;

pub(crate) use random::Random;
pub(crate) use tokio::net::{TcpListener, TcpStream};

use rustix::time::{ClockId, clock_gettime};
use std::time::{SystemTime, UNIX_EPOCH};

/// The machine's time of day, in microseconds since 1970. An earlier time counts as 1970.
pub(crate) fn unix_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// A clock that is never set, and that goes on while the machine is suspended.
pub(crate) fn since_boot_ms() -> i64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec * 1_000 + time.tv_nsec / 1_000_000
}
