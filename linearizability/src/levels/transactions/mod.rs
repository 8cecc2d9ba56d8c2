//! Checks serializability and strict serializability of multi-key transactions, using the known
//! order of each key's versions.
//!
//! Sources: Adya, "Weak consistency: a generalized theory and optimistic implementations for
//! distributed transactions" (1999), chapter 4 (dependencies and phenomena); Kingsbury and Alvaro,
//! "Elle: inferring isolation anomalies from experimental observations" (VLDB 2020), sections 4 to
//! 6 (what a read of a list says about the order of its versions; shortest cycles by class).
//! Papadimitriou, "The serializability of concurrent database updates" (1979) for why the general
//! problem, without versions, is hard.
//!
//! # What is decided, and why that is exact
//! Every write installs a *version* of its key, and the order of a key's versions is known. Either
//! the versions carry numbers ([`Transactions`], [`read_write`]), or the values are lists whose
//! content shows the order ([`list_append`]). One transaction must come before another in these
//! cases:
//!
//! | edge | because the first | and the second |
//! |---|---|---|
//! | `ww` | installed a version | installed the next one |
//! | `wr` | installed a version | read it |
//! | `rw` | read a version | installed the next one |
//! | real time | returned | was invoked strictly later (strict serializability only) |
//!
//! A serial order that explains all reads contains every edge, so a cycle is a violation. And if
//! there is no cycle, any topological order explains all reads: between the installer of a version
//! and the installer of the next one stand exactly the readers of that version. So the check is
//! complete as well. `levels::isolation` finds the order or the cycle, and this module gives the
//! result in its own types.
//!
//! It takes linear time, apart from sorting. The order is found by executing each transaction as
//! soon as all its predecessors have been executed. Edges are never stored, and real time only
//! requires a comparison with the earliest return among the waiting transactions.
//!
//! A transaction of unknown outcome counts only if a read saw a version that it installed. If it
//! was never observed, it can be removed from any serial order. The results of its own reads are
//! not known.
//!
//! Anomalies other than cycles are reported first: a read of an unwritten value, a read of an
//! aborted or intermediate version, or a transaction that contradicts itself. See [`AnomalyClass`].

pub mod anomaly;
pub mod judgement;
pub mod list_append;
pub mod read_write;
pub mod replay;

mod accesses;

pub use anomaly::{Anomaly, AnomalyClass, Dependency, Reason};
pub use list_append::{Ending, Inferred, ListOperation, Observed};
pub use read_write::VersionedOperation;

use super::isolation::adapter;
use crate::limits::ResourceLimits;
use crate::search::Shortage;

/// Marks a write whose version is unknown, in [`Access::version`].
pub const UNPLACED: u64 = u64::MAX;

/// Marks a transaction that never returned, in [`Transaction::returned`].
pub const NEVER: u64 = u64::MAX;

/// The kind of an access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// The transaction read a version.
    Read,
    /// The transaction installed a version.
    Write,
}

/// One access of a transaction to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The number of the version. Later versions of a key have greater numbers, and 0 is the state
    /// before the first write. The numbers may have gaps.
    pub version: u64,
    /// The key, numbered from 0.
    pub key: u32,
    /// Read or write.
    pub action: Action,
}

/// One transaction that took effect, or may have ([`Transactions::push`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The time of the invocation.
    pub invoked: u64,
    /// The time of the return, or [`NEVER`] if the outcome is unknown.
    pub returned: u64,
    /// The client.
    pub process: u32,
    /// The line number of the invocation in the input, or a position.
    pub line: u32,
    /// The end of this transaction's range in the list of accesses. The range begins where that of
    /// the previous transaction ends.
    end: u32,
}

/// A history of transactions with known versions. It takes 32 bytes for each transaction and 16 for
/// each access.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    list: Vec<Transaction>,
    accesses: Vec<Access>,
    /// The number of synthetic marker transactions at the end of `list`.
    markers: usize,
}

impl Transactions {
    /// Creates an empty history with capacity for the given numbers of transactions and accesses.
    #[must_use]
    pub fn with_capacity(transactions: usize, accesses: usize) -> Self {
        Self {
            list: Vec::with_capacity(transactions),
            accesses: Vec::with_capacity(accesses),
            markers: 0,
        }
    }

    /// Adds a transaction that took effect, with its accesses in their order.
    ///
    /// `returned` is [`NEVER`] for a transaction of unknown outcome whose effect was observed. Do
    /// not add aborted transactions, or those of unknown outcome whose effect was never observed.
    ///
    /// # Panics
    /// Panics if there are more than 2^32 accesses.
    pub fn push(
        &mut self,
        (process, line): (u32, u32),
        (invoked, returned): (u64, u64),
        accesses: impl IntoIterator<Item = Access>,
    ) {
        self.accesses.extend(accesses);
        let end = u32::try_from(self.accesses.len()).expect("2^32 accesses do not fit in memory");
        self.list.push(Transaction { invoked, returned, process, line, end });
    }

