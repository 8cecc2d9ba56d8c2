//! Which operation comes next, and on which key.
//!
//! A to F are the core workloads of YCSB (Cooper et al., 2010). An item has one field, so an update replaces it whole.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use anyhow::Result;
use clap::ValueEnum;

use crate::connection::Connection;

/// YCSB's exponent, and its longest scan.
const SKEW: f64 = 0.99;
const SCAN_MAX: u64 = 100;

/// Values are pieces of one text that is this much longer.
const OFFSETS: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, ValueEnum)]
pub(crate) enum Kind {
    /// Strong reads of uniform keys.
    Get,
    /// Eventually consistent reads of uniform keys.
    Eventual,
    /// Puts of uniform keys.
    Put,
    /// Transactions of two puts.
    Transact,
    /// Half reads, half updates.
    A,
    /// 95% reads, 5% updates.
    B,
    /// Reads.
    C,
    /// 95% reads that prefer the latest keys, 5% inserts.
    D,
    /// 95% scans, 5% inserts.
    E,
    /// Half reads, half reads with an update after them.
    F,
}

/// The mixing function of splitmix64.
fn mixed(number: u64) -> u64 {
    let number = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

pub(crate) struct Workload {
    pub(crate) kind: Kind,
    keys: u64,
    /// The Zipfian weight of all ranks up to each.
    weights: Vec<f64>,
    text: String,
    pub(crate) next_insert: Cell<u64>,
    /// Inserts that have not succeeded. Reads stay below them.
    inserting: RefCell<BTreeSet<u64>>,
}

impl Workload {
    pub(crate) fn new(kind: Kind, keys: u64, value_bytes: usize) -> Self {
        let (is_ycsb, mut sum) = (kind >= Kind::A, 0.0);
        let weights = (1..=if is_ycsb { u32::try_from(keys).unwrap() } else { 0 }).map(|rank| {
            sum += f64::from(rank).powf(-SKEW);
            sum
        });
        let letter =
            |at| if is_ycsb { char::from(b'a' + (mixed(at as u64) % 26) as u8) } else { 'v' };
        let text = (0..OFFSETS + value_bytes).map(letter).collect();
        Self {
            kind,
            keys,
            weights: weights.collect(),
            text,
            next_insert: keys.into(),
            inserting: RefCell::default(),
        }
    }

    pub(crate) fn value(&self, number: u64) -> &str {
        let offset = if self.kind >= Kind::A {
            usize::try_from(mixed(number) % OFFSETS as u64).unwrap()
        } else {
            0
        };
        &self.text[offset..][..self.text.len() - OFFSETS]
    }

    fn rank(&self, random: u64) -> u64 {
        let wanted =
            f64::from((random >> 32) as u32) / f64::from(u32::MAX) * self.weights.last().unwrap();
        self.weights.partition_point(|&it| it < wanted) as u64
    }

    async fn insert(&self, connection: &Connection, value: &str) -> Result<()> {
        let key = self.next_insert.replace(self.next_insert.get() + 1);
        self.inserting.borrow_mut().insert(key);
        connection.put(key, value).await?;
        self.inserting.borrow_mut().remove(&key);
        Ok(())
    }

    pub(crate) async fn operate(&self, connection: &Connection, number: u64) -> Result<()> {
        let (random, value) = (mixed(number), self.value(number));
        let uniform = random % self.keys;
        // Popular keys lie anywhere in the table. The factor is a prime, so no two ranks share a key.
        let popular = || self.rank(random) * 2_654_435_761 % self.keys;
        match (self.kind, mixed(random) % 100) {
            (Kind::Get, _) => connection.get(uniform).await,
            (Kind::Eventual, _) => connection.get_eventually(uniform).await,
            (Kind::Put, _) => connection.put(uniform, value).await,
            (Kind::Transact, _) => {
                connection.transact([uniform, (uniform + self.keys / 2) % self.keys], value).await
            }
            (Kind::A, ..50) | (Kind::B, ..5) => connection.put(popular(), value).await,
            (Kind::D | Kind::E, ..5) => self.insert(connection, value).await,
            (Kind::D, _) => {
                let end =
                    self.inserting.borrow().first().copied().unwrap_or(self.next_insert.get());
                connection.get(end - 1 - self.rank(random)).await
            }
            (Kind::E, _) => connection.scan(popular(), 1 + random % SCAN_MAX).await,
            (Kind::F, ..50) => {
                connection.get(popular()).await?;
                connection.put(popular(), value).await
            }
            (Kind::A | Kind::B | Kind::C | Kind::F, _) => connection.get(popular()).await,
        }
    }
}
