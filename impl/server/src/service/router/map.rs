//! The cached owners of one table's tokens.
//!
//! Every fork raises the epoch of the tokens that it concerns. So for each token the cache keeps the owner
//! with the highest epoch that it has heard of, in whatever order the news arrives.

use super::Target;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::Descriptor;
use ringleader_core::keyspace::partition_map::Epoch;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_item::IndexName;
use ringleader_table::partition::{Placement, Schema};
use std::collections::BTreeMap;
use std::rc::Rc;

/// A table of which something was detached.
pub(super) struct TableMap {
    /// As of the last redirect. The key schema never changes.
    pub(super) schema: Rc<Schema>,
    /// By global index, and `None` for the table. What is missing is in the home group.
    sources: BTreeMap<Option<IndexName>, Owners>,
}

/// The owners of all tokens of a table or a global index.
struct Owners {
    /// The partition that the home group created.
    root: GroupId,
    /// By the first token of each range; a range ends where the next one begins.
    by_first: BTreeMap<Token, (Epoch, GroupId)>,
}

impl TableMap {
    pub(super) fn new(schema: Rc<Schema>) -> Self {
        Self { schema, sources: BTreeMap::new() }
    }

    /// The index whose partitions a target is in: none for a table and its local indexes.
    pub(super) fn index_of(&self, target: &Target<'_>) -> Option<IndexName> {
        let global = &self.schema.description.definition.global_indexes;
        target.index.filter(|name| global.iter().any(|it| it.name == **name)).cloned()
    }

    /// `None` if the target is in the home group.
    pub(super) fn owner(&self, target: &Target<'_>) -> Option<GroupId> {
        let owners = self.sources.get(&self.index_of(target))?;
        Some(owners.at(target.token(&self.schema)).1)
    }

    pub(super) fn ranges(&self, index: Option<&IndexName>) -> Option<Vec<(KeyRange, GroupId)>> {
        let by_first = &self.sources.get(&index.cloned())?.by_first;
        let lasts = by_first.keys().skip(1).map(|next| Token(next.0 - 1)).chain([Token(u128::MAX)]);
        let ranges = by_first.iter().zip(lasts);
        ranges
            .map(|((first, (_, group)), last)| Some((KeyRange::new(*first, last)?, *group)))
            .collect()
    }

    /// The first partition of each detached source.
    pub(super) fn roots(&self) -> Vec<(Option<IndexName>, GroupId)> {
        self.sources.iter().map(|(index, owners)| (index.clone(), owners.root)).collect()
    }

    /// Takes in what the group `from` knows. Returns whether anything was new.
    pub(super) fn learn(
        &mut self,
        from: GroupId,
        schema: Rc<Schema>,
        placement: &Placement,
    ) -> bool {
        let mut is_new = self.schema != schema;
        self.schema = schema;
        let index = &placement.source.index;
        if let Some(root) = placement.children.first().filter(|_| from.is_home())
            && self.sources.get(index).is_none_or(|owners| owners.root != root.group)
        {
            let by_first = BTreeMap::from([(Token(0), (root.descriptor.epoch, root.group))]);
            self.sources.insert(index.clone(), Owners { root: root.group, by_first });
            is_new = true;
        }
        let children = placement.children.iter().map(|child| (child.descriptor, child.group));
        for (descriptor, group) in children.chain(placement.owned.map(|owned| (owned, from))) {
            is_new |= self.learn_owner(index.as_ref(), descriptor, group);
        }
        is_new
    }

    /// Takes in one owner of a detached source. Returns whether anything was new.
    pub(super) fn learn_owner(
        &mut self,
        index: Option<&IndexName>,
        descriptor: Descriptor,
        group: GroupId,
    ) -> bool {
        let owners = self.sources.get_mut(&index.cloned());
        owners.is_some_and(|owners| owners.learn(descriptor, group))
    }
}

impl Owners {
    fn at(&self, token: Token) -> (Epoch, GroupId) {
        let (_, owner) = self.by_first.range(..=token).next_back().expect("a range begins at 0");
        *owner
    }

    fn learn(&mut self, Descriptor { range, epoch, .. }: Descriptor, group: GroupId) -> bool {
        let after = range.last().0.checked_add(1).map(Token);
        for first in after.into_iter().chain([range.first()]) {
            self.by_first.insert(first, self.at(first));
        }
        let inside = self.by_first.range_mut(range.first()..=range.last());
        let older = inside.filter(|(_, (known, _))| *known < epoch);
        older.map(|(_, owner)| *owner = (epoch, group)).count() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Splits a range a few times, and tells a map of every state that any partition was in.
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
            let by_first = BTreeMap::from([(Token(0), (Epoch(1), GroupId(128)))]);
            let mut owners = Owners { root: GroupId(128), by_first };
            for (_, (descriptor, group)) in news {
                owners.learn(descriptor, group);
            }
            for token in (0..42).map(Token) {
                let owner = present.iter().find(|it| it.0.owns(token)).unwrap();
                prop_assert_eq!(owners.at(token).1, owner.1);
            }
        }
    }
}
