//! Time in a group: the pre-vote window, check-quorum, leases and the bound on clock drift.
//!
//! The clocks of different replicas are never compared. Each replica uses only its own clock, and
//! only the *rates* of the clocks must be bounded (Liskov 1991; Ongaro's dissertation, section
//! 6.4.1). A deadline refers to the clock of the replica that set it. Rebasing sets an expired
//! deadline to 0, so the state does not record how long ago it expired.

use crate::ids::Tick;

/// Pre-vote, check-quorum and lease settings. With all of them off, the replica never reads a
/// clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Timing {
    /// The pre-vote window. Setting it enables pre-vote, and a replica refuses pre-votes for this
    /// long after it has heard from the leader. With `None`, a follower campaigns as soon as its
    /// timer fires.
    #[doc(alias = "pre_vote_window")]
    pub evidence: Option<Tick>,
    /// Check-quorum: a leader that has not heard from a commit quorum for this long steps down. With
    /// `None`, it leads until it learns of a later term.
    #[doc(alias = "check_quorum")]
    pub quorum_timeout: Option<Tick>,
    /// The leader's lease, within which it serves reads locally. With `None`, every read takes a
    /// read-index round.
    pub lease: Option<Lease>,
    /// The minimum time for which a replica withholds its vote after it confirms a round,
    /// regardless of its own `lease`. If replicas may have different leases, this must be the
    /// longest [`Lease::wait`] among them. With `None`, all replicas must always have the same
    /// `lease`.
    pub promise: Option<Tick>,
}

/// How long a confirmed leader may serve reads locally.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Lease {
    /// The length of the lease, measured on the leader's clock from when the confirming round was
    /// *sent*.
    pub span: Tick,
    /// The bound on clock drift.
    pub drift: Drift,
}

/// The largest error of a clock's rate, as the fraction `parts / of`. For example, 200 ppm is 200 /
/// 1,000,000. In one true second, a clock advances by between `1 - parts/of` and `1 + parts/of`
/// seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Drift {
    /// The numerator, which must be less than `of`.
    pub parts: u64,
    /// The denominator.
    pub of: u64,
}

impl Lease {
    /// A lease of 200 ms, which is safe while no clock's rate is off by more than a tenth.
    pub const USUAL: Self = Self { span: Tick(200_000), drift: Drift { parts: 1, of: 10 } };

    /// Returns how long a replica must withhold its vote, on its own clock, after it confirms a
    /// round. This is `span * (1 + rho) / (1 - rho)` rounded up, where `rho` is the drift. It
    /// covers the worst case, in which the leader has the slowest allowed clock and the voter the
    /// fastest.
    ///
    /// # Panics
    ///
    /// If the drift is not below 1.
    #[must_use]
    pub fn wait(&self) -> Tick {
        let Drift { parts, of } = self.drift;
        assert!(parts < of, "a drift of {parts} / {of} is not below 1");
        let scaled = u128::from(self.span.0) * u128::from(of + parts);
        Tick(u64::try_from(scaled.div_ceil(u128::from(of - parts))).unwrap_or(u64::MAX))
    }
}

/// An expiry time on one replica's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Deadline(Tick);

impl Deadline {
    /// A deadline that has passed at every clock reading.
    pub(super) const OVER: Self = Self(Tick(0));

    /// Returns the deadline that lies `span` after `now`.
    pub(super) fn after(now: Tick, span: Tick) -> Self {
        Self(Tick(now.0.saturating_add(span.0)))
    }

    /// Returns whether the deadline has been reached at `now`.
    pub(super) fn is_over(self, now: Tick) -> bool {
        now >= self.0
    }

    /// Shifts the deadline so that time is counted from `origin`.
    pub(super) fn rebase(&mut self, origin: Tick) {
        self.0.0 = self.0.0.saturating_sub(origin.0);
    }
}

/// A replica's clock reading and deadlines, in any role. It is constant while [`Timing`] is off.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Time {
    /// The driver's clock at the last step.
    pub(super) now: Tick,
    /// The end of the pre-vote window.
    pub(super) heard_until: Deadline,
    /// The replica withholds its vote until then, because a leader's lease may hold.
    pub(super) bound_until: Deadline,
    /// The number of pre-votes started in this term.
    pub(super) polls: u64,
}

impl Time {
    /// Shifts the clock reading and the deadlines so that time is counted from `origin`.
    pub(super) fn rebase(&mut self, origin: Tick) {
        self.now.0 = self.now.0.saturating_sub(origin.0);
        self.heard_until.rebase(origin);
        self.bound_until.rebase(origin);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the wait for the drift bounds of the model and of realistic clocks, and that it
    /// saturates.
    #[test]
    fn a_wait_covers_the_slowest_holder_and_the_fastest_waiter() {
        for (span, parts, of, wait) in [
            (3, 1, 3, 6),
            (3, 1, 7, 4),
            (3, 0, 1, 3),
            (10_000, 200, 1_000_000, 10_005),
            (10_000, 1, 100, 10_203),
            (u64::MAX, 1, 2, u64::MAX),
        ] {
            let lease = Lease { span: Tick(span), drift: Drift { parts, of } };
            assert_eq!(lease.wait(), Tick(wait), "{lease:?}");
        }
    }

    #[test]
    fn a_deadline_that_has_passed_is_the_same_however_long_ago() {
        let mut deadline = Deadline::after(Tick(5), Tick(3));
        assert!(!deadline.is_over(Tick(7)) && deadline.is_over(Tick(8)));
        deadline.rebase(Tick(6));
        assert_eq!(deadline, Deadline::after(Tick(0), Tick(2)));
        deadline.rebase(Tick(9));
        assert_eq!(deadline, Deadline::OVER);
        assert!(deadline.is_over(Tick(0)));
    }
}
