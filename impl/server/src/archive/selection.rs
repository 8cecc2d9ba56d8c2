//! Chooses the source from which a table is restored. It takes an older state than the wanted one only if told to.

use super::inventory::{Kind, Source};
use super::time_text;
use ringleader_table::check::AHEAD_MAX_MS;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Default)]
pub(crate) struct Wanted<'a> {
    /// The id of the cluster that gets the table.
    pub(crate) cluster: Option<&'a str>,
    /// The present time.
    pub(crate) now_ms: u64,
    /// Without a time it is the newest state.
    pub(crate) unix_ms: Option<u64>,
    pub(crate) allows_older: bool,
    pub(crate) includes_deleted: bool,
    /// Whether the table was asked for, so that leaving it out is a failure.
    pub(crate) is_named: bool,
}

pub(crate) enum Selection<'a> {
    /// A source, and one of its times.
    From(&'a Source, u64),
    /// The table did not exist at the wanted time.
    Skipped(String),
    Refused(String),
}

impl Source {
    /// Whether it is a series that only served a finished backup, or whose table has a system backup. Its cluster is
    /// about to delete it.
    pub(crate) fn is_spent(&self, all: &[Source]) -> bool {
        let is_its_backup = |it: &Source| {
            it.kind == Kind::Backup
                && it.table_id == self.table_id
                && (it.is_system || self.recovery_days.is_none())
                && it.times.zip(self.times).is_some_and(|(backup, own)| backup.0 >= own.0)
        };
        self.kind == Kind::Series && all.iter().any(is_its_backup)
    }

    /// Whether a restore has made its table after the last write of another source.
    fn succeeds(&self, other: &Source) -> bool {
        self.is_restored && other.times.is_some_and(|it| self.table_created_ms >= it.1)
    }

    /// Says why this source and the chosen one may belong to different tables that only share their name.
    fn rivals(&self, chosen: &Source, target: Option<&str>) -> Option<String> {
        let (own_ms, chosen_ms) = (self.times?.1, chosen.times?.1);
        let overlap = |begins: [u64; 2]| {
            own_ms.min(chosen_ms) > begins[0].max(begins[1]).saturating_add(AHEAD_MAX_MS)
        };
        let both = format!("{} or {}", chosen.id, self.id);
        match (&self.writer, &chosen.writer) {
            (Some(own), Some(other)) if own.cluster != other.cluster => {
                (!chosen.succeeds(self) && target != Some(&other.cluster)).then(|| {
                    format!(
                        "the clusters {} and {} both have this table; choose one with --cluster",
                        other.cluster, own.cluster
                    )
                })
            }
            (Some(own), Some(other)) => {
                let has_forked = own.branch != other.branch && own.branch.min(other.branch) > 0;
                (has_forked && overlap([own.since_ms, other.since_ms])).then(|| {
                    format!("two copies of one cluster have both written this table; choose {both} with --backup")
                })
            }
            _ => (self.table_id != chosen.table_id
                && overlap([self.table_created_ms, chosen.table_created_ms]))
            .then(|| {
                format!("two tables had this name at the same time; choose {both} with --backup")
            }),
        }
    }

    /// Whether a manifest that cannot be read may describe a later state than the chosen one.
    fn may_be_newer(&self, chosen: &Source, unix_ms: u64) -> bool {
        let ended_before = chosen.kind == Kind::Series
            && self.times.zip(chosen.times).is_some_and(|(own, chosen)| own.1 < chosen.0);
        self.is_kv() == chosen.is_kv()
            && (self.table.is_none() || self.table == chosen.table)
            && self.started_ms().map_or(!ended_before, |it| it > unix_ms)
    }
}

