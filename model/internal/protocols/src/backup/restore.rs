//! Chooses the source and the time from which a disaster restore recovers each table, using only
//! the archive. A *source* is either a backup or a *series* of point-in-time recovery rounds.
//!
//! A table's state is *known* from the first time that its source covers to the last. It stays
//! known beyond that for as long as the rounds of other tables [vouch](super::common_time) that the
//! table had no write. A table is never assumed to be idle just because its series has ended. To
//! *set back* a table is to restore it to a time before its newest state, so that it is consistent
//! with the other tables.
//!
//! * `RESTORE-1` two tables that are restored without a warning agree on every transaction between
//!   them;
//! * `RESTORE-2` a table is restored to a time that its source covers, and is set back by at most
//!   [`SET_BACK_MAX_MS`];
//! * `RESTORE-3` while all tables have unbroken series, an idle table causes no warning and no lost
//!   write in the other tables;
//! * `RESTORE-4` if the series of all tables cover the same recent time, even if some have a gap
//!   since then, no table needs a warning. This does not apply across a recovery or a rollback of
//!   the cluster;
//! * `RESTORE-5` a table that was archived after a recovery or a rollback is never set back to
//!   before that event, because the cluster has abandoned the earlier history;
//! * `RESTORE-6` a table that would need a warning is refused, unless the operator accepts split
//!   transactions.

use super::common_time::SET_BACK_MAX_MS;
use crate::clock::AHEAD_MAX_MS;
use crate::history::{Era, Generation};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// The furthest that a table is set back if the archive's rounds record no common time. A series
/// that ends earlier than this before the others probably belongs to an idle table.
const BUSY_LAG_MAX_MS: u64 = 10_000;

/// The kind of a source. If two sources have the same time, the kind that is declared later is
/// chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// An on-demand backup.
    Backup,
    /// A series of backup rounds, which can restore a range of times.
    Series,
    /// The backup of a deleted table.
    SystemBackup,
    /// The backup of a `/kv` table. These tables have a separate namespace, and no transactions.
    Kv,
}

/// The cluster that wrote a source, and the point in its history at which it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer<'a> {
    /// The cluster's id.
    pub cluster: &'a str,
    /// The cluster's era.
    pub era: Era,
    /// The branch, which distinguishes copies of the same cluster. 0 means that it is unknown.
    pub branch: u64,
    /// When that branch began.
    pub since_ms: u64,
}

/// A backup or a series, as described by those of its manifests that can be read. `T` is the id of
/// a table.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Source<'a, T> {
    /// The kind of the source.
    pub kind: Kind,
    /// Whether the operator's flags allow restoring from this source. Excluded sources still count
    /// for the common time, so that restoring the tables one by one gives the same result as
    /// restoring them together.
    pub is_included: bool,
    /// The name of the source's table.
    pub table: Option<&'a str>,
    /// The id of the source's table.
    pub table_id: Option<T>,
    /// The generation of that table, if it has one.
    pub generation: Option<Generation>,
    /// When that table was created.
    pub table_created_ms: u64,
    /// Whether that table was created by a restore.
    pub is_restored: bool,
    /// The cluster that wrote the source. Early releases did not record it.
    pub writer: Option<Writer<'a>>,
    /// The first and the last time that the source can restore, or `None` while it is unfinished.
    pub times: Option<(u64, u64)>,
    /// Whether any of the source's manifests is unreadable. A damaged series is described by its
    /// last intact round.
    pub is_damaged: bool,
    /// When a backup was requested.
    pub started_ms: Option<u64>,
    /// Whether the source is the series of a table with point-in-time recovery.
    pub has_recovery: bool,
    /// The common time that the source's last round recorded.
    pub common_ms: Option<u64>,
    /// The tables that the last round named, each with the time that its series must reach.
    pub named: &'a [(T, u64)],
}

/// The time that an operator asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Time {
    /// The latest time at which all tables are consistent with each other.
    #[default]
    Common,
    /// Each table's own latest time, even if that splits transactions between tables.
    Newest,
    /// The given time, in milliseconds since 1970.
    At(u64),
}

