//! The properties of these models.
//!
//! * `GLOBAL-7` at rest, the replicas of a table have the same settings. Each setting has a value
//!   that a client has set and that no client has replaced since.
//! * `GLOBAL-8` at rest, every replica is active, and all replicas agree on the membership and hold
//!   the same items.
//! * `GLOBAL-9` a replica is removed only if a client has asked for that, or if its region does not
//!   have its table.
//! * `GLOBAL-10` a table is deleted only if it has no deletion protection, and only if a client has
//!   asked for that or the table is an incomplete copy. Its items must then exist in another
//!   region, unless a client has deleted a table in that table's own region and no other region is
//!   to stay. Deleting a table with a resource policy also needs the consent of its own region.
//! * `GLOBAL-11` at rest, a table that a client has deleted in its own region is gone, unless it is
//!   protected. A replica that was removed is gone too, unless it was silent, no other region
//!   stays, or its resource policy was not consulted.
//! * `GLOBAL-13` an incomplete copy never becomes an ordinary table, unless a client has asked it
//!   to remove another replica.
//! * `GLOBAL-14` no region lists a replica as active before that replica accepts writes.
//! * `GLOBAL-6` in every weakly fair run, the servers eventually finish their work.

use crate::region::{Region, Value, region_of};
use crate::{Action, REGIONS, Scenario, World};
use ringleader_protocols::global::State;
use stateright::Property;
use std::mem::discriminant;

pub(crate) fn invariants() -> Vec<Property<Scenario>> {
    vec![
        Property::always("GLOBAL-7", |model: &Scenario, world| {
            settings_agree(world) || !model.is_at_rest(world)
        }),
        Property::always("GLOBAL-8", |model: &Scenario, world| {
            replicas_agree(world) || !model.is_at_rest(world)
        }),
        Property::always("GLOBAL-11", |model: &Scenario, world| {
            unwanted_are_gone(world) || !model.is_at_rest(world)
        }),
        Property::always("GLOBAL-13", |_, world| ordinary_are_complete(world)),
        Property::always("GLOBAL-14", |_, world| active_take_writes(world)),
    ]
}

fn replicas(world: &World) -> impl Iterator<Item = &Region> {
    world.regions.iter().filter(|it| it.own().is_some())
}

fn settings_agree(world: &World) -> bool {
    let latest = &world.history.latest;
    replicas(world).all(|region| {
        let values = region.values();
        let has_such = |set: &Value| values.iter().any(|it| discriminant(it) == discriminant(set));
        values.is_subset(latest)
            && latest.iter().all(has_such)
            && replicas(world).all(|other| other.values() == values)
    })
}

fn replicas_agree(world: &World) -> bool {
    replicas(world).all(|region| {
        let view = &region.replication().unwrap().view;
        let agrees = |(id, _)| {
            let other = &world.regions[region_of(id)];
            view.state(id) == State::Active
                && other.own() == Some(id)
                && other.replication().is_some_and(|it| it.view.roll() == view.roll())
                && other.items == region.items
        };
        view.state(view.own) == State::Active && !view.is_alone() && view.peers().all(agrees)
    })
}

fn unwanted_are_gone(world: &World) -> bool {
    let history = &world.history;
    let has_successor =
        (0..REGIONS).any(|at| !history.is_unwanted[at] && world.regions[at].table.is_some());
    (0..REGIONS).filter(|&at| history.is_unwanted[at]).all(|at| {
        let region = &world.regions[at];
        let may_be_kept = !history.is_deleted_here[at]
            && (history.has_given_up
                || !has_successor
                || region.has_policy() && !history.has_consented);
        // If two replicas remove each other, both keep their tables, and those tables may later get
        // new replicas.
        let has_survived = history.has_removed_all && !history.is_deleted_here[at];
        region.table.is_none()
            || has_survived
            || region.own().is_none() && (region.is_protected() || may_be_kept)
    })
}

/// Checks `GLOBAL-13`: an ordinary table that was once a replica has item 0, which was written
/// before any replica existed. Such a table is recognized by its id, which is that of its replica.
fn ordinary_are_complete(world: &World) -> bool {
    let is_former_replica =
        |it: &&Region| it.own().is_none() && it.id().is_some_and(|id| id.0 >= 10);
    world.history.has_abandoned_copy
        || world.regions.iter().filter(is_former_replica).all(|it| it.items.contains(&0))
}

fn active_take_writes(world: &World) -> bool {
    let mut listed = replicas(world).flat_map(|it| it.replication().unwrap().view.peers());
    listed.all(|(id, it)| {
        let region = &world.regions[region_of(id)];
        it.state != State::Active || region.own() != Some(id) || region.is_active()
    })
}

/// Checks `GLOBAL-9` on one step.
pub(crate) fn removes_only_the_unwanted(
    _: &Scenario,
    before: &World,
    _: &Action,
    after: &World,
) -> bool {
    (0..REGIONS).all(|at| {
        let Some(old) = before.regions[at].replication() else { return true };
        let new = after.regions[at].replication();
        let has_dropped = |id| new.is_none_or(|it| it.view.state(id) == State::Removed);
        // A region that is itself being removed may forget all other regions.
        let is_excused = |id| {
            let region = region_of(id);
            after.history.is_unwanted[region]
                || after.history.is_unwanted[at] && new.is_none()
                || after.regions[region].own() != Some(id)
        };
        old.view.peers().all(|(id, _)| !has_dropped(id) || is_excused(id))
    })
}

/// Checks `GLOBAL-10` on one step.
pub(crate) fn deletes_only_what_may_go(
    _: &Scenario,
    before: &World,
    _: &Action,
    after: &World,
) -> bool {
    let history = &after.history;
    (0..REGIONS).all(|at| {
        let old = &before.regions[at];
        if old.id().is_none_or(|id| after.regions[at].id() == Some(id)) {
            return true;
        }
        let survives = |item| after.regions.iter().any(|it| it.items.contains(item));
        let stays =
            |other: usize| after.regions[other].own().is_some() && !history.is_unwanted[other];
        let is_asked = history.is_deleted_here[at]
            || history.is_unwanted[at] && (history.has_consented || !old.has_policy());
        let may_lose_items = history.is_deleted_here[at]
            || old.is_incomplete() && history.is_deleted_here.contains(&true);
        (is_asked || old.is_incomplete())
            && !old.is_protected()
            && (old.items.iter().all(survives) || may_lose_items && !(0..REGIONS).any(stays))
    })
}
