//! An admission server: the budgets of the tables that the ring assigns to it.
//!
//! Budgets are kept only in memory. A server that takes over a budget starts with empty buckets,
//! because the previous server may have granted all their tokens. A failover therefore loses the
//! burst pool, but never admits too much.
//!
//! Invariant `ADMIT-11`: over any time `T`, a table admits at most `rate * T + depth + R * b`, for
//! `R` leases of at most `b` tokens, however many routers and servers crash. Unpaid debt is in
//! addition to this bound.

use super::budget::{Budget, Plan};
use super::fleet::ServerSet;
use super::{Ask, Grant, SECOND};
use crate::keyspace::range::Token;
use alloc::collections::BTreeMap;
use ringleader_core::ids::Tick;

/// A budget as the driver's catalog describes it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Account<'a, K> {
    /// Identifies the budget.
    pub key: K,
    /// The budget's position on the hash ring.
    pub position: Token,
    /// Microseconds since the table was created.
    pub age: u64,
    /// The budget's current plan.
    pub plan: &'a Plan,
}

impl<'a, K> Account<'a, K> {
    /// An account with all its fields.
    pub fn new(key: K, position: Token, age: u64, plan: &'a Plan) -> Self {
        Self { key, position, age, plan }
    }
}

/// An admission server whose budgets have keys of type `K`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Server<K> {
    fleet: ServerSet,
    /// Each budget, with the time since which this server had been serving its position when the
    /// budget was created. A budget from an earlier time of service is discarded.
    budgets: BTreeMap<K, (Tick, Budget)>,
}

impl<K: Ord> Server<K> {
    /// A server without budgets.
    #[must_use]
    pub fn new(fleet: ServerSet) -> Self {
        Self { fleet, budgets: BTreeMap::new() }
    }

    /// Returns this server's view of all admission servers.
    #[must_use]
    pub fn fleet(&self) -> &ServerSet {
        &self.fleet
    }

    /// Returns this server's view of all admission servers mutably, for heartbeats and membership
    /// changes.
    pub fn fleet_mut(&mut self) -> &mut ServerSet {
        &mut self.fleet
    }

    /// Answers a router that wants tokens for the partition that holds `token`. `None` if this server does
    /// not serve the budget now.
    pub fn grant(
        &mut self,
        now: Tick,
        account: Account<'_, K>,
        token: Token,
        ask: &Ask,
    ) -> Option<Grant> {
        Some(self.budget(now, account)?.grant(now, token, ask))
    }

    /// The budget under its current plan, if this server serves it.
    pub fn budget(&mut self, now: Tick, account: Account<'_, K>) -> Option<&mut Budget> {
        let Account { key, position, age, plan } = account;
        let since = self.fleet.serving_since(now, position)?;
        let fresh = || {
            let served = now.0.saturating_sub(since.0);
            // A table that was created while this server was already serving has had no other
            // server, so it can safely start with an extra second of tokens.
            let idle = if age < served { age + SECOND } else { served };
            (since, Budget::new(now, plan.clone(), idle))
        };
        let entry = self.budgets.entry(key).or_insert_with(fresh);
        if entry.0 != since {
            *entry = fresh();
        }
        entry.1.replan(now, plan);
        Some(&mut entry.1)
    }

    /// Returns the budgets that this server has served.
    pub fn budgets(&self) -> impl Iterator<Item = (&K, &Budget)> {
        self.budgets.iter().map(|(key, (_, budget))| (key, budget))
    }

    /// Drops the budgets of deleted tables. `exists` must keep every budget that is in use, because
    /// a dropped budget would be recreated with fresh tokens.
    pub fn retain(&mut self, mut exists: impl FnMut(&K) -> bool) {
        self.budgets.retain(|key, _| exists(key));
    }
}
