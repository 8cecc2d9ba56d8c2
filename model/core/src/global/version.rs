//! Which of two regions has the later version of an item, when the two are compared directly.
//!
//! A region that has gone back lacks writes that it once confirmed, and nobody sends those again. While a stamp is
//! stored, the stamp decides. An item without one is as it was at its region's floor. That is worth more than a lower
//! floor only to a region that knows that it has gone back, and has not raised its floor since. For any other
//! region, the higher floor may be the one that has passed over a lost write.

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
    /// Returns the stamp with which a region that holds this version takes another's, if that is the later one.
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
