//! The regions, and the steps that `impl/server/src/global` takes between them.

use super::group::{Batch, Group, Row, Source};
use super::{KEYS, Verdict};
use ringleader_core::global::{MemberId, Progress, Roll, Round, Stamp, State, View};
use std::sync::Arc;

/// A replica's id is its region's number plus a multiple of this.
pub(super) const IDS: u64 = 10;

pub(super) fn region_of(member: MemberId) -> usize {
    (member.0 % IDS) as usize
}

/// The id of a region's first replica.
pub(super) fn member_in(region: usize) -> MemberId {
    MemberId(IDS + region as u64)
}

/// A region and one of its groups.
pub(super) type Place = (usize, usize);

#[derive(Clone, Debug, Default, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Region {
    /// The home group comes first. Without a table there are none.
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) collector: Option<Arc<Collector>>,
    pub(super) is_cut: bool,
    has_relayed: bool,
    /// Whether a survey has found that it may delete its table.
    may_delete: bool,
    /// Whether it has a replica that nobody has asked to leave. Only properties read this and the next two.
    pub(super) is_wanted: bool,
    /// Whether it was removed for its silence, which gives up its undelivered writes.
    pub(super) is_given_up: bool,
    /// The stamp of its latest write to each key.
    pub(super) written: [Stamp; KEYS],
}

/// A batch whose sender has timed out or lost its leadership. It and its receipt arrive any number of times.
#[derive(Clone, Debug, Hash)]
pub(super) struct Late {
    from: Place,
    to: MemberId,
    batch: Batch,
    is_applied: bool,
}

/// A round in the memory of a home group's leader.
#[derive(Clone, Debug, Hash)]
pub(super) struct Collector {
    region: usize,
    round: Round,
    /// The groups that the present survey has yet to visit.
    left: Vec<Place>,
    survey: Option<(Roll, Progress)>,
    has_succeeded: bool,
}

impl Collector {
    pub(super) fn new(region: usize, time: u64) -> Self {
        Self {
            region,
            round: Round::new(time),
            left: Vec::new(),
            survey: None,
            has_succeeded: false,
        }
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct World {
    pub(super) regions: Vec<Region>,
    pub(super) late: Option<Late>,
    /// How many events of each script have happened.
    pub(super) done: [u8; 4],
    /// The property that a step has violated.
    pub(super) violated: Option<&'static str>,
}

/// What a server does by itself. Bare numbers are regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Step {
    /// A batch is read, applied and acknowledged.
    Send(Place, MemberId, Source),
    /// A partition gets its home group's view.
    Follow(Place),
    Sweep(Place),
    Exchange(usize, MemberId),
    Reconcile(usize),
    /// A region's round surveys a group, or raises its floor.
    Visit(usize, Place),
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
        self.owner(region, key).map(|it| self.group(it).row(key)).unwrap_or_default()
    }

    pub(super) fn view(&self, region: usize) -> Option<&Arc<View>> {
        self.regions[region].groups.first()?.view.as_ref()
    }

    pub(super) fn note(&mut self, verdict: Verdict) {
        self.violated = self.violated.or(verdict.err());
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        from == to || !(self.regions[from].is_cut || self.regions[to].is_cut)
    }

