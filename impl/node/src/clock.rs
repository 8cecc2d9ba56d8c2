//! The clock that replicas use for leases.
//!
//! The clock never goes backward, and keeps running while the machine is suspended, because a
//! leader must notice on waking that its lease has expired. It therefore uses `CLOCK_BOOTTIME`
//! rather than [`std::time::Instant`], which stops during a suspend. Leases depend on the clock's
//! *rate*, which a time synchronization daemon may change by a bounded fraction (see
//! [`ringleader_core::group::Drift`]).

use crate::system::since_boot;
use ringleader_core::ids::Tick;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A clock that counts the microseconds since the node started.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    origin: Duration,
    skew: Option<Skew>,
}

/// Distorts a node's clock for fault injection, so that it runs too fast or too slowly, or jumps
/// ahead. The clock never goes backward. Clones control the same clock.
///
/// Timers are not affected, because no safety property depends on them.
#[derive(Clone, Debug)]
pub struct Skew {
    bend: Arc<Mutex<Bend>>,
}

/// The current distortion: at the real time `since` the clock read `shown`, and it has run at its
/// own rate since then.
#[derive(Clone, Copy, Debug)]
struct Bend {
    since: Duration,
    shown: Duration,
    rate_ppm: i32,
}

impl Bend {
    fn at(&self, time: Duration) -> Duration {
        let elapsed = time.saturating_sub(self.since);
        let bent = elapsed.mul_f64(1.0 + f64::from(self.rate_ppm) / 1e6);
        self.shown + bent
    }
}

impl Default for Skew {
    fn default() -> Self {
        let now = since_boot();
        Self { bend: Arc::new(Mutex::new(Bend { since: now, shown: now, rate_ppm: 0 })) }
    }
}

impl Skew {
    /// Makes the clock run fast by `rate_ppm` parts per million from now on, or slow if the rate is
    /// negative. The rate is clamped to at least -1,000,000, at which the clock stands still.
    pub fn set_rate(&self, rate_ppm: i32) {
        self.change(|bend| bend.rate_ppm = rate_ppm.max(-1_000_000));
    }

    /// Moves the clock ahead by the given duration.
    pub fn jump(&self, by: Duration) {
        self.change(|bend| bend.shown += by);
    }

    /// Returns the distorted clock's reading of the time since the machine booted.
    #[must_use]
    pub fn shows(&self) -> Duration {
        self.lock().at(since_boot())
    }

    fn change(&self, change: impl FnOnce(&mut Bend)) {
        let mut bend = self.lock();
        let now = since_boot();
        *bend = Bend { since: now, shown: bend.at(now), ..*bend };
        change(&mut bend);
    }

    fn lock(&self) -> MutexGuard<'_, Bend> {
        self.bend.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clock {
    /// Creates a clock that starts at zero now.
    pub(crate) fn start(skew: Option<Skew>) -> Self {
        let origin = skew.as_ref().map_or_else(since_boot, Skew::shows);
        Self { origin, skew }
    }

    /// Returns the current time. Call this *after* taking an input from its queue. Otherwise, a
    /// read could be checked against an earlier time, at which an expired lease was still valid.
    pub(crate) fn now(&self) -> Tick {
        let shown = self.skew.as_ref().map_or_else(since_boot, Skew::shows);
        let elapsed = shown.saturating_sub(self.origin).as_micros();
        Tick(u64::try_from(elapsed).expect("a node does not run for 500,000 years"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_counts_microseconds_from_its_start() {
        let (clock, instant) = (Clock::start(None), std::time::Instant::now());
        let first = clock.now();
        while instant.elapsed() < Duration::from_millis(2) {}
        let second = clock.now();
        let elapsed = u64::try_from(instant.elapsed().as_micros()).unwrap();
        assert!(second.0 - first.0 <= elapsed + 1 && second.0 >= 2000, "{first:?} {second:?}");
    }

    #[test]
    fn a_bent_clock_runs_at_its_rate_and_never_back() {
        let ms = Duration::from_millis;
        let bend = Bend { since: ms(100), shown: ms(500), rate_ppm: -250_000 };
        assert_eq!((bend.at(ms(100)), bend.at(ms(140))), (ms(500), ms(530)));
        assert_eq!(bend.at(ms(90)), ms(500), "the past is not shown");
        let stopped = Bend { rate_ppm: -1_000_000, ..bend };
        assert_eq!(stopped.at(ms(900)), ms(500));

        let skew = Skew::default();
        let clock = Clock::start(Some(skew.clone()));
        skew.set_rate(-2_000_000);
        let first = clock.now();
        skew.jump(Duration::from_hours(1));
        assert_eq!(clock.now().0 - first.0, 3_600_000_000);
        skew.set_rate(i32::MIN);
        assert_eq!(clock.now().0 - first.0, 3_600_000_000);
    }
}
