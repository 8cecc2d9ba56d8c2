//! The history of a cluster before a loss. Clients create a table, which is detached and split.
//! They then change or delete the table, and create it again. The replica of each group that will
//! survive the loss may stop receiving entries at any moment.

use super::groups::{Group, HOME, Items, Part, TOKENS};
use super::{Bounds, State};
use ringleader_protocols::history::Era;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Create,
    Fork(GroupId, Option<Token>),
    ChangeSchema,
    Delete,
    /// A partition applies the home group's schema, or the deletion.
    Propagate(GroupId),
    /// The home group records that all partitions have applied the schema or the deletion.
    Confirm,
    /// The group's survivor gets no more entries.
    FallBehind(GroupId),
}

impl State {
    /// Returns the table that the name refers to.
    fn named(&self) -> Option<&Part> {
        self.groups[&HOME].parts.iter().find(|it| !it.is_set_aside)
    }

    pub(super) fn events(&self, bounds: &Bounds) -> Vec<Event> {
        let following = self.groups.keys().filter(|it| !self.behind.contains_key(it));
        let mut events: Vec<_> = following.map(|&it| Event::FallBehind(it)).collect();
        let Some(root) = self.named() else {
            events.extend((self.tables < bounds.tables).then_some(Event::Create));
            return events;
        };
        let partitions = self.partitions(root);
        let outdated = partitions.iter().filter(|it| it.1.version < root.version);
        events.extend(outdated.clone().map(|it| Event::Propagate(it.0)));
        events.extend(
            (root.confirmed < root.version && outdated.count() == 0).then_some(Event::Confirm),
        );
        if root.is_deleted {
            return events;
        }
        events.extend(bounds.has_deletions.then_some(Event::Delete));
        if root.owned.is_none() && root.version < bounds.schema_changes {
            events.push(Event::ChangeSchema);
        }
        if self.forks < bounds.forks {
            events.extend(root.owned.map(|_| Event::Fork(HOME, None)));
            for (group, _) in partitions {
                events.extend(
                    TOKENS[..bounds.split_points].iter().map(|&it| Event::Fork(group, Some(it))),
                );
            }
        }
        events
    }

    pub(super) fn happen(&mut self, event: Event, bounds: &Bounds) -> Option<()> {
        let position = self.groups[&HOME].parts.iter().position(|it| !it.is_set_aside);
        match event {
            Event::FallBehind(group) => {
                self.behind.insert(group, self.groups[&group].clone());
            }
            Event::Create => {
                let home = self.groups.get_mut(&HOME)?;
                // Use era 0, because the proposer may not have heard of a newer era.
                let generation =
                    (self.tables >= bounds.old_tables).then(|| home.creations.next(Era(0)));
                generation.inspect(|&it| home.creations.record(it));
                home.parts.push(Part::root(self.tables, generation, [1; TOKENS.len()]));
                home.seen.insert(self.tables);
                self.tables += 1;
            }
            Event::Fork(parent, after) => {
                let id = self.new_group();
                let position = if parent == HOME { position? } else { 0 };
                let mut child = self.part((parent, position)).fork(id, after)?;
                let owned = child.owned?;
                let written: Items = std::array::from_fn(|it| child.items[it] + 1);
                child.items = super::groups::within(written, owned.range);
                self.groups.insert(id, Group::of(child));
                self.forks += 1;
            }
            Event::ChangeSchema => self.part((HOME, position?)).version += 1,
            Event::Delete if self.named()?.owned.is_some() => self.drop_table(position?),
            Event::Delete => {
                let root = self.part((HOME, position?));
                (root.is_deleted, root.version) = (true, root.version + 1);
            }
            Event::Propagate(group) => {
                let (is_deleted, version) = self.named().map(|it| (it.is_deleted, it.version))?;
                let part = self.part((group, 0));
                if is_deleted { part.delete(version) } else { part.version = version }
            }
            Event::Confirm if self.named()?.is_deleted => self.drop_table(position?),
            Event::Confirm => {
                let root = self.part((HOME, position?));
                root.confirmed = root.version;
            }
        }
        Some(())
    }

    /// Removes a table from its home group. The control plane then deletes the table's partitions,
    /// except for replicas on an unreachable node.
    fn drop_table(&mut self, position: usize) {
        let table = self.groups.entry(HOME).or_default().parts.remove(position).table;
        self.groups.retain(|&id, it| id == HOME || it.parts[0].table != table);
    }
}
