//! The harness's integration tests, in one binary.

mod arguments;
mod cluster;
mod judge;
mod lonely;
mod proxy;
mod report;
mod verify;
