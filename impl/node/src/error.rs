//! The errors that keep a node from starting, or end it.

use ringleader_replica::{RecoverError, StateError, StoredError};
use ringleader_storage::wal::WriteError;
use std::io;

/// Why a node did not start, or ended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// What the disk holds is not the state of a replica.
    #[error("{0}")]
    Recover(#[from] RecoverError),
    /// The log cannot be written.
    #[error("write-ahead log: {0}")]
    Write(#[from] WriteError),
    /// The log cannot be read.
    #[error("write-ahead log: {0}")]
    Read(#[from] StoredError),
    /// The tree failed.
    #[error("{0}")]
    State(#[from] StateError),
    /// The thread that writes the log has gone.
    #[error("write-ahead log: its thread has ended")]
    LogThreadGone,
    /// No thread could be started.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The file of a full flight recording cannot be created.
    #[error("cannot begin the flight recording: {0}")]
    Recording(io::Error),
}
