//! A write-ahead log with group commit: records are written in groups, with one sync per group.
//!
//! One log serves all replicas of a node, and each record names the *stream* (replica) that it
//! belongs to. The log is a sequence of *segments*, which are files of equal length. Each segment
//! is filled with zeros before its first use, so a commit is a single sync and changes no file's
//! length. An [`Lsn`] is a byte position in that sequence. Every group starts on a block boundary,
//! so **no sector that holds an acknowledged record is written again**.
//!
//! Invariants, each with a test in `tests/storage` that fails without it:
//!
//! * `WAL-1` after any crash, the recovered records are a prefix of the appended ones and include
//!   every record that a successful `commit` covered;
//! * `WAL-2` a group is recovered completely or not at all;
//! * `WAL-3` recovery makes records durable before it reports them. Recovering again reports the
//!   same records, even after a crash during recovery;
//! * `WAL-4` records that recovery has cut off never come back;
//! * `WAL-5` each record carries the position that was known to be durable when it was written, and
//!   each commit leaves a *receipt* with the position that it made durable. A bad record below the
//!   highest such position is damage, and `open` fails. A bad record at or above that position is a
//!   torn write, and is cut off;
//! * `WAL-6` after one failed write or sync, nothing more is reported durable;
//! * `WAL-7` a trimmed log starts at a segment boundary at or before the requested position, even
//!   after a crash during trimming. Trimmed records never come back;
//! * `WAL-8` a commit that needs the next segment waits for only a few syncs, however long that
//!   segment is.
//!
//! ```
//! use std::sync::Arc;
//! use ringleader_storage::disk::{Disk, SimulatedDisk};
//! use ringleader_storage::wal::{Options, Wal};
//!
//! let simulated = SimulatedDisk::new();
//! let disk: Arc<dyn Disk> = Arc::new(simulated.clone());
//! let (mut wal, recovered) = Wal::open_or_create(&disk, Options::new(7))?;
//! assert!(recovered.created);
//! let stream = 1;
//! wal.append(stream, b"vote for 2 in term 5");
//! let first = wal.append(stream, b"entry 1");
//! assert!(wal.commit()? > first); // both are durable
//! wal.append(stream, b"entry 2"); // not committed
//!
//! // Whatever a power loss leaves, the committed records are in it.
//! for image in simulated.images() {
//!     let disk: Arc<dyn Disk> = Arc::new(image.into_disk());
//!     let (_, recovered) = Wal::open(&disk, Options::new(7))?;
//!     let payloads: Vec<_> = recovered.records().map(|record| record.unwrap().payload).collect();
//!     assert_eq!(payloads, [b"vote for 2 in term 5".to_vec(), b"entry 1".to_vec()]);
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Trimmed segments are reused at the end of the log without being zeroed. Each record contains its own
//! position, so an old record is never mistaken for a new one.
//!
//! A damaged log is not patched in place: the node replaces its whole store from a peer.

mod blocks;
mod conversion;
mod encrypted;
mod error;
mod files;
mod preparation;
mod reader;
mod receipt;
mod record;
mod recovery;
mod traffic;
mod trimmer;
mod writer;

use std::fmt;

pub use conversion::encrypt_log;
pub use error::{Damage, OpenError, ReadError, WriteError};
pub use reader::{Record, Records, WalReader};
pub use recovery::{Cut, Recovered};
pub use traffic::{Traffic, TrafficCounters};
pub use trimmer::WalTrimmer;
pub use writer::Wal;

/// The block size, which is the unit of direct writes. Every group starts on a block boundary, and
/// every write covers whole blocks.
pub const BLOCK_LENGTH: u64 = BLOCK as u64;
const BLOCK: usize = 4096;

/// The maximum payload length of one record. It exceeds the 7 MiB that a frame between nodes may
/// carry. A segment must have room for one such record: see [`Options::segment_length`].
pub(crate) const PAYLOAD_LENGTH_MAX: usize = 8 << 20;

/// A byte position in the log. It identifies a record and defines the order of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lsn(pub u64);

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The layout and the owner of a log. They are fixed when it is created, and checked when it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The log's owner, such as a node's id. Another owner's directory is refused.
    pub owner: u64,
    /// Length of each segment file: a multiple of [`BLOCK_LENGTH`], at least two blocks.
    /// Records longer than `Options::payload_length_max` do not fit.
    pub segment_length: u64,
}

impl Options {
    /// Returns the default options for an owner. They use segments of 16 MiB, which take about 10
    /// ms to write.
    #[must_use]
    pub fn new(owner: u64) -> Self {
        Self { owner, segment_length: 16 << 20 }
    }

    /// Returns the longest payload that `append` accepts under these options.
    #[must_use]
    pub(crate) fn payload_length_max(&self) -> usize {
        let room = self.segment_length - files::SEGMENT_HEADER_LENGTH - 2 * record::HEADER_LENGTH;
        usize::try_from(room).map_or(PAYLOAD_LENGTH_MAX, |room| room.min(PAYLOAD_LENGTH_MAX))
    }

    fn validate(&self) -> Result<(), OpenError> {
        let length = self.segment_length;
        if length.is_multiple_of(BLOCK_LENGTH) && (2 * BLOCK_LENGTH..=1 << 30).contains(&length) {
            Ok(())
        } else {
            Err(OpenError::SegmentLength { length })
        }
    }
}
