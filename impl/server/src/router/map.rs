//! The cached owners of one table's tokens: the core's [`Owners`] for the table and for each global index.

use super::Target;
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::KeyRange;
use ringleader_core::keyspace::{Descriptor, Owners};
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
        Some(self.sources.get(&index.cloned())?.ranges().collect())
    }

    /// The first partition of a detached source. It tells the source from earlier and later ones of its name.
    pub(super) fn root(&self, index: Option<&IndexName>) -> Option<GroupId> {
        self.sources.get(&index.cloned()).map(Owners::root)
    }

    /// The first partition of each detached source.
    pub(super) fn roots(&self) -> Vec<(Option<IndexName>, GroupId)> {
        self.sources.iter().map(|(index, owners)| (index.clone(), owners.root())).collect()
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
            && self.sources.get(index).is_none_or(|owners| owners.root() != root.group)
        {
            self.sources.insert(index.clone(), Owners::new(root.group));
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