/// The options of an operator's restore request.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub struct Wanted<'a> {
    /// The id of the cluster that the tables are restored into.
    pub cluster: Option<&'a str>,
    /// The present time.
    pub now_ms: u64,
    /// The time to restore the tables to.
    pub time: Time,
    /// Whether a state from before the wanted time is acceptable.
    pub allows_older: bool,
    /// Whether a table may be restored to another time than the common one.
    pub allows_split: bool,
    /// Whether deleted tables are restored too.
    pub includes_deleted: bool,
    /// Whether the operator listed the tables by name, in which case skipping one of them is a
    /// failure.
    pub is_named: bool,
}

/// The decision for one table. Each `usize` is the index of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The table is restored from this source to this time, which the source covers.
    From(usize, u64, Option<Note>),
    /// The table is skipped, because it did not exist at the wanted time.
    CreatedLater,
    /// The table is skipped, because it was deleted at this time.
    Deleted(u64),
    /// The table is not restored, and the operator has to decide what to do.
    Refused(Refusal),
}

/// What the operator must be told about a restored table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// The table was set back from this time, to be consistent with the other tables.
    SetBack(u64),
    /// A warning: the table's state is newer than this time, to which the other tables are
    /// restored.
    Ahead(u64),
    /// A warning: the table may lack writes from before this time, to which the other tables are
    /// restored.
    Behind(u64),
}

/// The reason why a table is not restored. In a variant with two source indexes, the first is the
/// source that would have been chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No source has a state from the wanted time or earlier.
    NoCopy,
    /// Two clusters have a table of this name.
    TwoClusters(usize, usize),
    /// Two copies of one cluster have both written the table.
    TwoCopies(usize, usize),
    /// Two tables had the name at the same time.
    TwoTables(usize, usize),
    /// The chosen source ends at this time, which is in the future. Its clock was wrong, so another
    /// source may in fact be newer.
    Future(usize, u64),
    /// This source is damaged, and may hold a state that is newer than this time, the best one
    /// found.
    Damaged(usize, u64),
    /// The wanted time is not restorable, but this earlier one is.
    NotRestorable(u64),
    /// The table cannot be restored to the time of the other tables, for the reason in this warning.
    Split(Note),
}

impl<'a, T: Copy + Eq> Source<'a, T> {
    /// Returns whether this source is a series that is no longer needed, and that its cluster is
    /// about to delete. Either it only served a backup that has finished, or its table has a system
    /// backup.
    pub fn is_spent(&self, all: &[Self]) -> bool {
        let is_its_backup = |it: &Self| {
            it.table_id == self.table_id
                && (it.kind == Kind::SystemBackup || it.kind == Kind::Backup && !self.has_recovery)
                && it.times.zip(self.times).is_some_and(|(backup, own)| backup.0 >= own.0)
        };
        self.kind == Kind::Series && all.iter().any(is_its_backup)
    }