    /// The steps that may be possible.
    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (at, region) in self.regions.iter().enumerate().filter(|it| !it.1.is_cut) {
            for (number, group) in region.groups.iter().enumerate() {
                let place = (at, number);
                for (&peer, link) in &group.outbox.links {
                    if link.cursor < group.outbox.next {
                        steps.push(Step::Send(place, peer, Source::Log));
                    }
                    if !link.passes.is_empty() {
                        steps.push(Step::Send(place, peer, Source::Passes));
                    }
                }
                if group.view.as_ref() != self.view(at) {
                    steps.push(Step::Follow(place));
                }
                if group.has_obsolete_stamps() {
                    steps.push(Step::Sweep(place));
                }
            }
            let Some(view) = self.view(at) else { continue };
            for (peer, member) in view.peers() {
                let has_effect = if self.reaches(at, region_of(peer)) {
                    self.view(region_of(peer)).is_none_or(|it| it.members != view.members)
                } else {
                    member.state == State::Leaving
                        || (!region.has_relayed && view.peers().count() > 1)
                };
                if has_effect {
                    steps.push(Step::Exchange(at, peer));
                }
            }
            if view.state(view.own) == State::Leaving
                || view.peers().any(|it| it.1.state == State::Creating)
            {
                steps.push(Step::Reconcile(at));
            }
        }
        for collector in self.regions.iter().filter_map(|it| it.collector.as_ref()) {
            let left = self.unvisited(collector);
            // A region surveys itself last.
            let is_last = left.iter().all(|it| it.0 == collector.region);
            steps.extend(
                left.into_iter()
                    .filter(|it| is_last || it.0 != collector.region)
                    .map(|it| Step::Visit(collector.region, it)),
            );
        }
        steps
    }

    /// `None` if the step has to wait.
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
            Step::Reconcile(region) => self.reconcile(region)?,
            Step::Visit(region, place) => self.visit(region, place)?,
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

    fn exchange(&mut self, region: usize, peer: MemberId, keys: u8) -> Option<()> {
        let (view, there) = (Arc::clone(self.view(region)?), region_of(peer));
        let remove = |it: &mut View| it.advance(peer, State::Removed);
        if !self.reaches(region, there) {
            if view.state(peer) == State::Leaving {
                self.regions[there].is_given_up = true;
                return self.change_view(region, remove);
            }
            let number = self.group((region, 0)).outbox.relayed + 1;
            self.groups_mut(region).for_each(|it| it.outbox.relay(number, peer));
            self.regions[region].has_relayed = true;
            return Some(());
        }
        if self.regions[there].groups.is_empty()
            && let Some(first) = view.for_invited(peer)
        {
            self.regions[there].groups.push(Group::new(keys, None).into());
            self.regions[there].is_wanted = self.regions[region].is_wanted;
            self.group_mut((there, 0)).follow(Some(first.into()));
        }
        if let Some(other) = self.view(there).filter(|it| it.own == peer).cloned() {
            self.change_view(there, |it| it.merge(&view))?;
            return self.change_view(region, |it| it.merge(&other));
        }
        view.expects_table(peer).then(|| self.change_view(region, remove))?
    }

    fn progress(&self, place: Place) -> Option<Progress> {
        let (own, group) = (self.view(place.0)?.own, self.group(place));
        (group.outbox.own == own).then(|| group.outbox.progress(group.lock.is_some()))
    }

    fn reconcile(&mut self, region: usize) -> Option<()> {
        let (view, mut progress) = (Arc::clone(self.view(region)?), self.progress((region, 0))?);
        for group in 1..self.regions[region].groups.len() {
            progress = progress.and(&self.progress((region, group))?);
        }
        let mut result = None;
        for member in view.completed(&progress) {
            result = self.change_view(region, |it| it.advance(member, State::Active));
        }
        view.may_delete(&progress).then(|| self.regions[region].may_delete = true).or(result)
    }

    fn unvisited(&self, collector: &Collector) -> Vec<Place> {
        match self.view(collector.region) {
            Some(view) if collector.left.is_empty() => {
                view.peers().map(|it| it.0).chain([view.own]).map(|it| (region_of(it), 0)).collect()
            }
            Some(_) | None => collector.left.clone(),
        }
    }

    fn visit(&mut self, region: usize, place: Place) -> Option<()> {
        let mut collector = Arc::unwrap_or_clone(self.regions[region].collector.take()?);
        let time = collector.round.time;
        collector.left = self.unvisited(&collector);
        collector.left.retain(|it| *it != place);
        if place.1 == 0 {
            collector.left.extend((1..self.regions[place.0].groups.len()).map(|it| (place.0, it)));
        }
        if collector.has_succeeded {
            self.group_mut(place).outbox.raise_floor(time);
            self.regions[region].collector = (!collector.left.is_empty()).then(|| collector.into());
            return Some(());
        }
        let earlier = collector.survey.take();
        if self.reaches(region, place.0) && self.view(place.0).is_some() {
            self.group_mut(place).outbox.seal(time);
            let (roll, mut all) = match earlier {
                Some((roll, all)) => (roll, all.and(&self.progress(place)?)),
                None => (self.view(region)?.roll(), self.progress(place)?),
            };
            if !collector.left.is_empty() {
                // A round does not read these, so they need not tell states apart.
                (all.copied, all.drained) = Default::default();
                collector.survey = Some((roll, all));
            } else if collector.round.surveyed(&roll, &all) {
                (collector.has_succeeded, collector.left) = (true, vec![(region, 0)]);
            }
        } else {
            collector.left.clear();
        }
        self.regions[region].collector = Some(collector.into());
        Some(())
    }

    /// Epochs are only compared with that of a late receipt. Without one they need not tell states apart.
    pub(super) fn forget_epochs(&mut self) {
        for group in self.regions.iter_mut().flat_map(|it| &mut it.groups) {
            if self.late.is_none() && group.outbox.links.values().any(|it| it.epoch > 0) {
                Arc::make_mut(group).outbox.links.values_mut().for_each(|it| it.epoch = 0);
            }
        }
    }
}
