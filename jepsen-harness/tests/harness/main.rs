//! The harness's integration tests, in one binary.

mod aborted;
mod arguments;
mod cluster;
mod exec;
mod lonely;
mod verify;
