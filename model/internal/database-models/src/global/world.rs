//! The regions, and the steps that their servers take.

use super::group::{Batch, Group, Row, Source};
use super::leader::Collector;
use super::{KEYS, Verdict};
use ringleader_protocols::global::coordinator::Duty;
use ringleader_protocols::global::{MemberId, Stamp, State, View};
use std::sync::Arc;

/// The spacing of replica ids. A replica's id is twice its region's number plus a multiple of this
/// value. Like the server's random ids, no two are adjacent.
pub(super) const IDS: u64 = 10;

pub(super) fn region_of(member: MemberId) -> usize {
    (member.0 % IDS / 2) as usize
}

/// Returns the id of a region's first replica.
pub(super) fn member_in(region: usize) -> MemberId {
    MemberId(IDS + 2 * region as u64)
}

/// A region and one of its groups.
pub(super) type Place = (usize, usize);

#[derive(Clone, Debug, Default, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Region {
    /// The region's groups, starting with the home group. Empty if the region has no table.
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) collector: Option<Arc<Collector>>,
    pub(super) is_cut: bool,
    pub(super) has_relayed: bool,
    /// Whether a survey has found that the region may delete its table.
    pub(super) may_delete: bool,
    /// Whether the region has a replica that has not been asked to leave. Only the properties read
    /// this field and the next two.
    pub(super) is_wanted: bool,
    /// Whether the region was removed for being silent, in which case its undelivered writes are
    /// lost.
    pub(super) is_given_up: bool,
    /// The stamp of the region's latest write to each key.
    pub(super) written: [Stamp; KEYS],
}

/// A batch whose sender has timed out or lost its leadership. The batch and its receipt may each
/// arrive any number of times.
#[derive(Clone, Debug, Hash)]
pub(super) struct Late {
    from: Place,
    to: MemberId,
    batch: Batch,
    is_applied: bool,
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct World {
    pub(super) regions: Vec<Region>,
    pub(super) late: Option<Late>,
    /// The number of events of each script that have happened.
    pub(super) done: [u8; 4],
    /// The property that a step has violated.
    pub(super) violated: Option<&'static str>,
}

/// A step that a server takes on its own initiative. A plain `usize` field is a region, unless
/// stated otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// A batch is read, applied and acknowledged.
    Send(Place, MemberId, Source),
    /// A partition gets its home group's view.
    Follow(Place),
    Sweep(Place),
    Exchange(usize, MemberId),
    Reconcile(usize),
    /// A region's round surveys a group, or raises its floor. The second number chooses among the groups that are left.
    Visit(usize, usize),
}

impl World {
    pub(super) fn group(&self, (region, group): Place) -> &Group {
        &self.regions[region].groups[group]
    }

    pub(super) fn group_mut(&mut self, (region, group): Place) -> &mut Group {
        Arc::make_mut(&mut self.regions[region].groups[group])
    }

    pub(super) fn groups_mut(&mut self, region: usize) -> impl Iterator<Item = &mut Group> {
        self.regions[region].groups.iter_mut().map(Arc::make_mut)
    }

    pub(super) fn owner(&self, region: usize, key: u8) -> Option<Place> {
        Some((region, self.regions[region].groups.iter().position(|it| it.keys.contains(&key))?))
    }

    pub(super) fn row(&self, region: usize, key: u8) -> Row {
        self.owner(region, key).map_or_default(|it| self.group(it).row(key))
    }

    pub(super) fn view(&self, region: usize) -> Option<&Arc<View>> {
        self.regions[region].groups.first()?.view.as_ref()
    }

    pub(super) fn note(&mut self, verdict: Verdict) {
        self.violated = self.violated.or(verdict.err());
    }

