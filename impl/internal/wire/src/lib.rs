//! The wire format between nodes, and the format of log records.
//!
//! This is the only crate that serializes the messages and writes of the Raft core. All input is
//! treated as hostile: every length is checked against a limit before anything is allocated, and no
//! input causes a panic.
//!
//! Modules in reading order:
//!
//! | module | contents |
//! |---|---|
//! | [`limits`] | every size limit, with the calculation that justifies it |
//! | [`Command`] | an encoded command of a state machine, as it is stored in the log |
//! | [`codec`] | encoding and decoding of values |
//! | [`record`] | the log record for one write of a replication group |
//! | [`frame`] | the frames between nodes, and how a byte stream is split into them |
//! | [`packet`] | the messages that the hosts on two nodes exchange about their replication groups |
//! | [`cluster`] | a cluster's identity, and the handshake between two nodes |
//! | [`peer`] | the frames of requests for any group, and of calls |
//! | [`machine`] | the messages and writes of machines other than the replication group |
//! | [`recording`] | the file format for the latest inputs of a replica's machine |
//! | [`full_recording`] | the file format for everything that a process's replicas wrote, sent and received |
//! | [`exchange`] | the native protocol between a client and a node |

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
