//! The state of the groups, and the log entries that change it. It is a small copy of what the tables do: the key space
//! has four tokens that matter, and a number stands for the items of each.

use ringleader_core::history::{Creations, Generation};
use ringleader_core::host::GroupId;
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_core::keyspace::{Descriptor, Epoch};
use ringleader_core::recovery::{self, Holding};
use std::collections::BTreeSet;

pub(super) const HOME: GroupId = GroupId(0);

/// A split falls between two of these tokens.
pub(super) const TOKENS: [Token; 4] = [Token(0), Token(1), Token(2), Token(3)];

/// The name that all tables are created with, and those under which they are set aside.
const NAME: &str = "orders";
const OTHER_NAMES: [&str; 4] = ["orders.0", "orders.1", "orders.2", "orders.3"];

/// For each token, how recent its items are. Each fork is followed by a write, and 0 stands for no items.
pub(super) type Items = [u8; TOKENS.len()];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Group {
    pub(super) parts: Vec<Part>,
    pub(super) creations: Creations,
    /// The tables that a home group has created, or has recorded since. Only the properties read this.
    pub(super) seen: BTreeSet<usize>,
    /// The items that a group has got before it becomes a partition.
    pub(super) rescued: Items,
    pub(super) is_rewound: bool,
}

/// What a group holds of a table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Part {
    /// Tables are numbered in the order of their creation.
    pub(super) table: usize,
    pub(super) generation: Option<Generation>,
    pub(super) is_deleted: bool,
    pub(super) is_set_aside: bool,
    pub(super) owned: Option<Descriptor>,
    pub(super) children: Vec<(GroupId, Descriptor)>,
    pub(super) version: u64,
    pub(super) confirmed: u64,
    pub(super) items: Items,
}

/// The items of the tokens in a range.
pub(super) fn within(items: Items, range: KeyRange) -> Items {
    std::array::from_fn(|it| if range.contains(TOKENS[it]) { items[it] } else { 0 })
}

impl Part {
    /// A table in its home group.
    pub(super) fn root(table: usize, generation: Option<Generation>, items: Items) -> Self {
        Self {
            table,
            generation,
            is_deleted: false,
            is_set_aside: false,
            owned: Some(Descriptor::new(KeyRange::EVERYTHING, Epoch(0))),
            children: Vec::new(),
            version: 0,
            confirmed: 0,
            items,
        }
    }

    /// Detaches the table, or splits the partition after a token. Returns the child's part, unless the group refuses.
    pub(super) fn fork(&mut self, child: GroupId, after: Option<Token>) -> Option<Self> {
        let owned = self.owned.filter(|_| !self.is_deleted)?;
        let (kept, given) = match after {
            Some(after) => owned.split(owned.epoch, after).ok().map(|it| (Some(it.0), it.1))?,
            None => (None, Descriptor::WHOLE),
        };
        let items = self.take(given.range);
        self.owned = kept;
        self.children.push((child, given));
        Some(Self { owned: Some(given), children: Vec::new(), items, ..self.clone() })
    }

    /// Removes the items of a range, and returns them.
    pub(super) fn take(&mut self, range: KeyRange) -> Items {
        let taken = within(self.items, range);
        self.items = std::array::from_fn(|it| self.items[it] - taken[it]);
        taken
    }

    /// Applies the table's deletion in a partition.
    pub(super) fn delete(&mut self, version: u64) {
        (self.is_deleted, self.version, self.items) = (true, version, Items::default());
    }

    pub(super) fn raise_epochs(&mut self, first: Epoch) {
        let present = self.owned.map_or(0, |it| it.epoch.0) - self.children.len() as u64;
        let descriptors = self.children.iter_mut().map(|it| &mut it.1).chain(&mut self.owned);
        descriptors.for_each(|it| it.epoch.0 += first.0.saturating_sub(present));
    }

    /// What a survey reports of this part in a group.
    fn surveyed(&self, group: GroupId, creations: &Creations) -> recovery::Part<'static> {
        let mut part = recovery::Part::default();
        part.source = (self.table as u128, None);
        part.name = if self.is_set_aside { OTHER_NAMES[self.table] } else { NAME };
        part.is_defined = group == HOME || !self.is_deleted;
        let has_schema =
            part.is_defined && (self.owned.is_none() || !creations.include(self.generation));
        part.generation = self.generation.filter(|_| has_schema);
        (part.home, part.is_deleted, part.is_set_aside) =
            (HOME, self.is_deleted, self.is_set_aside);
        (part.owned, part.version, part.confirmed) = (self.owned, self.version, self.confirmed);
        part.children.clone_from(&self.children);
        part
    }
}

impl Group {
    pub(super) fn of(part: Part) -> Self {
        Self { parts: vec![part], ..Self::default() }
    }

    pub(super) fn surveyed(&self, id: GroupId) -> Holding<'static> {
        let mut holding = Holding::default();
        holding.parts = self.parts.iter().map(|it| it.surveyed(id, &self.creations)).collect();
        holding.creations.clone_from(&self.creations);
        holding.is_rewound = self.is_rewound;
        holding
    }
}
