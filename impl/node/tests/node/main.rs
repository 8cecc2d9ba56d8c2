//! The integration tests of nodes on real sockets and disks.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod embed;
mod machine;
