//! What a round records about the other tables, so that a restore can tell an idle table from one that is behind.
//!
//! The series of an idle table ends minutes before that of a busy one, and so does the series of a table whose archive
//! has a gap. Only the coordinator knows the difference. Each round therefore records a *common time*, up to which the
//! archive has every write of the other tables, and it *names* some tables together with the time that their series
//! must reach for that to hold. All tables for which the common time does not hold are named, with a time that their
//! series do not reach. [`super::restore`] reads these records, and states the properties.

use alloc::vec::Vec;

/// The other tables that a round names.
pub const NAMED_MAX: usize = 32;

/// The most that a table is set back to agree with the others: the time for which an idle one has no round, and some more.
pub const SET_BACK_MAX_MS: u64 = 900_000;

/// How long before a look at an idle table a transaction may have got its time, without having reached that table yet.
/// Only a seal rules such a transaction out, and a seal would wake the table's groups.
const IN_FLIGHT_MAX_MS: u64 = 2_000;

/// What the coordinator knows of another table that has point-in-time recovery, or still has files from it.
#[derive(Clone, Copy, Debug)]
pub struct Peer<T> {
    /// The table.
    pub table: T,
    /// The end of the window that the table's next writes will extend. There is none during a gap or the first copy, and
    /// once recovery is off.
    pub end_ms: Option<u64>,
    /// Whether that window includes every write that the series has archived.
    pub is_at_rest: bool,
    /// No archived write is later than this time.
    pub written_ms: u64,
    /// When the archive was last seen to have every write of the table.
    pub idle_ms: u64,
}

impl<T> Peer<T> {
    /// The time up to which the window has every write, unless the table is too far behind for the others to wait.
    fn reached_ms(&self, sealed_ms: u64) -> Option<u64> {
        let reached_ms = self.end_ms?.max(self.idle_ms.saturating_sub(IN_FLIGHT_MAX_MS));
        (reached_ms.saturating_add(SET_BACK_MAX_MS) >= sealed_ms).then_some(reached_ms)
    }
}

/// Returns the latest common time that the busy tables allow, and the tables that have to be found idle for that time.
pub fn worth_a_look<T: Copy>(sealed_ms: u64, peers: &[Peer<T>]) -> (u64, Vec<T>) {
    let busy = peers.iter().filter(|it| !it.is_at_rest).filter_map(|it| it.reached_ms(sealed_ms));
    let wanted_ms = busy.fold(sealed_ms, u64::min);
    let is_behind = |it: &&Peer<T>| it.reached_ms(sealed_ms).is_none_or(|it| it < wanted_ms);
    let resting = peers.iter().filter(|it| it.is_at_rest && it.end_ms.is_some());
    (wanted_ms, resting.filter(is_behind).map(|it| it.table).collect())
}

/// Returns the common time and the named tables for a round that has sealed a time and settled its transactions.
///
/// After the tables that are left out of the common time come those that were written last. Naming them reveals the loss
/// of their last rounds.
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
        // A reader would take the tables that find no room for idle.
        common_ms = 0;
    }
    included.sort_unstable();
    named.extend(included.into_iter().rev().map(|(_, table, end_ms)| (table, end_ms)));
    named.truncate(named_max);
    (common_ms, named)
}
