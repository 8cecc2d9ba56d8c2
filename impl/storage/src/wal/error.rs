//! The errors of a log, one type per operation.

use std::io;

use super::{BLOCK_LENGTH, Lsn};

/// A report that durable bytes have changed on disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: damaged at byte {offset}: expected {expected}, found {found}")]
pub struct Damage {
    /// The file, by its name in the log's directory.
    pub file: String,
    /// Byte offset in that file.
    pub offset: u64,
    /// A description of what an undamaged file would hold there.
    pub expected: String,
    /// A description of what the file actually holds.
    pub found: String,
}

/// Why a log was not opened or created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory holds no log. Either the node was never started here, or the directory was
    /// wiped. The contents of the disk cannot distinguish these two cases.
    #[error("no write-ahead log here: the directory holds neither an identity file nor a segment")]
    NotFound,
    /// `create` found a log.
    #[error("a write-ahead log exists here already")]
    Exists,
    /// Durable bytes are missing or changed. Starting anyway could forget a vote or an entry.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The log has another owner.
    #[error("the log belongs to owner {found}, not to {expected}")]
    OtherOwner {
        /// The owner in the options.
        expected: u64,
        /// The owner in the log.
        found: u64,
    },
    /// The log was written by another version of this format.
    #[error("{file}: format version {found}, this program reads {supported}")]
    Version {
        /// The file, by its name in the log's directory.
        file: String,
        /// The file's format version.
        found: u32,
        /// The only version that this program reads.
        supported: u32,
    },
    /// The segment length in the options or in the identity file is invalid.
    #[error(
        "segment length {length} is not a multiple of {} between {} and {}",
        BLOCK_LENGTH, 2 * BLOCK_LENGTH, 1 << 30
    )]
    SegmentLength {
        /// The length that was asked for.
        length: u64,
    },
    /// The segment length in the options differs from the log's.
    #[error("the log has segments of {found} bytes, not of {expected}")]
    OtherSegmentLength {
        /// The segment length in the options.
        expected: u64,
        /// The segment length of the log.
        found: u64,
    },
    /// The disk failed.
    #[error("{action} {file}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file that the operation was on.
        file: String,
        /// The file system's error.
        source: io::Error,
    },
}

/// Why a commit failed. The log then accepts no more writes, and the group may or may not be durable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// There is no space for the next segment. Everything that was acknowledged earlier is durable.
    #[error("disk full: no room for segment {file} of {length} bytes")]
    DiskFull {
        /// The segment that could not be created.
        file: String,
        /// The segment's length in bytes.
        length: u64,
    },
    /// A write or sync failed. It is not retried, because a retry could report lost data as
    /// durable.
    #[error("{action} {file}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file that the operation was on.
        file: String,
        /// The file system's error.
        source: io::Error,
    },
    /// An earlier commit failed.
    #[error("the log stopped at position {durable} after an earlier failed write")]
    Stopped {
        /// The position below which everything is durable.
        durable: Lsn,
    },
}

/// Why a record was not read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The position is at or beyond the committed end of the log.
    #[error("position {lsn} is not below the committed end {end} of the log")]
    NotCommitted {
        /// The position asked for.
        lsn: Lsn,
        /// The end of what is committed.
        end: Lsn,
    },
    /// The position has been trimmed from the log.
    #[error("position {lsn} was trimmed: the log begins at {start}")]
    Trimmed {
        /// The position asked for.
        lsn: Lsn,
        /// Where the log begins.
        start: Lsn,
    },
    /// The record is damaged, or no record starts at this position.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The disk failed.
    #[error("read {file}: {source}")]
    Io {
        /// The file that could not be read.
        file: String,
        /// The file system's error.
        source: io::Error,
    },
}
