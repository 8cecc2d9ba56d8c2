//! The table of a cluster's groups. It is the state of the group that all hosts belong to.
//!
//! The table settles which groups exist, and who founds them. From then on, each group keeps its
//! own members, like a cluster with a single group.

use super::Halt;
use super::typed::{Context, StateMachine};
use ringleader_protocols::host::GroupId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How a group was created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) kind: String,
    pub(super) founders: BTreeSet<u64>,
    /// For a group that starts from a backup, the key under which its only founder holds that.
    pub(super) seed: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Adds a group, unless one has its name.
    Create(Entry),
    Delete(String),
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct GroupTable {
    /// The groups by their ids, which grow with each creation.
    pub(super) groups: BTreeMap<u64, Entry>,
    pub(super) ids: BTreeMap<String, u64>,
    /// The ids of the deleted groups, oldest deletion first. A host deletes only these. The absence
    /// of a group means nothing, because a recovery may have lost its creation.
    pub(super) deleted: Vec<u64>,
}

impl GroupTable {
    pub(super) fn find(&self, name: &str) -> Option<(u64, Entry)> {
        self.ids.get(name).map(|id| (*id, self.groups[id].clone()))
    }
}

impl StateMachine for GroupTable {
    type Command = Order;
    /// The group that has or had the name.
    type Answer = Option<(u64, Entry)>;
    type Query = ();
    type Reply = ();
    /// The table has changed.
    type Event = ();

    fn apply(&mut self, cx: &mut Context<'_, Self>, order: Order) -> Result<Self::Answer, Halt> {
        cx.emit(&());
        Ok(match order {
            Order::Create(entry) => {
                let new = GroupId::FIRST_PARTITION.0 + cx.index();
                let id = *self.ids.entry(entry.name.clone()).or_insert(new);
                Some((id, self.groups.entry(id).or_insert(entry).clone()))
            }
            Order::Delete(name) => self.ids.remove(&name).and_then(|id| {
                self.deleted.push(id);
                self.groups.remove_entry(&id)
            }),
        })
    }

    fn query(&self, (): ()) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embed::typed::{decode, encode};
    use std::time::UNIX_EPOCH;

    /// Each line holds stored bytes in hexadecimal: four orders, and then the table that they give.
    const FIXTURE: &str = include_str!("fixture-groups.hex");

    #[test]
    fn stored_orders_give_the_stored_table() {
        let bytes = |line: &str| -> Vec<u8> {
            let byte = |at| u8::from_str_radix(&line[at..at + 2], 16).unwrap();
            (0..line.len()).step_by(2).map(byte).collect()
        };
        let lines: Vec<_> = FIXTURE.lines().map(bytes).collect();
        let (mut table, (stored, orders)) = (GroupTable::default(), lines.split_last().unwrap());
        for (index, order) in (1..).zip(orders) {
            let mut cx = crate::embed::Context::new(index, UNIX_EPOCH, 0);
            table.apply(&mut Context::new(&mut cx), decode(order).unwrap()).unwrap();
        }
        assert_eq!(&encode(&table).unwrap(), stored);
        let table: GroupTable = decode(stored).unwrap();
        let (id, entry) = table.find("b").unwrap();
        assert_eq!(
            (id, &*entry.kind, entry.seed, &*table.deleted),
            (130, "locks", Some(7), &[129][..])
        );
    }
}
