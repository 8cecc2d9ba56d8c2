//! A router's cache of which group owns which tokens of one table or global index.
//!
//! Every split raises the epoch of the affected tokens. So for each token, the cache keeps the
//! owner with the highest epoch that it has seen, regardless of the order in which updates arrive.
//! Any part of the cache may be stale: a group that does not own a token refuses the request, and
//! names its own range and its children.
//!
//! * `MAP-1` the cache names an owner for every token.
//! * `MAP-2` a token's owner is never replaced by an owner of an older epoch.
//!
//! Source: Elhemali et al., USENIX ATC 2022, section 6.1.

use super::range::{KeyRange, Token};
use super::{Descriptor, Epoch};
use crate::host::GroupId;
use alloc::collections::BTreeMap;

/// The owners of all tokens. See the module's documentation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Owners {
    root: GroupId,
    /// The owner of each range, keyed by the range's first token. A range ends where the next one
    /// begins.
    by_first: BTreeMap<Token, (Epoch, GroupId)>,
}

impl Owners {
    /// The cache in which the first partition owns every token.
    #[must_use]
    pub fn new(root: GroupId) -> Self {
        Self { root, by_first: BTreeMap::from([(Token(0), (Descriptor::WHOLE.epoch, root))]) }
    }

    /// The first partition.
    #[must_use]
    pub const fn root(&self) -> GroupId {
        self.root
    }

    /// The latest known owner of a token, and the epoch in which it was the owner.
    #[must_use]
    pub fn at(&self, token: Token) -> (Epoch, GroupId) {
        let range = self.by_first.range(..=token).next_back();
        range.map_or((Descriptor::WHOLE.epoch, self.root), |(_, owner)| *owner)
    }

    /// All ranges with their owners, in order.
    pub fn ranges(&self) -> impl Iterator<Item = (KeyRange, GroupId)> {
        let lasts = self.by_first.keys().skip(1).map(|next| Token(next.0 - 1));
        let ranges = self.by_first.iter().zip(lasts.chain([KeyRange::EVERYTHING.last()]));
        ranges.filter_map(|((first, owner), last)| Some((KeyRange::new(*first, last)?, owner.1)))
    }

    /// Records that `group` has, or once had, this descriptor. Returns whether the owner or epoch
    /// of any token changed.
    pub fn learn(&mut self, Descriptor { range, epoch }: Descriptor, group: GroupId) -> bool {
        let after = range.last().0.checked_add(1).map(Token);
        for first in [Some(range.first()), after].into_iter().flatten() {
            self.by_first.insert(first, self.at(first));
        }
        debug_assert!(self.by_first.contains_key(&Token(0)), "MAP-1: the first token has no owner");
        let mut is_new = false;
        for (_, owner) in self.by_first.range_mut(range.first()..=range.last()) {
            if owner.0 < epoch {
                (*owner, is_new) = ((epoch, group), true);
            }
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    proptest! {
        /// Splits a range a few times, and feeds every descriptor that any partition has had to a
        /// cache, in random order.
        #[test]
        fn news_in_any_order_leads_to_the_present_owners(
            points in prop::collection::btree_set(0..40_u128, 1..8).prop_map(Vec::from_iter).prop_shuffle(),
            order in prop::collection::vec(any::<u8>(), 16),
        ) {
            let mut present = vec![(Descriptor::WHOLE, GroupId(128))];
            let mut news = Vec::new();
            for (child, point) in (129..).zip(points) {
                let parent = present.iter_mut().find(|it| it.0.owns(Token(point))).unwrap();
                let (left, right) = parent.0.split(parent.0.epoch, Token(point)).unwrap();
                parent.0 = left;
                news.extend([*parent, (right, GroupId(child))]);
                present.push((right, GroupId(child)));
            }
            let mut news: Vec<_> = order.iter().zip(news).collect();
            news.sort_by_key(|(place, _)| **place);
            let mut owners = Owners::new(GroupId(128));
            for (_, (descriptor, group)) in news {
                owners.learn(descriptor, group);
            }
            present.sort_unstable();
            let present: Vec<_> = present.iter().map(|it| (it.0.range, it.1)).collect();
            prop_assert_eq!(owners.ranges().collect::<Vec<_>>(), present);
        }
    }
}
