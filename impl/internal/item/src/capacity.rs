//! Consumed capacity: how capacity units are calculated, and how a response reports them.
//!
//! A write costs one unit per KB, rounded up, of the larger of the old and the new item. A strongly
//! consistent read costs one unit per 4 KB, rounded up, and an eventually consistent read costs
//! half of that. An operation in a transaction costs twice as much as a plain one. Units are
//! counted in halves, so that sums are exact. Source: developer guide, "`DynamoDB` read and write
//! operations".

use crate::{IndexName, TableName};
use core::ops::{Add, AddAssign};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Bytes of an item that one write unit pays for.
pub(crate) const WRITE_UNIT_BYTES: usize = 1_024;
/// Bytes of items that one read unit pays for.
pub const READ_UNIT_BYTES: usize = 4_096;

/// A number of capacity units, stored as an exact count of half units.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Units {
    halves: u64,
}

/// The rate at which a request is charged, which depends on its consistency guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Price {
    /// An eventually consistent read.
    Eventual,
    /// A strongly consistent read, or a write.
    Plain,
    /// A part of a transaction.
    Transaction,
}

impl Units {
    /// Zero units.
    pub const ZERO: Self = Self { halves: 0 };

    /// Creates a value from a number of half units.
    #[must_use]
    pub fn halves(halves: u64) -> Self {
        Self { halves }
    }

    /// The number of halves.
    #[must_use]
    pub fn in_halves(self) -> u64 {
        self.halves
    }

    fn of(bytes: usize, unit_bytes: usize, price: Price) -> Self {
        let whole = bytes.div_ceil(unit_bytes).max(1) as u64;
        Self {
            halves: match price {
                Price::Eventual => whole,
                Price::Plain => 2 * whole,
                Price::Transaction => 4 * whole,
            },
        }
    }

    /// Returns the cost of a read. `bytes` is the size of one item, or the total size of the items
    /// that one page of a query or scan examined. A read that finds nothing costs as much as a read
    /// of one byte.
    #[must_use]
    pub fn read(bytes: usize, price: Price) -> Self {
        Self::of(bytes, READ_UNIT_BYTES, price)
    }

    /// Returns the cost of a write, based on the larger of the old and the new item. If neither
    /// exists, the cost is that of writing one byte.
    #[must_use]
    pub fn write(before: Option<usize>, after: Option<usize>, price: Price) -> Self {
        Self::of(before.max(after).unwrap_or(0), WRITE_UNIT_BYTES, price)
    }

    /// Returns the cost of changing an index entry. An unchanged or absent entry costs nothing. A
    /// new, removed or modified entry costs one write. An entry whose key changed costs two writes,
    /// because the old entry is removed and the new one is put.
    #[must_use]
    pub fn index_write(
        before: Option<usize>,
        after: Option<usize>,
        change: IndexChange,
        price: Price,
    ) -> Self {
        match change {
            IndexChange::None => Self::ZERO,
            IndexChange::InPlace => Self::write(before, after, price),
            IndexChange::Moved => {
                Self::write(before, None, price) + Self::write(None, after, price)
            }
        }
    }
}

/// What a write does to an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum IndexChange {
    /// The entry is unchanged, or exists neither before nor after the write.
    None,
    /// The entry is added, removed, or modified under the same key.
    InPlace,
    /// The entry is now under another key.
    Moved,
}

impl Add for Units {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { halves: self.halves + other.halves }
    }
}

impl AddAssign for Units {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

/// How much detail about consumed capacity a request asks for.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum ReturnCapacity {
    /// No report.
    #[default]
    None,
    /// Only the total.
    Total,
    /// The sum, the table's part and each index's part.
    Indexes,
}

/// Whether a write asks for the size of the item collection that it wrote to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReturnMetrics {
    /// Do not report the size.
    #[default]
    None,
    /// Report the size. This has an effect only on tables with a local secondary index.
    Size,
}