    pub(super) fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || !(self.regions[from].is_cut || self.regions[to].is_cut)
    }

    /// Returns the candidate steps. Some of them may turn out not to be possible yet.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (at, region) in self.regions.iter().enumerate().filter(|it| !it.1.is_cut) {
            for (number, group) in region.groups.iter().enumerate() {
                let place = (at, number);
                let duties = Duty::all(&group.outbox, group.view.as_deref(), number == 0);
                steps.extend(duties.into_iter().filter_map(|it| self.step_of(place, it)));
                if group.view.as_ref() != self.view(at) {
                    steps.push(Step::Follow(place));
                }
                if group.has_obsolete_stamps() {
                    steps.push(Step::Sweep(place));
                }
            }
        }
        for (at, region) in self.regions.iter().enumerate() {
            let choices = region.collector.as_ref().map_or(0, |it| it.choices());
            steps.extend((0..choices).map(|it| Step::Visit(at, it)));
        }
        steps
    }

    /// Returns the step for a duty, or `None` if the duty would change nothing. Rounds are started
    /// by scripts and not here, and each region relays at most once.
    fn step_of(&self, place @ (at, _): Place, duty: Duty) -> Option<Step> {
        match duty {
            Duty::SendLog(peer) => Some(Step::Send(place, peer, Source::Log)),
            Duty::SendPasses(peer) => Some(Step::Send(place, peer, Source::Passes)),
            Duty::Exchange(peer) => {
                let view = self.view(at)?;
                let has_effect = if self.reaches(at, region_of(peer)) {
                    self.view(region_of(peer)).is_none_or(|it| it.members != view.members)
                } else {
                    view.state(peer) == State::Leaving
                        || (!self.regions[at].has_relayed && view.peers().count() > 1)
                };
                has_effect.then_some(Step::Exchange(at, peer))
            }
            Duty::Reconcile => self.view(at)?.is_changing().then_some(Step::Reconcile(at)),
            Duty::Tidy | Duty::Shift | Duty::Collect => None,
        }
    }

    /// Takes a step. Returns `None` if the step is not possible yet.
    pub(super) fn take(&mut self, step: Step, keys: u8) -> Option<()> {
        match step {
            Step::Send(from, to, source) => {
                let batch = self.group(from).read(to, source)?;
                self.deliver(from, to, &batch)?;
                self.acknowledge(from, to, &batch);
            }
            Step::Follow(place) => {
                let view = self.view(place.0).cloned();
                self.group_mut(place).follow(view);
            }
            Step::Sweep(place) => self.group_mut(place).sweep(),
            Step::Exchange(region, peer) => self.exchange(region, peer, keys)?,
            Step::Reconcile(region) if self.regions[region].may_delete => {
                self.regions[region].groups.clear();
            }
            Step::Reconcile(region) => self.reconcile(region, keys)?,
            Step::Visit(region, choice) => self.visit(region, choice)?,
        }
        Some(())
    }

    fn deliver(&mut self, from: Place, to: MemberId, batch: &Batch) -> Option<()> {
        let Some((key, row)) = batch.record else { return Some(()) };
        let owner = self.owner(region_of(to), key).filter(|it| self.reaches(from.0, it.0))?;
        let Group { outbox, lock, .. } = self.group(owner);
        let is_taken = outbox.own == to
            && outbox.listens_to(self.group(from).outbox.own)
            && *lock != Some(key);
        let verdict = is_taken.then(|| self.group_mut(owner).apply(key, row))?;
        self.note(verdict);
        Some(())
    }

    fn acknowledge(&mut self, from: Place, to: MemberId, batch: &Batch) {
        let group = self.group_mut(from);
        group.outbox.acknowledge(to, &batch.receipt);
        group.trim();
    }

    pub(super) fn fail_over(&mut self, from: Place, to: MemberId, source: Source) -> Option<()> {
        let batch = self.group(from).read(to, source)?;
        self.late = Some(Late { from, to, batch, is_applied: false });
        Some(())
    }

    pub(super) fn deliver_late(&mut self) -> Option<()> {
        let late = self.late.take()?;
        self.deliver(late.from, late.to, &late.batch)?;
        self.late = Some(Late { is_applied: true, ..late });
        Some(())
    }

    pub(super) fn acknowledge_late(&mut self) -> Option<()> {
        let late = self.late.clone().filter(|it| it.is_applied)?;
        self.acknowledge(late.from, late.to, &late.batch);
        Some(())
    }

    pub(super) fn change_view(
        &mut self,
        region: usize,
        change: impl FnOnce(&mut View),
    ) -> Option<()> {
        let mut view = View::clone(self.view(region)?);
        change(&mut view);
        if view.is_alone() && view.state(view.own) == State::Leaving {
            self.regions[region].groups.clear();
        } else if view != **self.view(region)? {
            self.group_mut((region, 0)).follow((!view.is_alone()).then(|| view.into()));
        }
        Some(())
    }

    /// Resets the epochs of all links unless a batch is late. Epochs are only ever compared with
    /// the epoch of a late receipt, so resetting them merges equivalent states.
    pub(super) fn forget_epochs(&mut self) {
        for group in self.regions.iter_mut().flat_map(|it| &mut it.groups) {
            if self.late.is_none() && group.outbox.links.values().any(|it| it.epoch > 0) {
                Arc::make_mut(group).outbox.links.values_mut().for_each(|it| it.epoch = 0);
            }
        }
    }
}
