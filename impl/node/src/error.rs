//! The errors that keep a node from starting, or end it.

use ringleader_replica::{RecoverError, StateError, StoredError};
use ringleader_storage::wal::WriteError;
use std::io;

/// The reason that a node failed to start or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The data on the disk is not a valid replica state.
    #[error("{0}")]
    Recover(#[from] RecoverError),
    /// The log cannot be written.
    #[error("write-ahead log: {0}")]
    Write(#[from] WriteError),
    /// The log cannot be read.
    #[error("write-ahead log: {0}")]
    Read(#[from] StoredError),
    /// The replicated state or its store has failed.
    #[error("{0}")]
    State(#[from] StateError),
    /// The thread that writes the log has ended.
    #[error("write-ahead log: its thread has ended")]
    LogThreadGone,
    /// No thread could be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The file of a full flight recording cannot be created.
    #[error("cannot begin the flight recording: {0}")]
    Recording(io::Error),
}
