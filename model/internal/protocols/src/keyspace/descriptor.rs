//! The descriptor of a partition: the tokens that it owns, and how a split divides them.
//!
//! Each replica applies a split at the same log index. The partition continues as the left half, and the
//! right half becomes a new group. Both get the next epoch.

use super::range::{KeyRange, Token};
use crate::host::GroupId;
use core::fmt;

/// The version of a key's ownership. It increases with each split of the partition that owns the
/// key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Epoch(pub u64);

impl Epoch {
    /// The epoch after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// What a partition owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Descriptor {
    /// The tokens that the partition owns.
    pub range: KeyRange,
    /// The epoch, which increases with each split. Of two descriptors that share a token, the later
    /// one has the higher epoch.
    pub epoch: Epoch,
}

/// Why a split has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum SplitRefusal {
    /// The split was meant for another epoch, so it is a duplicate or has arrived late.
    Epoch,
    /// One half would be empty.
    EmptyHalf,
}

impl fmt::Display for SplitRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Epoch => "the partition has been split since",
            Self::EmptyHalf => "one half of the partition would own no token",
        })
    }
}

impl Descriptor {
    /// The first partition of a table.
    pub const WHOLE: Self = Self::new(KeyRange::EVERYTHING, Epoch(1));

    /// The descriptor with this range and epoch.
    #[must_use]
    pub const fn new(range: KeyRange, epoch: Epoch) -> Self {
        Self { range, epoch }
    }

    /// Whether the partition may read and write the items of a token.
    #[must_use]
    pub fn owns(self, token: Token) -> bool {
        self.range.contains(token)
    }

    /// Splits the descriptor after the token `last`, and returns the left and the right half.
    ///
    /// # Errors
    /// If the epoch is not the expected one, or a half would be empty.
    pub fn split(self, expected: Epoch, last: Token) -> Result<(Self, Self), SplitRefusal> {
        if self.epoch != expected {
            return Err(SplitRefusal::Epoch);
        }
        let (left, right) = self.range.split_after(last).ok_or(SplitRefusal::EmptyHalf)?;
        debug_assert!(left.is_followed_by(right), "OWNER-1: the halves overlap or leave a gap");
        let epoch = self.epoch.next();
        Ok((Self::new(left, epoch), Self::new(right, epoch)))
    }
}

/// Returns whether a node must wait for its storage replica of the parent to fork `child`, instead
/// of creating an empty replica of `child` (`SPLIT-3`). `last_child` is the last group that the
/// parent's replica has forked.
///
/// A fork that finds an empty replica already in place drops the child's items. If that happened on
/// every node, because the parent's replicas were slow or had restarted, the items would be lost.
#[must_use]
pub fn awaits_fork(child: GroupId, last_child: Option<GroupId>) -> bool {
    last_child.is_none_or(|last| last < child)
}
