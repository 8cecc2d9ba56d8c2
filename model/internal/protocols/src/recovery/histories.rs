//! Chooses one history if the survivors hold two.
//!
//! A majority that starts from old disks writes a second history. It splits tables again, perhaps
//! elsewhere, and assigns the same group ids again. A node that has kept its disk still holds the
//! first history. Continuing each group from its latest log would combine parents of one history
//! with children of the other, and leave keys with no owner or with two.
//!
//! So the outdated nodes and the other nodes form two *sides*, and the side that is ahead in more
//! groups is chosen for all groups. The replicas that do not belong to the chosen history are
//! *strangers*, which a recovery deletes before it does anything else.

use super::fates::{Fate, fates};
use super::holding::{Part, PartId, RangeReports, Source, parts};
use crate::host::GroupId;
use crate::keyspace::range::{KeyRange, covers_once};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use ringleader_core::ids::LogEnd;

/// A surviving replica that holds its group's state.
#[derive(Clone, Debug)]
pub struct Holder<'a> {
    /// The replica's group.
    pub group: GroupId,
    /// The last entry of its log.
    pub end: LogEnd,
    /// Whether an operator has kept its node's store although it is outdated.
    pub is_outdated: bool,
    /// What it holds.
    pub parts: Vec<Part<'a>>,
}

/// The table or index of a partition, and the range with which it began. No split changes either.
type Origin<'a> = (Source<'a>, KeyRange);

/// One table or index in one group. The last field tells indexes of the same name apart.
type Parent<'a> = (GroupId, Source<'a>, Option<u64>);

/// What the replicas that are kept so far say about the forks.
#[derive(Default)]
struct History<'a> {
    origins: BTreeMap<GroupId, Origin<'a>>,
    forks: BTreeMap<Parent<'a>, Vec<(GroupId, KeyRange)>>,
    /// For each group, whether the replicas that are kept are the outdated ones.
    sides: BTreeMap<GroupId, bool>,
    /// The ranges that the kept replicas own.
    owned: BTreeMap<Source<'a>, Vec<KeyRange>>,
}

impl<'a> Holder<'a> {
    /// Returns the origin of the replica's own partition, and those of its children.
    fn origins(&self) -> impl Iterator<Item = (GroupId, Origin<'a>)> {
        self.parts.iter().flat_map(|part| {
            let own = part.first_range().filter(|_| !self.group.is_home());
            let children = part.children.iter().map(|it| (it.0, it.1.range));
            let all = own.map(|range| (self.group, range)).into_iter().chain(children);
            all.map(move |(group, range)| (group, (part.source, range)))
        })
    }

    /// Returns the children of each part, oldest first. An index without a serial number is left out,
    /// because a later index may have taken its name.
    fn forks(&self) -> impl Iterator<Item = (Parent<'a>, Vec<(GroupId, KeyRange)>)> {
        let known =
            self.parts.iter().filter(|it| it.source.1.is_none() || it.index_serial.is_some());
        known.map(|part| {
            let children = part.children.iter().map(|it| (it.0, it.1.range)).collect();
            ((self.group, part.source, part.index_serial), children)
        })
    }

    fn owned(&self) -> impl Iterator<Item = (Source<'a>, KeyRange)> {
        self.parts.iter().filter_map(|it| Some((it.source, it.owned?.range)))
    }
}

impl<'a> History<'a> {
    /// Returns whether a replica can be an earlier or a later state of this history.
    fn admits(&self, holder: &Holder<'a>) -> bool {
        self.sides.get(&holder.group).is_none_or(|&it| it == holder.is_outdated)
            && holder.origins().all(|(id, own)| self.origins.get(&id).is_none_or(|it| *it == own))
            && holder.forks().all(|(parent, own)| {
                self.forks.get(&parent).is_none_or(|it| it.iter().zip(&own).all(|(a, b)| a == b))
            })
    }