    fn cluster(&self) -> Option<&'a str> {
        self.writer.map(|it| it.cluster)
    }

    fn era(&self) -> Era {
        self.writer.map_or(Era(0), |it| it.era)
    }

    fn end_ms(&self) -> u64 {
        self.times.map_or(0, |it| it.1)
    }

    fn covers(&self, unix_ms: u64) -> bool {
        self.times.is_some_and(|(from_ms, to_ms)| (from_ms..=to_ms).contains(&unix_ms))
    }

    /// Returns whether this source belongs to a later generation of the table than `other`, a
    /// source with the same table name. Timestamps are ignored. A source never replaces one from a
    /// later era, because a rollback may have undone the creation of its table.
    fn replaces(&self, other: &Self) -> bool {
        let writers = self.writer.zip(other.writer);
        self.generation > other.generation
            && writers
                .is_some_and(|(own, other)| own.cluster == other.cluster && own.era >= other.era)
    }

    /// Returns the key by which a source is chosen among those with the same table name that are
    /// not replaced. The greatest key wins. `limit_ms` is the latest time that is wanted.
    fn rank(&self, limit_ms: u64) -> (u64, Kind) {
        (self.end_ms().min(limit_ms), self.kind)
    }

    /// Returns whether the two sources definitely come from different eras or copies of a cluster.
    /// A cluster's first rounds record no branch, so they never count as different.
    fn has_other_branch(&self, other: &Self) -> bool {
        let branches = self.writer.zip(other.writer).map(|it| (it.0.branch, it.1.branch));
        branches.is_some_and(|(own, other)| own != other && own.min(other) > 0)
    }

    /// Returns whether this source's table was created by a restore after the last time that
    /// `other` covers.
    fn succeeds(&self, other: &Self) -> bool {
        self.is_restored && other.times.is_some_and(|it| self.table_created_ms >= it.1)
    }

    /// Checks whether this source and the chosen one may belong to different tables that only share
    /// a name. If so, returns the constructor of the matching refusal.
    fn rivals(&self, chosen: &Self, target: Option<&str>) -> Option<fn(usize, usize) -> Refusal> {
        let end_ms = self.times?.1.min(chosen.end_ms());
        let overlap = |one: u64, other: u64| end_ms > one.max(other).saturating_add(AHEAD_MAX_MS);
        match self.writer.zip(chosen.writer) {
            Some((own, other)) if own.cluster != other.cluster => (!chosen.succeeds(self)
                && target != Some(other.cluster))
            .then_some(Refusal::TwoClusters),
            Some((own, other)) => (self.has_other_branch(chosen)
                && overlap(own.since_ms, other.since_ms))
            .then_some(Refusal::TwoCopies),
            None => (self.table_id != chosen.table_id
                && overlap(self.table_created_ms, chosen.table_created_ms))
            .then_some(Refusal::TwoTables),
        }
    }

    /// Returns whether this source has an unreadable manifest that may describe a later state than
    /// the chosen one.
    fn may_hide_later_state(&self, chosen: &Self, unix_ms: u64) -> bool {
        let ended_before = chosen.kind == Kind::Series
            && self.times.zip(chosen.times).is_some_and(|(own, chosen)| own.1 < chosen.0);
        self.is_damaged
            && (self.kind == Kind::Kv) == (chosen.kind == Kind::Kv)
            && (self.table.is_none() || self.table == chosen.table)
            && self.started_ms.map_or(!ended_before, |it| it > unix_ms)
    }
}

/// The sources of an archive, and what they show about the state of each table.
#[derive(Debug)]
pub struct Plan<'a, T> {
    all: &'a [Source<'a, T>],
    named_max: usize,
    /// The sources that a table can be restored from.
    usable: Vec<usize>,
    /// The sources whose last round recorded a common time, each with that time, latest first.
    witnesses: Vec<(u64, &'a Source<'a, T>)>,
    /// The newest source for each table name in each cluster, except for deleted tables and `/kv`
    /// tables.
    newest: Vec<&'a Source<'a, T>>,
    /// The time to which the tables of each cluster are restored.
    common: BTreeMap<Option<&'a str>, u64>,
}

