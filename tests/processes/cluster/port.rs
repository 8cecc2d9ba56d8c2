//! Finds free ports for processes that need their port in a configuration file.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

/// Returns a port that is currently free. The port is below the ephemeral range, so that no
/// outgoing connection takes it before the process binds it. Tests in the same binary never get the
/// same port, and two binaries seldom try the same port.
pub(crate) fn free() -> u16 {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id() % 6_000 * 997;
    let next = || (first + TRIED.fetch_add(1, Ordering::Relaxed)) % 6_000;
    std::iter::repeat_with(|| 4_000 + u16::try_from(next()).unwrap())
        .take(1_000)
        .find(|&port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
        .expect("one of a thousand ports is free")
}
