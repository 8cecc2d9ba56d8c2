//! The harness's integration tests, in one binary.

mod aborted;
mod arguments;
mod cluster;
mod exec;
mod judge;
mod lonely;
mod proxy;
mod report;
mod verify;