    /// Returns whether a kept replica owns any key of this one.
    fn overlaps(&self, holder: &Holder<'a>) -> bool {
        holder.owned().any(|(source, range)| {
            self.owned.get(&source).is_some_and(|all| all.iter().any(|it| it.overlaps(range)))
        })
    }

    fn add(&mut self, holder: &Holder<'a>) {
        self.sides.insert(holder.group, holder.is_outdated);
        self.origins.extend(holder.origins());
        for (parent, children) in holder.forks() {
            let known = self.forks.entry(parent).or_default();
            known.extend(children.into_iter().skip(known.len()));
        }
        holder
            .owned()
            .for_each(|(source, range)| self.owned.entry(source).or_default().push(range));
    }
}

/// Returns whether the outdated side has the later log in more groups than the other side has.
fn is_outdated_side_ahead(holders: &[Holder<'_>]) -> bool {
    let mut ends = BTreeMap::<GroupId, [Option<LogEnd>; 2]>::new();
    for holder in holders {
        let end = &mut ends.entry(holder.group).or_default()[usize::from(holder.is_outdated)];
        *end = Some(holder.end).max(*end);
    }
    let shared = ends.values().filter_map(|[current, outdated]| current.zip(*outdated));
    shared.clone().filter(|it| it.1 > it.0).count() > shared.filter(|it| it.1 < it.0).count()
}

/// Returns, for each replica, whether it is a stranger (`RECOVER-11`). If no node is outdated and all
/// replicas are from one history, none is.
///
/// A replica of the other side is kept only if the chosen side has none of its group, and it fills a
/// place in the chosen history.
#[must_use]
pub fn strangers(holders: &[Holder<'_>]) -> Vec<bool> {
    let side = is_outdated_side_ahead(holders);
    let mut order: Vec<_> = holders.iter().enumerate().collect();
    order.sort_by_key(|(_, it)| (it.group, it.is_outdated != side, Reverse(it.end)));
    let (mut history, mut is_stranger) = (History::default(), vec![true; holders.len()]);
    // First follow the forks down from the home groups. A parent has a lower id than its children.
    for &(at, holder) in &order {
        let is_named =
            holder.group <= GroupId::CONTROL || history.origins.contains_key(&holder.group);
        if is_named && history.admits(holder) {
            history.add(holder);
            is_stranger[at] = false;
        }
    }
    // Then add the orphans, whose parents have lost their forks or have no survivor.
    order.sort_by_key(|(_, it)| it.is_outdated != side);
    for (at, holder) in order {
        let is_wanted = holder.is_outdated == side
            || history.origins.contains_key(&holder.group)
            || !history.overlaps(holder);
        if is_stranger[at] && is_wanted && history.admits(holder) {
            history.add(holder);
            is_stranger[at] = false;
        }
    }
    is_stranger
}

/// Returns a home group's part for a table or index whose partitions do not cover each key exactly
/// once, if there is one. A recovery checks this before it ends (`RECOVER-7`).
#[must_use]
pub fn miscovered(holdings: &RangeReports<'_>) -> Option<PartId> {
    let fates = fates(holdings);
    let is_covered = |root: &Part<'_>| {
        let (mut left, mut seen, mut ranges) = (vec![root], BTreeSet::new(), Vec::new());
        while let Some(part) = left.pop() {
            ranges.extend(part.owned.map(|it| it.range));
            let children = part.children.iter().filter(|it| seen.insert(it.0));
            let held = children.filter_map(|it| holdings.get(&it.0)?.parts.first());
            left.extend(held.filter(|it| it.source == root.source));
        }
        covers_once(ranges)
    };
    let mut roots = parts(holdings).filter(|(id, it)| {
        let is_live =
            it.is_defined && !it.is_deleted && fates.get(&it.source.0) != Some(&Fate::Deleted);
        id.0.is_home() && is_live && !it.children.is_empty()
    });
    roots.find(|it| !is_covered(it.1)).map(|it| it.0)
}
