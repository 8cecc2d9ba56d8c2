//! The information that a backup round records about the other tables, so that a restore can
//! distinguish an idle table from one whose archive is behind.
//!
//! The series of an idle table ends minutes before that of a busy table. So does the series of a
//! table whose archive has a gap, and only the coordinator can tell the two cases apart.
//!
//! Each round therefore records a *common time*, up to which the archive has every write of the
//! other tables. The round also *names* some tables, each with the time that its series must reach
//! for the common time to be valid for it. Every table for which the common time is not valid is
//! named, with a time that its series does not reach. [`super::restore`] reads these records, and
//! states the properties.

use alloc::vec::Vec;

/// The maximum number of other tables that a round names.
pub const NAMED_MAX: usize = 32;

/// The furthest that a restore moves a table back in time to make it consistent with the other
/// tables. This is the time that an idle table may go without a round, plus a margin.
pub const SET_BACK_MAX_MS: u64 = 900_000;

/// The coordinator's information about another table that has point-in-time recovery enabled, or
/// still has files from it.
#[derive(Clone, Copy, Debug)]
pub struct Peer<T> {
    /// The table.
    pub table: T,
    /// The end of the restorable window that the table's next writes will extend. It is `None`
    /// during a gap, during the first copy, and once point-in-time recovery is off.
    pub end_ms: Option<u64>,
    /// Whether the restorable window includes every write that the series has archived.
    pub is_at_rest: bool,
    /// An upper bound on the timestamps of the archived writes.
    pub written_ms: u64,
    /// A time that all groups of the table have sealed while they had no write to archive and no
    /// open transaction. The table can get no further write up to this time.
    pub idle_ms: u64,
}

impl<T> Peer<T> {
    /// Returns the time up to which the table's window has every write. Returns `None` if the table
    /// has no window, or is too far behind for the other tables to be set back to it.
    fn reached_ms(&self, sealed_ms: u64) -> Option<u64> {
        let reached_ms = self.end_ms?.max(self.idle_ms);
        (reached_ms.saturating_add(SET_BACK_MAX_MS) >= sealed_ms).then_some(reached_ms)
    }
}

/// Returns the latest common time that the busy tables allow, and the resting tables that must seal
/// that time before it can be recorded, the furthest behind first.
pub fn worth_a_look<T: Copy>(sealed_ms: u64, peers: &[Peer<T>]) -> (u64, Vec<T>) {
    let busy = peers.iter().filter(|it| !it.is_at_rest).filter_map(|it| it.reached_ms(sealed_ms));
    let wanted_ms = busy.fold(sealed_ms, u64::min);
    let is_behind = |it: &&Peer<T>| it.reached_ms(sealed_ms).is_none_or(|it| it < wanted_ms);
    let resting = peers.iter().filter(|it| it.is_at_rest && it.end_ms.is_some());
    let mut behind: Vec<_> = resting.filter(is_behind).collect();
    behind.sort_by_key(|it| it.reached_ms(sealed_ms));
    (wanted_ms, behind.into_iter().map(|it| it.table).collect())
}

/// Returns the common time and the named tables for a round that has sealed a time and settled its transactions.
///
/// The tables that the common time does not cover are named first. The most recently written tables
/// fill the remaining places, so that a restore can detect the loss of their last rounds.
pub fn record<T: Copy + Ord>(
    sealed_ms: u64,
    peers: &[Peer<T>],
    named_max: usize,
) -> (u64, Vec<(T, u64)>) {
    let (mut common_ms, mut named, mut included) = (sealed_ms, Vec::new(), Vec::new());
    for peer in peers {
        if let Some((reached_ms, end_ms)) = peer.reached_ms(sealed_ms).zip(peer.end_ms) {
            common_ms = common_ms.min(reached_ms);
            included.push((peer.written_ms, peer.table, end_ms));
        } else {
            named.push((peer.table, sealed_ms));
        }
    }
    if named.len() > named_max {
        // A restore would mistake the tables that do not fit in the list for idle ones, so record
        // no common time.
        common_ms = 0;
    }
    included.sort_unstable();
    named.extend(included.into_iter().rev().map(|(_, table, end_ms)| (table, end_ms)));
    named.truncate(named_max);
    (common_ms, named)
}
