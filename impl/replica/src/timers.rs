//! A replica's timers. Their random jitter is chosen here, because the core is deterministic. Times
//! are readings of the driver's clock, in microseconds.

use crate::limits::{LATE_GRACE, LATE_MAX};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_core::group::Timer;
use ringleader_core::ids::Tick;

/// Returns a random duration of at most `bound`.
fn up_to(random: &mut SplitMix64, bound: Tick) -> u64 {
    random.next_u64() % bound.0.saturating_add(1)
}

/// The armed timers and their deadlines.
#[derive(Clone, Debug)]
pub(crate) struct Timers<T = Timer> {
    /// The armed timers, sorted by timer. A vector is enough, because there are few.
    armed: Vec<(T, Armed)>,
    random: SplitMix64,
}

#[derive(Clone, Copy, Debug)]
struct Armed {
    at: Tick,
    /// Whether the timer was late and has already been given its grace period.
    deferred: bool,
}

impl<T: Ord> Timers<T> {
    /// Creates a set with no armed timer. `seed` seeds the jitter.
    #[must_use]
    pub(crate) fn new(seed: u64) -> Self {
        Self { armed: Vec::new(), random: SplitMix64::seed_from_u64(seed) }
    }

    /// Sets a timer to fire at `now` plus `delay` plus a random part of `jitter`. This replaces any
    /// earlier deadline of the same timer.
    pub(crate) fn arm(&mut self, timer: T, delay: Tick, jitter: Tick, now: Tick) {
        let jitter = up_to(&mut self.random, jitter);
        let at = Tick(now.0.saturating_add(delay.0).saturating_add(jitter));
        let armed = Armed { at, deferred: false };
        match self.place(&timer) {
            Ok(place) => self.armed[place].1 = armed,
            Err(place) => self.armed.insert(place, (timer, armed)),
        }
    }

    /// Returns a timer's index in `armed`, or the index at which to insert it.
    fn place(&self, timer: &T) -> Result<usize, usize> {
        self.armed.binary_search_by(|(armed, _)| armed.cmp(timer))
    }

    /// Cancels a timer.
    #[expect(clippy::needless_pass_by_value, reason = "a name is given as it is to `arm`")]
    pub(crate) fn disarm(&mut self, timer: T) {
        if let Ok(place) = self.place(&timer) {
            self.armed.remove(place);
        }
    }

    /// Cancels all timers.
    pub(crate) fn disarm_all(&mut self) {
        self.armed.clear();
    }

    /// Returns the earliest deadline.
    #[must_use]
    pub(crate) fn next(&self) -> Option<Tick> {
        self.armed.iter().map(|(_, armed)| armed.at).min()
    }

    /// Takes the timer that has been due the longest, so that no timer can starve another.
    pub(crate) fn take_earliest(&mut self, now: Tick) -> Option<T> {
        let earliest = self.next().filter(|&at| at <= now)?;
        let place = self.armed.iter().position(|(_, armed)| armed.at == earliest)?;
        Some(self.armed.remove(place).0)
    }
}

impl Timers {
    /// Takes a timer that is due, if there is one.
    ///
    /// A late election timer means that this thread was not running, for example because it was
    /// writing the tree or the process was paused. The leader's heartbeats may still be unread in
    /// the socket, so the timer is deferred once.
    pub(crate) fn take_due(&mut self, now: Tick) -> Option<Timer> {
        let election = self.place(&Timer::Election).ok().map(|place| &mut self.armed[place].1);
        if let Some(election) = election
            && !election.deferred
            && now.0.saturating_sub(election.at.0) > LATE_MAX.0
        {
            *election = Armed { at: Tick(now.0 + LATE_GRACE.0), deferred: true };
        }
        let due = self.armed.iter().position(|(_, armed)| armed.at <= now)?;
        Some(self.armed.remove(due).0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Tick = Tick(1_000_000);

    fn after(micros: u64) -> Tick {
        Tick(START.0 + micros)
    }

    #[test]
    fn a_timer_armed_again_fires_once_at_the_later_time() {
        let mut timers = Timers::new(1);
        timers.arm(Timer::Election, Tick(1000), Tick(0), START);
        timers.arm(Timer::Election, Tick(5000), Tick(0), START);
        assert_eq!(timers.next(), Some(after(5000)));
        assert_eq!(timers.take_due(after(4000)), None);
        assert_eq!(timers.take_due(after(5000)), Some(Timer::Election));
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn an_election_timer_that_is_late_waits_for_what_the_leader_said_once() {
        let late = after(LATE_MAX.0 + 2000);
        let mut timers = Timers::new(1);
        timers.arm(Timer::Election, Tick(1000), Tick(0), START);
        timers.arm(Timer::Heartbeat, Tick(1000), Tick(0), START);
        assert_eq!(timers.take_due(late), Some(Timer::Heartbeat));
        assert_eq!(timers.take_due(late), None);
        assert_eq!(timers.next(), Some(Tick(late.0 + LATE_GRACE.0)));
        // The election timer is late a second time, and now it fires.
        let later = Tick(late.0 + 2 * LATE_GRACE.0 + LATE_MAX.0);
        assert_eq!(timers.take_due(later), Some(Timer::Election));
    }

    #[test]
    fn jitter_stays_within_its_bound_and_uses_it() {
        let mut random = SplitMix64::seed_from_u64(7);
        let shares: std::collections::BTreeSet<_> =
            (0..1000).map(|_| up_to(&mut random, Tick(10))).collect();
        assert_eq!((shares.len(), shares.last()), (11, Some(&10)));
        assert_eq!(up_to(&mut random, Tick(0)), 0);
    }
}
