//! The errors of a store.

use std::fmt::Display;

/// Why a call to a [`Store`](super::Store) or a [`View`](super::View) did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The call needs disk work, which has been queued. This is not a failure: repeat the call
    /// after the next job has completed.
    #[error("the store is waiting for the disk")]
    Pending,
    /// An entry was applied out of order.
    #[error("entry {index} is not above the last applied entry {applied}")]
    Order {
        /// The entry that was to be applied.
        index: u64,
        /// The last applied entry.
        applied: u64,
    },
    /// The snapshot to finish or install is missing.
    #[error("no snapshot up to entry {index} is staged")]
    NotStaged {
        /// The last entry that the snapshot should cover.
        index: u64,
    },
    /// The view was removed.
    #[error("view {view} was removed from the store")]
    Removed {
        /// The view's id.
        view: u64,
    },
    /// The store was written by a later release.
    #[error("the store has format version {found}, this program reads {}", super::FORMAT_VERSION)]
    Version {
        /// The store's version.
        found: u64,
    },
    /// A file does not hold the bytes that were written to it.
    #[error("the store is damaged: {found}; run `ringleader repair` on this node")]
    Damaged {
        /// A description of the damage.
        found: String,
    },
    /// The disk or the file system failed. The store must be opened again.
    #[error("store: {cause}")]
    Disk {
        /// What the operating system reported.
        cause: String,
    },
    /// The disk has no room for a write. Only blocking calls report this error. A background job is
    /// retried later instead.
    #[error("store: no space left on the disk")]
    Full,
    /// The store or a library beneath it has a bug. No checksum has failed.
    #[error(
        "internal error of the store: {cause}; this is a bug in Ringleader, so please report it"
    )]
    Internal {
        /// What went wrong.
        cause: String,
    },
}

impl StoreError {
    pub(super) fn damaged(found: impl Display) -> Self {
        Self::Damaged { found: found.to_string() }
    }

    pub(super) fn internal(cause: impl Display) -> Self {
        Self::Internal { cause: cause.to_string() }
    }

    pub(super) fn disk(cause: impl Display) -> Self {
        Self::Disk { cause: cause.to_string() }
    }
}

pub(super) type Result<T> = std::result::Result<T, StoreError>;

/// Runs a backend operation, and reports a panic as an internal error. Both backends verify bytes
/// before they interpret them, so a panic indicates a bug rather than damage.
pub(super) fn guarded<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    crate::engine::caught(work).unwrap_or_else(|panic| Err(StoreError::internal(panic)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_not_reported_as_damage() {
        let error = guarded::<()>(|| panic!("keys must ascend")).unwrap_err();
        assert_eq!(error, StoreError::internal("keys must ascend"));
        assert!(!error.to_string().contains("repair"), "{error}");
    }
}
