//! Which answers of a replica that may lag can be returned to a client.

use super::Elapsed;
use crate::ids::LogIndex;
use core::time::Duration;

/// How long a replica may take to learn what the leader has. It hears from the leader every 50 ms.
const LEARN_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// What a replica has answered to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// What the read asks for.
    Found,
    /// A redirect.
    Moved,
    /// A refusal, such as that there is no such table.
    Rejected,
}

/// Whom a read has asked last.
///
/// A replica that refuses a read may lag, and not know a table, or a change of one, that the client has seen. So the
/// leader is asked, but only *whether* there is such a thing. What the leader shows is newer than what the next read
/// would find at the replica, and a client of one node must not see it go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reading {
    /// The leader, for a strong read.
    Strong,
    /// Any replica, for an eventual read.
    Eventual,
    /// The leader, because a replica has refused the read.
    Confirming,
    /// Any replica, because the leader has not refused the read.
    CatchingUp,
}

/// What follows a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The finding is the group's answer.
    Accept,
    /// Ask again after this delay.
    Ask(Duration),
    /// The replica is too far behind the leader.
    Fail,
}

impl Reading {
    /// Whether the read has to go to the leader.
    #[must_use]
    pub const fn needs_leader(self) -> bool {
        matches!(self, Self::Strong | Self::Confirming)
    }

    /// Judges a finding. `time` is only called while a replica catches up.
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

/// The applied index of the latest state of a group that an eventual read has returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Floor(LogIndex);

impl Floor {
    /// Whether a state is too old to be shown.
    #[must_use]
    pub fn is_above(self, applied: LogIndex) -> bool {
        applied < self.0
    }

    /// The floor after a state has been shown.
    #[must_use]
    pub fn raised(self, applied: LogIndex) -> Self {
        Self(self.0.max(applied))
    }

    /// The floor after a read has returned a state, if the floor was at `before` when the read began. An older state
    /// lowers the floor, so that later reads do not wait for entries that are out of reach, or that a recovery has lost.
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
