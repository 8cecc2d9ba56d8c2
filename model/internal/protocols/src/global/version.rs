//! Decides which of two regions has the later version of an item, when their tables are compared
//! directly.
//!
//! A region that was rolled back lacks writes that it once acknowledged, and no region will send
//! those again. So the regions compare their items.
//!
//! If an item has a stored stamp, the stamp decides. An item without a stamp has not changed since
//! its region's floor. Such an item wins over one from a region with a lower floor only if that
//! region knows that it was rolled back, and has not raised its floor since. In any other case, the
//! region with the higher floor may be the one that has lost a write.

use super::{MemberId, Stamp};

/// What a region holds for one key, apart from the item's content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Version {
    /// The stored stamp.
    pub stamp: Option<Stamp>,
    /// Whether there is an item.
    pub has_item: bool,
    /// The floor of the group that owns the key.
    pub floor: u64,
}

impl Version {
    /// Returns the stamp to store if `other`, another region's version, is later than this version
    /// and should replace it. Returns `None` otherwise.
    #[must_use]
    pub fn replaced_by(self, other: Self, has_gone_back: bool) -> Option<Stamp> {
        let at_floor = match other.floor.checked_sub(1) {
            Some(time) => has_gone_back.then_some(Stamp { time, origin: MemberId(u64::MAX) }),
            None => other.has_item.then(Stamp::default),
        };
        let own = self.stamp.or(self.has_item.then(Stamp::default));
        other.stamp.or(at_floor).filter(|&it| it.time >= self.floor && Some(it) > own)
    }
}