/// What a request consumed of one table and its indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consumed {
    /// The table.
    pub table: TableName,
    /// Whether the units are reported as read units or write units.
    pub kind: ConsumedKind,
    /// The table's own part.
    pub units: Units,
    /// The units consumed by each local secondary index that consumed any.
    pub local: BTreeMap<IndexName, Units>,
    /// The units consumed by each global secondary index that consumed any.
    pub global: BTreeMap<IndexName, Units>,
    /// Whether the response lists the units of the table and of each index, and not only their
    /// total.
    pub by_index: bool,
}

/// Whether units were consumed by reading or by writing. Only responses to transactions report
/// this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConsumedKind {
    /// Not reported.
    Plain,
    /// Read in a transaction.
    TransactionRead,
    /// Written in a transaction.
    TransactionWrite,
}

impl Consumed {
    /// Returns a report that covers the table but no index, or `None` if the request asks for no
    /// report.
    #[must_use]
    pub fn new(
        table: &TableName,
        kind: ConsumedKind,
        units: Units,
        wanted: ReturnCapacity,
    ) -> Option<Self> {
        (wanted != ReturnCapacity::None).then(|| Self {
            table: table.clone(),
            kind,
            units,
            local: BTreeMap::new(),
            global: BTreeMap::new(),
            by_index: wanted == ReturnCapacity::Indexes,
        })
    }

    /// The sum over table and indexes.
    #[must_use]
    pub fn total(&self) -> Units {
        let parts = self.local.values().chain(self.global.values());
        parts.fold(self.units, |sum, part| sum + *part)
    }

    /// Adds what another request consumed of the same table.
    pub fn add(&mut self, other: &Self) {
        self.units += other.units;
        for (into, from) in [(&mut self.local, &other.local), (&mut self.global, &other.global)] {
            for (name, units) in from {
                *into.entry(name.clone()).or_default() += *units;
            }
        }
    }
}

/// The item collection that a write went to: all items of table and local secondary indexes with
/// one partition key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemCollection {
    /// The partition key attribute and its value.
    pub key: crate::Item,
    /// The estimated size of the collection in bytes.
    pub bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_counted_as_the_developer_guide_counts_them() {
        let halves = |units: Units| units.in_halves();
        let read = [(0, 1, 2, 4), (4_096, 1, 2, 4), (4_097, 2, 4, 8), (409_600, 100, 200, 400)];
        for (bytes, eventual, plain, transaction) in read {
            assert_eq!(halves(Units::read(bytes, Price::Eventual)), eventual, "{bytes}");
            assert_eq!(halves(Units::read(bytes, Price::Plain)), plain, "{bytes}");
            assert_eq!(halves(Units::read(bytes, Price::Transaction)), transaction, "{bytes}");
        }
        let write = [
            (None, None, 2),
            (None, Some(1_024), 2),
            (Some(1_025), Some(10), 4),
            (Some(1), Some(3_000), 6),
        ];
        for (before, after, expected) in write {
            assert_eq!(halves(Units::write(before, after, Price::Plain)), expected);
            assert_eq!(halves(Units::write(before, after, Price::Transaction)), 2 * expected);
        }
        let index =
            |change| halves(Units::index_write(Some(2_000), Some(10), change, Price::Plain));
        assert_eq!(
            [IndexChange::None, IndexChange::InPlace, IndexChange::Moved].map(index),
            [0, 4, 6]
        );
    }

    #[test]
    fn accounts_of_one_table_add_up() {
        let name = |text| IndexName::new(text).unwrap();
        let table = TableName::new("orders").unwrap();
        let account = |wanted| Consumed::new(&table, ConsumedKind::Plain, Units::halves(1), wanted);
        assert_eq!(account(ReturnCapacity::None), None);
        let mut sum = account(ReturnCapacity::Indexes).unwrap();
        sum.global.insert(name("by-day"), Units::halves(2));
        let mut other = sum.clone();
        other.local.insert(name("by-age"), Units::halves(3));
        sum.add(&other);
        assert_eq!(sum.total(), Units::halves(1 + 2 + 1 + 2 + 3));
        assert_eq!(sum.global[&name("by-day")], Units::halves(4));
    }
}
