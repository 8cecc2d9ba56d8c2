//! The rules for which answers from a possibly lagging replica may be returned to a client.

use super::Elapsed;
use core::time::Duration;
use ringleader_core::ids::LogIndex;

/// How long a replica may take to catch up with the leader. The leader contacts it every 50 ms.
const LEARN_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// What a replica has answered to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The data that the read asked for.
    Found,
    /// A redirect.
    Moved,
    /// A refusal, for example because the table does not exist.
    Rejected,
}

/// The stage of a read, which says whether it goes to the leader or to any replica.
///
/// A replica that refuses a read may be lagging, and may not yet know about a table, or a change to
/// a table, that the client has already seen. So the router asks the leader, but only to learn
/// *whether* the refusal is right. It does not return the leader's data, because the next read at
/// the replica could find older data, and a client that uses one node must not see data go back in
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reading {
    /// A strong read, which goes to the leader.
    Strong,
    /// An eventual read, which goes to any replica.
    Eventual,
    /// A replica has refused the read, so the read goes to the leader to confirm the refusal.
    Confirming,
    /// The leader has not refused the read, so the read is retried at any replica until that has
    /// caught up.
    CatchingUp,
}

/// The action to take after a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Accept the finding as the group's answer.
    Accept,
    /// Ask again after this delay.
    Ask(Duration),
    /// Fail the read, because the replica is too far behind the leader.
    Fail,
}

impl Reading {
    /// Whether the read has to go to the leader.
    #[must_use]
    pub const fn needs_leader(self) -> bool {
        matches!(self, Self::Strong | Self::Confirming)
    }

    /// Decides what to do with a finding, and advances the stage. `time` is called only while
    /// waiting for a replica to catch up.
    pub fn after(&mut self, finding: Finding, time: impl FnOnce() -> Elapsed) -> Verdict {
        let (next, delay) = match (*self, finding) {
            (Self::Eventual, Finding::Rejected) => (Self::Confirming, Duration::ZERO),
            (Self::Confirming, Finding::Found) => (Self::CatchingUp, Duration::ZERO),
            (Self::CatchingUp, Finding::Rejected) => {
                let is_late = time().exceeds(LEARN_MAX);
                return if is_late { Verdict::Fail } else { Verdict::Ask(LOOK_INTERVAL) };
            }
            _ => return Verdict::Accept,
        };
        *self = next;
        Verdict::Ask(delay)
    }
}

/// The lower bound for eventual reads of a group: the applied index of the latest state that such a
/// read has returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Floor(LogIndex);

impl Floor {
    /// Returns whether a state with this applied index is too old to be returned.
    #[must_use]
    pub fn is_above(self, applied: LogIndex) -> bool {
        applied < self.0
    }

    /// Returns the floor after a state with this applied index has been returned.
    #[must_use]
    pub fn raised(self, applied: LogIndex) -> Self {
        Self(self.0.max(applied))
    }

    /// Returns the floor after a read has returned the state at `applied`. `before` is the floor
    /// when that read began.
    ///
    /// If the floor has not moved since then, an older state lowers it. Later reads then do not
    /// wait for entries that are unreachable, or that a recovery has lost.
    #[must_use]
    pub fn settled(self, before: Self, applied: LogIndex) -> Self {
        if self == before { Self(applied) } else { self.raised(applied) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_below_the_floor_is_refused_until_a_read_gives_the_floor_up() {
        let floor = Floor::default().raised(LogIndex(9));
        assert!(!floor.is_above(LogIndex(9)) && floor.is_above(LogIndex(5)));
        let floor = floor.settled(floor, LogIndex(5));
        assert!(!floor.is_above(LogIndex(5)) && floor.is_above(LogIndex(4)));
    }

    #[test]
    fn a_slow_read_does_not_lower_a_floor_that_has_risen_meanwhile() {
        let (before, floor) = (Floor(LogIndex(9)), Floor(LogIndex(12)));
        assert_eq!(floor.settled(before, LogIndex(5)).settled(before, LogIndex(10)), floor);
    }

    #[test]
    fn a_replica_that_lags_answers_itself_once_it_knows_the_table() {
        let time = |waited| move || Elapsed { waited, slack: Duration::ZERO };
        let mut reading = Reading::Eventual;
        for finding in [Finding::Rejected, Finding::Found, Finding::Rejected] {
            assert!(matches!(reading.after(finding, time(Duration::ZERO)), Verdict::Ask(_)));
        }
        assert!(!reading.needs_leader());
        assert_eq!(reading.after(Finding::Rejected, time(LEARN_MAX)), Verdict::Fail);
        assert_eq!(reading.after(Finding::Found, time(LEARN_MAX)), Verdict::Accept);
    }
}