impl<'a, T: Copy + Eq> Plan<'a, T> {
    /// Builds the plan from all sources of an archive whose rounds name at most `named_max` tables.
    #[must_use]
    pub fn new(all: &'a [Source<'a, T>], named_max: usize) -> Self {
        let is_usable = |&at: &usize| all[at].times.is_some() && !all[at].is_spent(all);
        let usable: Vec<_> = (0..all.len()).filter(is_usable).collect();
        let witness = |it: &'a Source<'a, T>| Some((it.common_ms?.min(it.times?.1), it));
        let mut witnesses: Vec<_> = all.iter().filter_map(witness).collect();
        witnesses.sort_by_key(|it| Reverse(it.0));
        let mut sorted: Vec<_> = usable.iter().map(|&at| &all[at]).collect();
        sorted.retain(|it| it.kind != Kind::Kv);
        sorted.sort_by_key(|it| (it.cluster(), it.table, Reverse(it.rank(u64::MAX))));
        let newest = sorted
            .chunk_by(|one, other| (one.cluster(), one.table) == (other.cluster(), other.table))
            .filter_map(|own| {
                own.iter().copied().find(|it| !own.iter().any(|other| other.replaces(it)))
            })
            .filter(|it| it.kind != Kind::SystemBackup)
            .collect();
        let mut plan = Self { all, named_max, usable, witnesses, newest, common: BTreeMap::new() };
        let clusters = plan.newest.chunk_by(|one, other| one.cluster() == other.cluster());
        plan.common = clusters.map(|it| (it[0].cluster(), plan.common_time(it))).collect();
        plan
    }

    /// Returns the time up to which a table is known to have had no write beyond those in `source`,
    /// its newest source.
    fn known_until(&self, source: &Source<'a, T>) -> u64 {
        if !source.has_recovery {
            return if source.kind == Kind::SystemBackup { u64::MAX } else { source.end_ms() };
        }
        // Earlier releases left a table out of the common time during a gap, and did not name it.
        let has_gap = self.all.iter().any(|it| {
            it.table_id == source.table_id && it.kind == Kind::Series && it.times.is_none()
        });
        let vouches = |round: &Source<'a, T>| {
            let named = round.named.iter().find(|it| Some(it.0) == source.table_id);
            let is_implied = round.named.len() >= self.named_max && !has_gap;
            round.cluster() == source.cluster()
                && !round.has_other_branch(source)
                && round.era() == source.era()
                && round.table_id != source.table_id
                && named.map_or(is_implied, |it| it.1 <= source.end_ms())
        };
        let mut later = self.witnesses.iter().take_while(|it| it.0 > source.end_ms());
        later.find(|it| vouches(it.1)).map_or(source.end_ms(), |it| it.0)
    }

    /// Returns the usable sources with the same table, cluster and era as `source`.
    fn relatives(&self, source: &Source<'a, T>) -> impl Iterator<Item = (usize, &Source<'a, T>)> {
        let usable = self.usable.iter().map(|&at| (at, &self.all[at]));
        let origin = |it: &Source<'a, T>| (it.table_id, it.cluster(), it.era());
        usable.filter(move |(_, it)| origin(it) == origin(source))
    }

    /// Returns the latest time at which the tables of one cluster are consistent, given the newest
    /// source of each.
    ///
    /// A table sets the others back only if it has point-in-time recovery, is not too far behind,
    /// and was archived in the latest era. Any other table may not even exist in the cluster any
    /// more.
    fn common_time(&self, tables: &[&Source<'a, T>]) -> u64 {
        let era = tables.iter().filter(|it| it.has_recovery).map(|it| it.era()).max();
        let series = || tables.iter().filter(|it| it.has_recovery && Some(it.era()) == era);
        let Some(latest_ms) = series().map(|it| it.end_ms()).max() else {
            return tables.iter().map(|it| it.end_ms()).max().unwrap_or(0);
        };
        let is_recorded = series().any(|it| it.common_ms.is_some());
        let lag_max_ms = if is_recorded { SET_BACK_MAX_MS } else { BUSY_LAG_MAX_MS };
        let earliest_ms = latest_ms.saturating_sub(lag_max_ms);
        let known = series().map(|it| (*it, self.known_until(it)));
        let recent: Vec<_> = known.filter(|it| it.1 >= earliest_ms).collect();
        let common_ms = recent.iter().map(|it| it.1).fold(latest_ms, u64::min);
        // `common_ms` may fall into a gap of a table whose series has restarted. In that case, try
        // the ends of the earlier series.
        let has_state = |source: &Source<'a, T>, unix_ms: u64| {
            source.times.is_some_and(|it| it.0 <= unix_ms)
                || self.relatives(source).any(|(_, it)| it.covers(unix_ms))
        };
        let ends = recent.iter().flat_map(|it| self.relatives(it.0)).map(|(_, it)| it.end_ms());
        let times = ends.filter(|it| (earliest_ms..common_ms).contains(it)).chain([common_ms]);
        times.filter(|&at| recent.iter().all(|it| has_state(it.0, at))).max().unwrap_or(common_ms)
    }

    /// Chooses the source and the time for the table with this name. A state older than the wanted
    /// one is chosen only if the operator allows it, or to be consistent with the other tables.
    #[must_use]
    pub fn select(&self, (is_kv, table): (bool, &str), wanted: Wanted<'_>) -> Selection {
        let included = || self.all.iter().enumerate().filter(|(_, it)| it.is_included);
        let own = || {
            included().filter(|(_, it)| (it.kind == Kind::Kv) == is_kv && it.table == Some(table))
        };
        let limit_ms = if let Time::At(unix_ms) = wanted.time { unix_ms } else { u64::MAX };
        let timely = own().filter(|(at, it)| {
            self.usable.binary_search(at).is_ok() && it.times.is_some_and(|it| it.0 <= limit_ms)
        });
        let timely: Vec<_> = timely.collect();
        let candidates =
            timely.iter().filter(|(_, it)| !timely.iter().any(|other| other.1.replaces(it)));
        let Some(&(chosen, source)) = candidates.clone().max_by_key(|it| it.1.rank(limit_ms))
        else {
            if !wanted.is_named && own().all(|(_, it)| it.table_created_ms > limit_ms) {
                return Selection::CreatedLater;
            }
            return Selection::Refused(Refusal::NoCopy);
        };
        let (unix_ms, is_deleted) =
            (source.end_ms().min(limit_ms), source.kind == Kind::SystemBackup);
        // A table that was restored from the chosen one after a disaster does not conflict with it
        // for times before that restore.
        let continues = |it: &Source<'a, T>| it.succeeds(source) && it.table_created_ms > limit_ms;
        let mut others = own().filter(|(at, it)| *at != chosen && !continues(it));
        if let Some(rivalry) =
            others.find_map(|(at, it)| Some(it.rivals(source, wanted.cluster)?(chosen, at)))
        {
            return Selection::Refused(rivalry);
        }
        if unix_ms > wanted.now_ms.saturating_add(AHEAD_MAX_MS) && candidates.count() > 1 {
            return Selection::Refused(Refusal::Future(chosen, unix_ms));
        }
        let is_older = limit_ms != u64::MAX && unix_ms < limit_ms && !is_deleted;
        if !wanted.allows_older && unix_ms != limit_ms {
            if let Some((at, _)) = included().find(|it| it.1.may_hide_later_state(source, unix_ms))
            {
                return Selection::Refused(Refusal::Damaged(at, unix_ms));
            } else if is_older {
                return Selection::Refused(Refusal::NotRestorable(unix_ms));
            }
        }
        if is_deleted && !wanted.includes_deleted {
            Selection::Deleted(unix_ms)
        } else if is_kv {
            Selection::From(chosen, unix_ms, None)
        } else if wanted.time == Time::Common {
            match self.agree(chosen, wanted.cluster) {
                (.., Some(note @ (Note::Ahead(_) | Note::Behind(_)))) if !wanted.allows_split => {
                    Selection::Refused(Refusal::Split(note))
                }
                (at, unix_ms, note) => Selection::From(at, unix_ms, note),
            }
        } else {
            Selection::From(chosen, unix_ms, is_older.then_some(Note::Behind(limit_ms)))
        }
    }

    /// Sets a table back from its newest source to the common time of the other tables, or adds a
    /// warning if the two cannot be made to match. Returns the source, the time and the note.
    fn agree(&self, chosen: usize, target: Option<&str>) -> (usize, u64, Option<Note>) {
        let source = &self.all[chosen];
        let (from_ms, newest_ms) = source.times.expect("a chosen source has times");
        let common_ms = self.common.get(&source.cluster()).copied().unwrap_or(newest_ms);
        // Tables of other clusters count too, because a cluster that was itself restored may have
        // been lost before it had archived all tables. The target cluster's own tables do not
        // count: an earlier run of this restore created them.
        let is_foreign = |it: &&&Source<'a, T>| {
            it.is_included
                && it.table != source.table
                && it.cluster() != source.cluster()
                && it.cluster().is_none_or(|it| Some(it) != target)
        };
        let foreign_ms = self.newest.iter().filter(is_foreign).map(|it| it.end_ms()).max();
        let others_ms = foreign_ms.unwrap_or(0).max(common_ms);
        let may_set_back = |unix_ms: u64| newest_ms.saturating_sub(unix_ms) <= SET_BACK_MAX_MS;
        let covering =
            self.relatives(source).filter(|it| it.1.is_included && it.1.covers(common_ms));
        let (at, unix_ms, note) = match covering.max_by_key(|it| it.1.rank(u64::MAX)) {
            _ if newest_ms <= common_ms => (chosen, newest_ms, None),
            Some((at, _)) if may_set_back(common_ms) => {
                (at, common_ms, Some(Note::SetBack(newest_ms)))
            }
            _ => {
                let unix_ms = if may_set_back(from_ms) { from_ms } else { newest_ms };
                (chosen, unix_ms, Some(Note::Ahead(common_ms)))
            }
        };
        let is_behind = self.known_until(source) < others_ms;
        (at, unix_ms, if is_behind { Some(Note::Behind(others_ms)) } else { note })
    }
}

#[cfg(test)]
mod tests;
