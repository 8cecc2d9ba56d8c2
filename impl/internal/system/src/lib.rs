//! The interface between a running node and the operating system. It covers everything except
//! Tokio's timers.
//!
//! The layers above get clocks, random numbers, sockets, files and other threads only from this
//! crate. All of these are built on [`ringleader_node::system`], which the simulator replaces. The crate
//! also has what bounds a process: its [`limits`], its [`workers`], its [`exit`] codes and injected [`faults`].

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the other crates of the server call this crate"
)]

mod copy;
pub mod exit;
pub mod faults;
pub mod limits;
mod master_keys;
pub mod process;
mod random;
pub mod task;
mod text;
pub mod workers;

pub use copy::copy_directory;
pub use master_keys::{MasterKeys, OpenError, data_key, new_secret};
pub use random::Random;
pub use ringleader_node::system::{
    Call, Hint, Limit, Listener, Stream, Work, blocking, boot_id, connect, cores, failpoint, files,
    limit, loses, paced, paced_timeout, too_slow, while_connecting, with_variable,
};
pub use text::{decode_text, read_text};

use ringleader_node::system::{since_boot, unix_time};

/// Returns the machine's wall-clock time in microseconds since 1970, or 0 for an earlier time.
pub fn unix_us() -> u64 {
    unix_time().as_micros().try_into().unwrap_or(u64::MAX)
}

/// Returns the milliseconds since boot. This clock is never set, and keeps running while the
/// machine is suspended.
pub fn since_boot_ms() -> i64 {
    since_boot().as_millis().try_into().unwrap_or(i64::MAX)
}
