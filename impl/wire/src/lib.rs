//! The wire format between nodes, and the format of log records.
//!
//! This is the only crate that serializes messages and writes of the Raft core.
//! Whatever it decodes is treated as hostile: every length is checked against a
//! limit before anything is allocated, and no input panics.
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | [`limits`] | every bound, with the sum that justifies it |
//! | [`Command`] | an encoded command of a state machine, as the log carries it |
//! | [`codec`] | values to bytes and back |
//! | [`record`] | the log record of one write of a replication group |
//! | [`frame`] | what travels between nodes, and how a stream of bytes is cut into it |
//! | [`packet`] | what the hosts on two nodes say about their replication groups |
//! | [`cluster`] | a cluster's identity, and the handshake between two nodes |
//! | [`peer`] | the frames of feature level 3: requests for any group, and calls |
//! | [`machine`] | messages and writes of any other machine |
//! | [`recording`] | the last inputs of a replica's machine, as a file |
//! | [`full_recording`] | all that the replicas of a process wrote, sent and received, as a file |
//! | [`exchange`] | what travels between a client and a node on the native protocol |

#![forbid(unsafe_code)]

pub mod cluster;
pub mod codec;
mod command;
pub mod exchange;
pub mod frame;
pub mod full_recording;
pub mod limits;
pub mod machine;
pub mod packet;
pub mod peer;
pub mod record;
pub mod recording;

pub use codec::{DecodeError, EncodeError};
pub use command::Command;
