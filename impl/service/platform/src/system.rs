//! What a running node takes from the operating system, apart from tokio's timers.
//!
//! The layers above get clocks, random numbers, sockets, files and other threads only from here. All of these rest on
//! [`ringleader_node::system`], which the simulator replaces.

mod copy;
mod master_keys;
pub mod process;
mod random;
pub mod task;

pub use copy::copy_directory;
pub use master_keys::{MasterKeys, OpenError, data_key, new_secret};
pub use random::Random;
pub use ringleader_node::system::{
    Call, Hint, Limit, Listener, Stream, Work, blocking, boot_id, connect, files, limit, loses,
    mishap, paced, paced_timeout, too_slow, while_connecting, with_variable,
};

use ringleader_node::system::{since_boot, unix_time};

/// The machine's time of day, in microseconds since 1970. An earlier time counts as 1970.
pub(crate) fn unix_us() -> u64 {
    unix_time().as_micros().try_into().unwrap_or(u64::MAX)
}

/// A clock that is never set, and that goes on while the machine is suspended.
pub(crate) fn since_boot_ms() -> i64 {
    since_boot().as_millis().try_into().unwrap_or(i64::MAX)
}
