//! The events that clients and faults cause in the regions, and the history of those events that
//! the properties need.

use crate::region::{Order, Value, region_of};
use crate::{REGIONS, Scenario, World};
use ringleader_protocols::global::{MemberId, Removal};
use std::collections::BTreeSet;
use std::mem::discriminant;

/// An event of a script. The first field is always the region. A script waits until its next event
/// is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Event {
    /// Creates an ordinary table with the name of the global one.
    Create(usize),
    /// Writes a new item.
    Put(usize),
    /// Changes a shared setting, at this time on the region's clock.
    Set(usize, Value, u64),
    Protect(usize),
    /// Gives the table a resource policy.
    PutPolicy(usize),
    /// A client provisions this number of read units.
    Provision(usize, u64),
    /// Auto scaling provisions this number of read units.
    Scale(usize, u64),
    /// The region authorizes the removal of its replica, which a client has requested in another
    /// region.
    Consent(usize),
    DeleteTable(usize),
    /// The first region invites a new replica in the second region.
    Invite(usize, usize),
    /// The first region asks the replica in the second region to leave. Its queries about that
    /// replica's deletion protection and resource policy time out.
    Remove(usize, usize),
    /// The region is cut off from all others.
    Cut(usize),
    Restore(usize),
    /// The servers finish all their pending work. Used only in a scenario's `beginning`.
    Settle,
}

/// The history that the properties need in addition to the state of the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "each records an independent event")]
pub(crate) struct History {
    writes: u8,
    invitations: u8,
    /// The values that clients have set, except those that a client has seen and then replaced.
    pub(crate) latest: BTreeSet<Value>,
    /// For each region, whether a client in any region has asked for that region's table to be
    /// removed.
    pub(crate) is_unwanted: [bool; REGIONS],
    /// For each region, whether a client has sent a request to delete the table to that region
    /// itself.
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
    /// Applies an event. Returns `None` if the event is not possible in this state.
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
                if world.regions[other].table.is_some() {
                    return None;
                }
                history.invitations += 1;
                // A table that was kept after its removal becomes wanted again when it invites a
                // replica.
                history.is_unwanted[at] &= world.regions[at].own().is_some();
                (history.is_unwanted[other], history.is_deleted_here[other]) = (false, false);
                let fresh = |region| MemberId(10 * u64::from(history.invitations) + region as u64);
                world.peer_knows[at].iter_mut().for_each(|it| *it &= !(1 << other));
                (at, Order::Invite { own: fresh(at), member: fresh(other) })
            }
            Event::Remove(at, other) => {
                let view = &world.regions[at].replication()?.view;
                let member = view.peers().map(|it| it.0).find(|it| region_of(*it) == other)?;
                if view
                    .referral(member, |it| !world.is_cut[at] && !world.is_cut[region_of(it)])
                    .is_some()
                {
                    return None;
                }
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
