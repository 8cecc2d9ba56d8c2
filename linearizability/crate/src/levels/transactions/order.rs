//! Finds a serial order by executing each transaction as soon as all its predecessors have been
//! executed (Kahn 1962, "Topological sorting of large networks").
//!
//! The dependencies are never stored as edges. A read waits until its version is *installed*. A
//! write waits until the previous version is installed and all its readers have been executed.
//!
//! Transactions are visited in the order of their invocation, in which most can be executed
//! immediately. A blocked transaction joins the wait list of the version that blocks it, and
//! resumes at the same access when that version changes. Each access is therefore examined only a
//! few times, and each time touches one memory location. Those memory accesses dominate the running
//! time.
//!
//! To respect real time, it is enough to know the earliest return among the waiting transactions. A
//! transaction that has not been visited yet was invoked later than the current one, so it cannot
//! precede the current one.
//!
//! Run in reverse ([`Way::Backward`]), the same algorithm removes the transactions that have no
//! remaining successor.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::versions::{FETCHED, INNER, NO_TRANSACTION, Versions, number};
use super::{Action, NEVER, RealTime, Transactions};
use crate::limits::ResourceLimits;
use crate::search::Shortage;

/// The direction in which transactions are processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// A transaction is processed after its predecessors.
    Forward,
    /// A transaction is processed after its successors.
    Backward,
}

impl Way {
    /// The time at which the transaction begins, seen in this direction.
    fn begins(self, transactions: &Transactions, at: u32) -> u64 {
        let transaction = &transactions.list()[at as usize];
        match self {
            Self::Forward => transaction.invoked,
            Self::Backward => !transaction.returned,
        }
    }

    /// Returns the time at which the transaction ends, seen in this direction.
    fn ends(self, transactions: &Transactions, at: u32) -> u64 {
        let transaction = &transactions.list()[at as usize];
        match self {
            Self::Forward => transaction.returned,
            Self::Backward => !transaction.invoked,
        }
    }
}

/// The state of one pass that executes transactions in one direction.
struct Execution<'a> {
    transactions: &'a Transactions,
    versions: &'a mut Versions,
    way: Way,
    done: Vec<bool>,
    /// For each waiting transaction, the next transaction in the same version's wait list.
    neighbour: Vec<u32>,
    /// For each waiting transaction, the number of its accesses that are known not to be blocked.
    ready: Vec<u32>,
    /// The transactions that were woken and must be examined again.
    woken: Vec<u32>,
    /// The end times of the transactions that have had to wait. Entries of finished transactions
    /// are removed lazily.
    ends: BinaryHeap<Reverse<(u64, u32)>>,
    /// The executed transactions, in order.
    order: Vec<u32>,
}