pub(crate) fn select<'a>(
    all: &'a [Source],
    (is_kv, table): (bool, &str),
    wanted: Wanted<'_>,
) -> Selection<'a> {
    let own = || all.iter().filter(|it| it.is_kv() == is_kv && it.table.as_deref() == Some(table));
    let limit_ms = wanted.unix_ms.unwrap_or(u64::MAX);
    let candidates = own().filter(|it| !it.is_spent(all)).filter_map(|it| {
        it.times.filter(|times| times.0 <= limit_ms).map(|times| (it, times.1.min(limit_ms)))
    });
    let Some((source, unix_ms)) =
        candidates.clone().max_by_key(|(it, unix_ms)| (*unix_ms, it.is_system, it.kind))
    else {
        if !wanted.is_named && own().all(|it| it.table_created_ms > limit_ms) {
            return Selection::Skipped("it was created later".to_owned());
        }
        let when = wanted.unix_ms.map(|it| format!(" from {} or earlier", time_text(it)));
        return Selection::Refused(format!(
            "the archive has no complete copy{}",
            when.unwrap_or_default()
        ));
    };
    let time = time_text(unix_ms);
    // A table that continues the chosen one after a disaster is no rival for the times before that.
    let continues = |it: &Source| it.succeeds(source) && it.table_created_ms > limit_ms;
    let mut others = own().filter(|it| it.id != source.id && !continues(it));
    if let Some(rivalry) = others.find_map(|it| it.rivals(source, wanted.cluster)) {
        return Selection::Refused(rivalry);
    }
    if unix_ms > wanted.now_ms + AHEAD_MAX_MS && candidates.count() > 1 {
        return Selection::Refused(format!(
            "{} is dated {time}, so a clock was ahead or this machine's is behind, and another source may be \
             newer; choose one with --backup or --time",
            source.id
        ));
    }
    if !wanted.allows_older && unix_ms != limit_ms {
        let mut doubtful = all.iter().filter(|it| it.may_be_newer(source, unix_ms));
        let cause = match doubtful.find_map(|it| it.damage.first()) {
            Some(damage) => Some(format!("{damage}, and it may describe a later state")),
            None if source.is_system => None,
            None => wanted.unix_ms.map(|it| format!("{} is not restorable", time_text(it))),
        };
        if let Some(cause) = cause {
            return Selection::Refused(format!(
                "{cause}; --allow-older accepts the state of {time}"
            ));
        }
    }
    if source.is_system && !wanted.includes_deleted {
        return Selection::Skipped(format!("it was deleted at {time}; --deleted restores it"));
    }
    Selection::From(source, unix_ms)
}

/// The most that a table is set back to agree with the others: the time for which an idle one has no round, and some more.
const SET_BACK_MAX_MS: u64 = 900_000;

/// Without a recorded common time, a series that ends more than this before the latest is taken as idle.
const BUSY_LAG_MAX_MS: u64 = 10_000;

/// The latest time at which all tables of a series' cluster agree on the transactions between them.
///
/// The series of busy tables end a few seconds apart. That of an idle table ends minutes earlier, and its state lasts
/// until the common time that later rounds of other tables have recorded.
pub(crate) fn common_time(all: &[Source], series: &Source) -> Option<u64> {
    let history = |it: &Source| it.writer.as_ref().map(|it| (it.cluster.clone(), it.branch));
    let is_peer = |it: &&Source| {
        it.recovery_days.is_some() && history(it) == history(series) && !it.is_spent(all)
    };
    if series.is_kv() || series.kind == Kind::Series && series.recovery_days.is_none() {
        return None;
    }
    let (mut ends, mut recorded_ms) = (BTreeMap::new(), None);
    for (peer, (_, to_ms)) in all.iter().filter(is_peer).filter_map(|it| Some((it, it.times?))) {
        let end = ends.entry(peer.table_id).or_default();
        *end = to_ms.max(*end);
        recorded_ms = recorded_ms.max(peer.common_ms.map(|it| it.min(to_ms)));
    }
    let latest_ms = *ends.values().max()?;
    let earliest_within =
        |lag_ms: u64| ends.values().copied().filter(|it| it + lag_ms >= latest_ms).min();
    let common_ms = match recorded_ms.filter(|it| it + SET_BACK_MAX_MS >= latest_ms) {
        Some(recorded_ms) => ends.values().min().map(|&it| it.max(recorded_ms)),
        None => earliest_within(BUSY_LAG_MAX_MS),
    };
    // A table whose last rounds are lost only looks idle.
    let seen = all.iter().filter(is_peer).flat_map(|it| &it.others);
    let lost =
        seen.filter_map(|(table, seen_ms)| ends.get(&Some(*table)).filter(|it| *it < seen_ms));
    lost.copied().filter(|it| it + SET_BACK_MAX_MS >= latest_ms).chain(common_ms).min()
}

