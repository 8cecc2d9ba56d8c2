//! Chooses the source from which a table is restored. It takes an older state than the wanted one only if told to.

use super::inventory::{Kind, Source};
use super::time_text;

#[derive(Clone, Copy, Default)]
pub(crate) struct Wanted {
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
    wanted: Wanted,
) -> Selection<'a> {
    let own = || all.iter().filter(|it| it.is_kv() == is_kv && it.table.as_deref() == Some(table));
    let limit_ms = wanted.unix_ms.unwrap_or(u64::MAX);
    let candidates = own().filter(|it| !it.is_spent(all)).filter_map(|it| {
        it.times.filter(|times| times.0 <= limit_ms).map(|times| (it, times.1.min(limit_ms)))
    });
    let Some((source, unix_ms)) =
        candidates.max_by_key(|(it, unix_ms)| (*unix_ms, it.is_system, it.kind))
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
