//! The events that clients, operators and faults cause in the regions.

use super::group::Group;
use super::leader::Collector;
use super::world::{IDS, Step, World, member_in};
use ringleader_protocols::global::{MemberId, State, View};

/// A limit on the number of turns, higher than any correct scenario needs to come to rest.
const TURNS_MAX: usize = 32;

/// An event of a script. The first field is always the region. For a write, the next fields are the
/// key and the time on that region's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// Writes a value that depends on the region and the clock.
    Put(usize, u8, u8),
    Delete(usize, u8, u8),
    Increment(usize, u8, u8),
    /// Deletes an item that still has its first value.
    Expire(usize, u8),
    /// A transaction locks a key, for the next write.
    Lock(usize, u8),
    /// A transaction writes all keys, at this time on the region's clock.
    PutAll(usize, u8),
    /// The home group drops its backlogs, and resends its items instead.
    Shed(usize),
    /// Like `Shed`, but by the rule of feature level 7, which queues the resend until the running
    /// passes have ended.
    ShedInTurn(usize),
    Split(usize),
    /// A round begins, which tries to raise the floor to this time.
    Collect(usize, u64),
    /// The first region invites a new replica in the second region.
    Invite(usize, usize),
    /// The first region asks the replica in the second region to leave.
    Remove(usize, usize),
    /// The region stops, possibly forever.
    Cut(usize),
    Restore(usize),
    /// The first region exchanges views with the second. Used only in a scenario's `beginning`.
    Tell(usize, usize),
    /// The servers finish all their pending work. Used only in a scenario's `beginning`.
    Settle,
}

impl World {
    /// Applies an event. Returns `None` if the event is not possible in this state.
    pub(super) fn undergo(&mut self, event: Event, keys: u8) -> Option<()> {
        match event {
            Event::Put(region, key, now) => {
                self.write(region, key, Some(10 * now + u8::try_from(region).ok()?), Some(now))?;
            }
            Event::Delete(region, key, now) => self.write(region, key, None, Some(now))?,
            Event::Increment(region, key, now) => {
                self.write(region, key, Some(self.row(region, key).item? + 1), Some(now))?;
            }
            Event::Expire(region, key) => {
                self.row(region, key).item.filter(|it| *it <= 1)?;
                self.owner(region, key).filter(|it| self.group(*it).outbox.may_expire())?;
                self.write(region, key, None, None)?;
            }
            Event::Lock(region, key) => {
                let owner =
                    self.owner(region, key).filter(|it| !self.group(*it).outbox.is_closed)?;
                self.group_mut(owner).lock = Some(key);
            }
            Event::PutAll(region, now) => {
                (0..keys).try_for_each(|key| self.undergo(Event::Put(region, key, now), keys))?;
            }
            Event::Shed(region) => {
                let home = self.groups_mut(region).next()?;
                home.outbox.shed(0);
                home.trim();
            }
            Event::ShedInTurn(region) => {
                let home = self.groups_mut(region).next()?;
                home.outbox.shed_in_turn(0);
                home.trim();
            }
            Event::Split(region) => {
                let child = self.groups_mut(region).next()?.split();
                self.regions[region].groups.push(child.into());
            }
            Event::Collect(region, time) if self.regions[region].collector.is_none() => {
                self.regions[region].collector = Some(Collector::new(time).into());
            }
            Event::Collect(..) => return None,
            Event::Invite(region, other) => self.invite(region, other)?,
            Event::Remove(region, other) => {
                self.change_view(region, |it| it.advance(member_in(other), State::Leaving))?;
                self.regions[other].is_wanted = false;
            }
            Event::Cut(region) => self.regions[region].is_cut = true,
            Event::Restore(region) => self.regions[region].is_cut = false,
            Event::Tell(region, other) => {
                self.take(Step::Exchange(region, member_in(other)), keys)?;
            }
            Event::Settle => {
                for _ in 0..TURNS_MAX {
                    for step in self.steps() {
                        let mut next = self.clone();
                        if self.steps().contains(&step) && next.take(step, keys).is_some() {
                            *self = next;
                        }
                    }
                }
            }
        }
        Some(())
    }

    fn write(&mut self, region: usize, key: u8, item: Option<u8>, now: Option<u8>) -> Option<()> {
        let group = self.group_mut(self.owner(region, key)?);
        let may_write = group.lock.take_if(|it| *it == key).is_some() || !group.outbox.is_closed;
        let verdict = may_write.then(|| group.write(key, item, now.map(u64::from)))?;
        self.regions[region].written[usize::from(key)] = self.row(region, key).version;
        self.note(verdict);
        Some(())
    }

    fn invite(&mut self, region: usize, other: usize) -> Option<()> {
        let Group { view, outbox, .. } = &**self.regions[region].groups.first()?;
        let (is_first, sealed) = (view.is_none(), outbox.sealed);
        let fresh = member_in(region).max(MemberId(outbox.own.0 + IDS));
        let mut view = view.as_deref().cloned().unwrap_or_else(|| View::new(fresh, String::new()));
        (view.state(view.own) == State::Active)
            .then(|| view.invite(member_in(other), String::new(), sealed))?;
        self.group_mut((region, 0)).follow(Some(view.into()));
        if is_first {
            // The table is becoming global, so restart the order of its writes from whichever
            // stamps remain.
            self.regions.iter_mut().for_each(|it| it.written = Default::default());
            for row in self.groups_mut(region).flat_map(|it| &mut it.rows) {
                row.version = row.stamp.unwrap_or_default();
            }
        }
        Some(())
    }
}
