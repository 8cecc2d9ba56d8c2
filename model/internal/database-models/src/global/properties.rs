//! The properties of the global-table models. The view of region 0 decides which regions count as
//! members. In every scenario, region 0 leaves only if all regions do.

use super::Scenario;
use super::world::{Step, World, member_in, region_of};
use ringleader_protocols::global::{Stamp, State};
use stateright::Property;

impl World {
    fn state(&self, region: usize) -> State {
        match self.view(0) {
            Some(view) if region == 0 => view.state(view.own),
            Some(view) => view.state(member_in(region)),
            None if region == 0 => State::Active,
            None => State::Removed,
        }
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.regions.len()).filter(|it| !self.regions[*it].is_cut)
    }

    fn active(&self) -> impl Iterator<Item = usize> {
        self.running().filter(|it| self.state(*it) == State::Active)
    }

    /// Returns whether the regions are at rest. Two kinds of remaining work are ignored: sending to
    /// a region that is cut off, and work in a removed region whose sponsor has been given up.
    pub(super) fn is_at_rest(&self) -> bool {
        let is_orphan = |at: usize| {
            self.state(at) == State::Removed
                && self.view(at).is_some_and(|it| {
                    self.regions[region_of(it.members[&it.own].sponsor)].is_given_up
                })
        };
        self.steps().into_iter().all(|step| match step {
            Step::Send((at, _), to, _) => is_orphan(at) || self.regions[region_of(to)].is_cut,
            Step::Exchange(at, _) | Step::Reconcile(at) => is_orphan(at),
            Step::Follow(_) | Step::Sweep(_) | Step::Visit(..) => false,
        })
    }

    /// Returns whether the regions are at rest, and every table that has no other replicas left has
    /// become an ordinary table without stamps.
    pub(super) fn is_finished(&self) -> bool {
        let is_tidy = |at: usize| match self.view(at) {
            Some(view) => view.state(view.own) != State::Removed && view.peers().count() > 0,
            None => {
                self.regions[at].groups.iter().flat_map(|it| it.rows).all(|it| it.stamp.is_none())
            }
        };
        self.violated != Some("GLOBAL-6") && self.is_at_rest() && self.running().all(is_tidy)
    }
}

fn converges(model: &Scenario, world: &World) -> bool {
    let is_equal =
        |at| (0..model.keys).all(|key| world.row(at, key).item == world.row(0, key).item);
    let takes_part = |at: usize| !world.regions[at].is_wanted || world.state(at) == State::Active;
    (world.active().all(is_equal) && world.running().all(takes_part)) || !world.is_at_rest()
}

fn keeps_newest(model: &Scenario, world: &World) -> bool {
    let writers = || world.regions.iter().filter(|it| !it.is_cut && !it.is_given_up);
    let is_kept =
        |key| writers().all(|it| it.written[usize::from(key)] <= world.row(0, key).version);
    world.violated != Some("GLOBAL-2")
        && ((0..model.keys).all(is_kept) || !world.regions[0].is_wanted || !world.is_at_rest())
}

/// Checks `GLOBAL-5`. Every key has an item from the start, so an active region must have that item
/// or a later version.
fn is_complete(model: &Scenario, world: &World) -> bool {
    let is_written =
        |key: u8| world.regions.iter().any(|it| it.written[usize::from(key)] != Stamp::default());
    let has = |at, key| world.row(at, key).item.is_some() || (model.deletes() && is_written(key));
    world.regions.iter().any(|it| it.is_given_up)
        || world
            .active()
            .filter(|it| world.regions[*it].is_wanted)
            .all(|at| (0..model.keys).all(|key| has(at, key)))
}

pub(super) fn of(model: &Scenario) -> Vec<Property<Scenario>> {
    let mut all = vec![
        Property::always("GLOBAL-1", converges),
        Property::always("GLOBAL-2", keeps_newest),
        Property::always("GLOBAL-4", |_, world: &World| world.violated != Some("GLOBAL-4")),
        Property::sometimes("all events happen, and the regions come to rest", Scenario::is_over),
    ];
    if model.deletes() {
        all.push(Property::always("GLOBAL-3", |_, world: &World| {
            world.violated != Some("GLOBAL-3")
        }));
    }
    if model.invites() {
        all.push(Property::always("GLOBAL-5", is_complete));
    }
    all.extend(model.claim.map(|(name, holds)| Property::always(name, holds)));
    all
}
