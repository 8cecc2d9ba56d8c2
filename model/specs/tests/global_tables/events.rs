//! What clients and faults do to the regions, and what the properties remember of that.

use crate::region::{Order, Value, region_of};
use crate::{REGIONS, Scenario, World};
use ringleader_core::global::{MemberId, Removal};
use std::collections::BTreeSet;
use std::mem::discriminant;

/// The first number is the region. A script waits until its next event is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Event {
    /// Creates an ordinary table with the name of the global one.
    Create(usize),
    /// Writes a new item.
    Put(usize),
    /// Changes a shared setting, with the region's clock.
    Set(usize, Value, u64),
    Protect(usize),
    /// Gives the table a resource policy.
    PutPolicy(usize),
    /// A client provisions so many read units.
    Provision(usize, u64),
    /// Auto scaling does that.
    Scale(usize, u64),
    /// The region authorizes the removal of its replica, which a client has asked for in another.
    Consent(usize),
    DeleteTable(usize),
    /// Adds a replica in the second region.
    Invite(usize, usize),
    /// Asks the replica in the second region to leave. The questions about its protection and its policy time out.
    Remove(usize, usize),
    /// The region reaches no other.
    Cut(usize),
    Restore(usize),
    /// For a scenario's beginning: the servers finish their work.
    Settle,
}

/// What has happened, apart from the state of the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each records an independent event")]
pub(crate) struct History {
    writes: u8,
    invitations: u8,
    /// The values that clients have set, unless a client has replaced them knowingly.
    pub(crate) latest: BTreeSet<Value>,
    /// For each region, whether a client has asked for its table to go, here or in another region.
    pub(crate) is_unwanted: [bool; REGIONS],
    /// For each region, whether a client has asked that very region to delete its table.
    pub(crate) is_deleted_here: [bool; REGIONS],
    /// Whether a client has asked an incomplete replica to remove another.
    pub(crate) has_abandoned_copy: bool,
    /// Whether clients have asked all replicas to leave, so that none had a successor.
    pub(crate) has_removed_all: bool,
    /// Whether a region has authorized its own removal.
    pub(crate) has_consented: bool,
    /// Whether a region has removed a silent one.
    pub(crate) has_given_up: bool,
}

impl Scenario {
    /// `None` if the event is not possible now.
    pub(crate) fn undergo(&self, world: &mut World, event: Event) -> Option<()> {
        let history = &mut world.history;
        let (at, order) = match event {
            Event::Create(at) => (at, Order::Create(u8::try_from(at).ok()?)),
            Event::Put(at) => {
                history.writes += 1;
                (at, Order::Put(history.writes - 1))
            }
            Event::Set(at, value, now) => {
                let seen = world.regions[at].values();
                history
                    .latest
                    .retain(|it| discriminant(it) != discriminant(&value) || !seen.contains(it));
                history.latest.insert(value);
                (at, Order::Set(value, now))
            }
            Event::Protect(at) => (at, Order::Protect),
            Event::PutPolicy(at) => (at, Order::PutPolicy),
            Event::Provision(at, units) => (at, Order::Provision(units)),
            Event::Scale(at, units) => (at, Order::Scale(units)),
            Event::Consent(at) => {
                let own = world.regions[at].own()?;
                (history.is_unwanted[at], history.has_consented) = (true, true);
                (at, Order::Remove(own, Removal::Dismiss(own)))
            }
            Event::DeleteTable(at) => {
                (history.is_unwanted[at], history.is_deleted_here[at]) = (true, true);
                (at, Order::DeleteTable)
            }
            Event::Invite(at, other) => {
                // The server first asks the other region whether the name is free.
                world.regions[other].table.is_none().then_some(())?;
                history.invitations += 1;
                // A table that was kept is wanted again.
                history.is_unwanted[at] &= world.regions[at].own().is_some();
                (history.is_unwanted[other], history.is_deleted_here[other]) = (false, false);
                let fresh = |region| MemberId(10 * u64::from(history.invitations) + region as u64);
                world.peer_knows[at].iter_mut().for_each(|it| *it &= !(1 << other));
                (at, Order::Invite { own: fresh(at), member: fresh(other) })
            }
            Event::Remove(at, other) => {
                let view = &world.regions[at].replication()?.view;
                let member = view.peers().map(|it| it.0).find(|it| region_of(*it) == other)?;
                (!view.may_end_before(member)).then_some(())?;
                history.is_unwanted[other] = true;
                history.has_removed_all |= history.is_unwanted[at]
                    && view.peers().all(|it| history.is_unwanted[region_of(it.0)]);
                history.has_abandoned_copy |= world.regions[at].is_incomplete();
                (at, Order::Remove(view.own, Removal::Dismiss(member)))
            }
            Event::Cut(at) | Event::Restore(at) => {
                world.is_cut[at] = event == Event::Cut(at);
                return Some(());
            }
            Event::Settle => {
                self.settle(world);
                return Some(());
            }
        };
        self.order(world, at, order)
    }
}