    /// Adds a synthetic transaction, which only orders other transactions.
    fn push_marker(&mut self, accesses: impl IntoIterator<Item = Access>) {
        self.push((0, 0), (0, NEVER), accesses);
        self.markers += 1;
    }

    /// Returns whether the transaction at position `at` is a synthetic marker. See [`list_append`].
    #[must_use]
    pub fn is_marker(&self, at: u32) -> bool {
        at as usize >= self.list.len() - self.markers
    }

    /// Returns the number of transactions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Returns whether there are no transactions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns all transactions, in the order in which they were added.
    #[must_use]
    pub fn list(&self) -> &[Transaction] {
        &self.list
    }

    /// The accesses of the transaction at that position, in their order.
    #[must_use]
    pub fn accesses(&self, at: usize) -> &[Access] {
        let start = if at == 0 { 0 } else { self.list[at - 1].end };
        &self.accesses[start as usize..self.list[at].end as usize]
    }

    /// Returns the accesses of each transaction in turn.
    pub(crate) fn each(&self) -> impl Iterator<Item = &[Access]> {
        (0..self.len()).map(|at| self.accesses(at))
    }

    /// Returns one more than the greatest key.
    pub(crate) fn key_count(&self) -> usize {
        self.accesses.iter().map(|it| it.key as usize + 1).max().unwrap_or(0)
    }

    /// Whether `earlier` returned strictly before `later` was invoked.
    fn precedes(&self, earlier: u32, later: u32) -> bool {
        self.list[earlier as usize].returned < self.list[later as usize].invoked
    }
}

/// Whether a serial order must respect real time, in addition to explaining the results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RealTime {
    /// Real time is ignored (serializability).
    Ignored,
    /// A transaction that returned strictly before another was invoked must come first (strict
    /// serializability).
    Respected,
}

/// The result of a serializability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A serial order exists. Holds the positions of the transactions in that order, which has been
    /// verified by replaying it.
    Legal(Vec<u32>),
    /// No serial order exists. The most severe anomaly is listed first.
    Illegal(Vec<Anomaly>),
    /// The verdict depends on a write whose version is unknown.
    Undecided {
        /// The position of the transaction that made the write.
        transaction: u32,
        /// The key of the write.
        key: u32,
    },
}

/// Decides whether there is a serial order of `transactions` that explains all reads.
///
/// # Panics
/// Panics if the order that was found does not replay, which indicates a bug in this crate.
#[must_use]
pub fn check(transactions: &Transactions, real_time: RealTime) -> Verdict {
    check_within(transactions, real_time, &ResourceLimits::ENDLESS).expect("it had all the time")
}

/// Like [`check`], within resource limits.
///
/// # Errors
/// Returns the resource that ran out.
///
/// # Panics
/// Panics if the order that was found does not replay, which indicates a bug in this crate.
pub fn check_within(
    transactions: &Transactions,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Verdict, Shortage> {
    let anomalies = accesses::anomalies(transactions);
    if !anomalies.is_empty() {
        return Ok(Verdict::Illegal(anomalies));
    }
    let mut order = match adapter::order_known_versions(transactions, real_time, limits)? {
        Ok(order) => order,
        Err(cycle) => return Ok(Verdict::Illegal(vec![cycle])),
    };
    if let Err(error) = replay::replay(transactions, &order, real_time) {
        // Only a write that could not be placed can hide a read's version.
        let (transaction, key) = first_unplaced(transactions)
            .unwrap_or_else(|| panic!("the serial order does not replay: {error}"));
        match adapter::order_all_versions(transactions, real_time, limits)? {
            Some(other) if replay::replay(transactions, &other, real_time).is_ok() => order = other,
            _ => return Ok(Verdict::Undecided { transaction, key }),
        }
    }
    order.retain(|at| !transactions.is_marker(*at));
    Ok(Verdict::Legal(order))
}

/// Checks transactions whose versions were inferred from values: see [`list_append::infer`] and [`read_write::infer`].
///
/// # Panics
/// Panics in the same case as [`check`].
#[must_use]
pub fn check_inferred(inferred: &Inferred, real_time: RealTime) -> Verdict {
    check_inferred_within(inferred, real_time, &ResourceLimits::ENDLESS)
        .expect("it had all the time")
}

/// Like [`check_inferred`], within resource limits.
///
/// # Errors
/// Returns the resource that ran out.
pub fn check_inferred_within(
    inferred: &Inferred,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Verdict, Shortage> {
    if inferred.anomalies.is_empty() {
        return check_within(&inferred.transactions, real_time, limits);
    }
    let mut anomalies = inferred.anomalies.clone();
    anomalies.sort_by_key(|anomaly| anomaly.class);
    Ok(Verdict::Illegal(anomalies))
}

fn first_unplaced(transactions: &Transactions) -> Option<(u32, u32)> {
    let position = transactions.accesses.iter().position(|it| it.version == UNPLACED)?;
    let owner = transactions.list.partition_point(|it| it.end as usize <= position);
    let owner = u32::try_from(owner).expect("ends are 32 bits");
    Some((owner, transactions.accesses[position].key))
}