/// Executes the transactions that are not yet `done` in the given direction, until all remaining
/// ones are blocked.
///
/// Returns the executed transactions in order, and the updated `done` flags.
pub(super) fn take(
    transactions: &Transactions,
    versions: &mut Versions,
    (way, done): (Way, Vec<bool>),
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<(Vec<u32>, Vec<bool>), Shortage> {
    let arrivals = arrivals(transactions, way, &done);
    if way == Way::Backward {
        versions.clear_waiters(); // the waiters of the forward pass do not apply to this one
    }
    let mut execution = Execution {
        transactions,
        versions,
        way,
        done,
        neighbour: vec![0; transactions.len()],
        ready: vec![0; transactions.len()],
        woken: Vec::new(),
        ends: BinaryHeap::new(),
        order: Vec::with_capacity(arrivals.len()),
    };
    for (step, at) in arrivals.iter().copied().enumerate() {
        limits.look_at(step)?;
        if step % FETCHED == 0 {
            for next in arrivals[step..].iter().take(FETCHED) {
                let range = transactions.range(*next as usize);
                execution.versions.fetch(&execution.versions.place[range]);
            }
        }
        let begins = way.begins(transactions, at);
        if real_time == RealTime::Respected && execution.horizon() < begins {
            break; // the same holds for all later ones, and no remaining transaction can change it
        }
        execution.advance(at, 0);
        while let Some(woken) = execution.woken.pop() {
            execution.advance(woken, execution.ready[woken as usize]);
        }
    }
    Ok((execution.order, execution.done))
}

/// Returns the transactions that are not done, sorted by the time at which they begin. In this
/// order, few of them have to wait.
fn arrivals(transactions: &Transactions, way: Way, done: &[bool]) -> Vec<u32> {
    let open = |at: &u32| !done[*at as usize];
    let mut arrivals: Vec<u32> = (0..number(transactions.len())).filter(open).collect();
    let begins = |at: &u32| way.begins(transactions, *at);
    if !arrivals.is_sorted_by_key(begins) {
        arrivals.sort_by_key(begins);
    }
    arrivals
}

impl Execution<'_> {
    /// Returns the earliest end time among the waiting transactions.
    fn horizon(&mut self) -> u64 {
        while let Some(Reverse((end, at))) = self.ends.peek() {
            if !self.done[*at as usize] {
                return *end;
            }
            self.ends.pop();
        }
        NEVER
    }

    /// Examines a transaction's accesses, starting at index `ready`. Executes the transaction if
    /// none is blocked, and otherwise makes it wait.
    fn advance(&mut self, at: u32, ready: u32) {
        let range = self.transactions.range(at as usize);
        let rest = range.start + ready as usize..range.end;
        for position in rest {
            if let Some(version) = self.obstacle(at, position) {
                self.wait(at, number(position - range.start), version);
                return;
            }
        }
        self.take(at);
    }

    /// Returns the version that the access at `position` must wait for, if any.
    fn obstacle(&self, owner: u32, position: usize) -> Option<u32> {
        let place = self.versions.place[position];
        if place == INNER {
            return None;
        }
        let is_write = self.transactions.accesses[position].action == Action::Write;
        let versions = &self.versions.list;
        let open = |installer: u32| installer != NO_TRANSACTION && !self.done[installer as usize];
        match (self.way, is_write) {
            (Way::Forward, false) => open(versions[place as usize].installer).then_some(place),
            (Way::Forward, true) => {
                let before = &versions[place as usize - 1];
                let waits = open(before.installer) || before.readers > 0;
                (before.installer != owner && waits).then_some(place - 1)
            }
            (Way::Backward, _) => {
                if is_write && versions[place as usize].readers > 0 {
                    return Some(place);
                }
                let next = self.versions.next_installer(place, owner)?;
                open(next).then_some(place + 1)
            }
        }
    }

    fn wait(&mut self, at: u32, ready: u32, version: u32) {
        let end = self.way.ends(self.transactions, at);
        self.ends.push(Reverse((end, at)));
        self.ready[at as usize] = ready;
        let waiting = &mut self.versions.list[version as usize].waiting;
        self.neighbour[at as usize] = std::mem::replace(waiting, at);
    }

    /// Wakes the transactions that wait for the version.
    fn wake(&mut self, version: u32) {
        let waiting = &mut self.versions.list[version as usize].waiting;
        let mut next = std::mem::replace(waiting, NO_TRANSACTION);
        while next != NO_TRANSACTION {
            self.woken.push(next);
            next = self.neighbour[next as usize];
        }
    }

    fn take(&mut self, owner: u32) {
        self.done[owner as usize] = true;
        self.order.push(owner);
        for position in self.transactions.range(owner as usize) {
            let place = self.versions.place[position];
            if place == INNER {
                continue;
            }
            if self.transactions.accesses[position].action == Action::Write {
                self.wake(place);
            } else if self.versions.next_installer(place, NO_TRANSACTION) != Some(owner) {
                let readers = &mut self.versions.list[place as usize].readers;
                *readers -= 1;
                if *readers == 0 {
                    self.wake(place);
                }
            }
        }
    }
}