#[cfg(test)]
mod tests {
    use super::{Kind, Selection, Source, Wanted, common_time, select};
    use crate::archive::manifest::Writer;
    use ringleader_core::history::Era;
    use ringleader_item::TableId;

    /// The common time of series that end at these seconds, and have recorded these common times.
    fn common(series: &[(u64, Option<u64>)]) -> Option<u64> {
        let source = |(&(end, common), id): (&(u64, Option<u64>), u128)| Source {
            kind: Kind::Series,
            table_id: Some(TableId(id)),
            times: Some((0, end * 1_000)),
            common_ms: common.map(|it| it * 1_000),
            recovery_days: Some(35),
            ..Source::default()
        };
        let all: Vec<_> = series.iter().zip(0..).map(source).collect();
        common_time(&all, &all[0]).map(|it| it / 1_000)
    }

    #[test]
    fn a_time_before_a_disaster_comes_from_the_lost_cluster() {
        let series = |cluster: &str, times: (u64, u64), is_restored| Source {
            kind: Kind::Series,
            id: cluster.to_owned(),
            table: Some("orders".to_owned()),
            table_created_ms: times.0,
            is_restored,
            writer: Some(Writer {
                cluster: cluster.to_owned(),
                era: Era(0),
                branch: 1,
                since_ms: 0,
            }),
            times: Some(times),
            ..Source::default()
        };
        let wanted = Wanted { cluster: Some("new"), unix_ms: Some(50), ..Wanted::default() };
        for (created_ms, is_restored, is_clear) in
            [(100, true, true), (100, false, false), (70, true, false)]
        {
            let all =
                [series("lost", (0, 90), false), series("new", (created_ms, 200), is_restored)];
            let selection = select(&all, (false, "orders"), wanted);
            assert_eq!(matches!(selection, Selection::From(it, 50) if it.id == "lost"), is_clear);
        }
    }

    #[test]
    fn a_table_that_has_lost_its_last_rounds_holds_the_others_back() {
        let series = |id, to_ms, others| Source {
            kind: Kind::Series,
            table_id: Some(TableId(id)),
            times: Some((0, to_ms)),
            common_ms: Some(to_ms - 1),
            recovery_days: Some(35),
            others,
            ..Source::default()
        };
        for (seen_ms, common_ms) in [(5_000, 8_999), (8_000, 5_000)] {
            let all = [series(1, 9_000, vec![(TableId(2), seen_ms)]), series(2, 5_000, Vec::new())];
            assert_eq!(common_time(&all, &all[0]), Some(common_ms));
        }
    }

    #[test]
    fn busy_tables_meet_at_the_earliest_end_and_idle_ones_hold_nothing_back() {
        assert_eq!(common(&[(2_000, Some(1_997)), (1_999, Some(1_996))]), Some(1_999));
        assert_eq!(
            common(&[(2_000, Some(1_999)), (1_999, Some(1_997)), (1_500, Some(1_500))]),
            Some(1_999)
        );
        assert_eq!(
            common(&[(2_000, Some(1_700)), (1_700, Some(1_699))]),
            Some(1_700),
            "a table that has fallen behind"
        );
        assert_eq!(
            common(&[(2_000, Some(100)), (1_998, Some(100)), (100, Some(99))]),
            Some(1_998),
            "one that is long stuck"
        );
        assert_eq!(
            common(&[(2_000, None), (1_998, None), (1_500, None)]),
            Some(1_998),
            "an archive of an earlier release"
        );
    }
}
