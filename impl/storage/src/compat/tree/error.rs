//! The errors of a tree, and the record of damage that was found while it was open.

use std::fmt::{Display, Write as _};
use std::io;
use std::sync::{Arc, OnceLock};

use super::file::FORMAT_VERSION;

/// Why a [`TreeEngine`](super::TreeEngine) failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TreeError {
    /// An entry was applied out of order.
    #[error("entry {index} is not above the last applied entry {applied}")]
    Order {
        /// The entry that was to be applied.
        index: u64,
        /// The last applied entry.
        applied: u64,
    },
    /// The tree was written by a later release.
    #[error("the tree has format version {found}, this program reads 1 to {FORMAT_VERSION}")]
    Version {
        /// The tree's version.
        found: u64,
    },
    /// The tree was closed in the middle of a flush, so it is not the state of any index.
    #[error("the tree holds only some of the entries up to {index}: it was closed during a flush")]
    HalfFolded {
        /// The index that the flush would have reached.
        index: u64,
    },
    /// The file does not hold the bytes that were written to it.
    #[error("the tree is damaged: {found}")]
    Damaged {
        /// A description of the damage.
        found: String,
    },
    /// The B-tree failed.
    #[error("tree: {0}")]
    Tree(Box<redb::Error>),
    /// The snapshot to install is missing. If the log starts after that snapshot, the state can
    /// only be recovered from another replica.
    #[error("no snapshot up to entry {index} is staged ({})", staged(*.found))]
    NotStaged {
        /// The last entry that the snapshot should cover.
        index: u64,
        /// The index of the snapshot that is staged instead, if any.
        found: Option<u64>,
    },
    /// A snapshot cannot be staged, because a tree on a bare storage backend has no directory for a
    /// second file.
    #[error("this tree has no directory in which to stage a snapshot")]
    NoDirectory,
    /// An earlier operation failed, and its effect is unknown until the tree is opened again.
    #[error("the tree stopped after an earlier failure")]
    Stopped,
}

fn staged(found: Option<u64>) -> String {
    found.map_or("nothing is".to_owned(), |index| format!("one up to entry {index} is"))
}

/// Converts any of redb's errors.
pub(super) fn tree<E: Into<redb::Error>>(error: E) -> TreeError {
    TreeError::Tree(Box::new(error.into()))
}

/// Converts the error of a file operation outside redb.
pub(super) fn at_disk(error: io::Error) -> TreeError {
    tree(redb::Error::Io(error))
}

/// The number of key bytes that an error message shows. Later bytes may be user data.
const KEY_BYTES_SHOWN: usize = 12;

/// The first damage that any thread has found in one file.
///
/// After a failed read, redb tells every other caller only that there was an earlier error. This
/// record lets all of them report the original cause.
#[derive(Clone, Debug)]
pub(super) struct DamageRecord {
    file: Arc<str>,
    found: Arc<OnceLock<String>>,
}

impl DamageRecord {
    pub(super) fn new(file: &str) -> Self {
        Self { file: file.into(), found: Arc::default() }
    }

    /// Records damage, and returns the error to report.
    #[cold]
    pub(super) fn record(&self, what: impl Display) -> TreeError {
        let describe = || {
            let file = &self.file;
            format!("{what} in {file} fails its checksum; run `ringleader repair` on this node")
        };
        TreeError::Damaged { found: self.found.get_or_init(describe).clone() }
    }

    /// Records that the checksum of a key's value is wrong.
    #[cold]
    pub(super) fn record_value(&self, key: &[u8]) -> TreeError {
        let mut what = "the value whose key starts with 0x".to_owned();
        for byte in key.iter().take(KEY_BYTES_SHOWN) {
            write!(what, "{byte:02x}").expect("writing to a string succeeds");
        }
        self.record(what)
    }

    /// Fails if damage has been found.
    pub(super) fn check(&self) -> Result<(), TreeError> {
        self.found.get().map_or(Ok(()), |found| Err(TreeError::Damaged { found: found.clone() }))
    }

    /// Returns the recorded damage if any has been found, and otherwise `error`.
    pub(super) fn explain(&self, error: TreeError) -> TreeError {
        self.check().err().unwrap_or(error)
    }
}
