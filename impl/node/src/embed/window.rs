//! Flow control for a member's commands: how many may be in flight (the *window*), and when the
//! next batch is sent.
//!
//! A command that has been sent cannot be withdrawn, and its caller must wait for every command
//! that was sent before it. The window is therefore about as large as the number of commands that
//! the cluster has answered in the last second. On a high-latency link the window doubles with each
//! round trip, and with a slow state machine it stays small. Further commands wait in the member's
//! queue, where they can still time out without any effect.
//!
//! Under this rule alone, a member that floods the cluster would keep the other members' windows
//! small. A window is therefore also at least an equal share of all the commands that the cluster
//! has applied in that second.

use ringleader_replica::embed::ANSWERS_BYTES_MAX;
use std::time::{Duration, Instant};

/// The window size of a member that has been idle.
const COMMANDS_MIN: usize = 16;

/// The bounds on the length of a measuring period, which is otherwise two round trips. An answer
/// counts toward the window for between one and two periods.
const PERIOD_MIN: Duration = Duration::from_millis(500);
const PERIOD_MAX: Duration = Duration::from_secs(2);

/// The maximum number of commands in one batch.
const BATCH_COMMANDS_MAX: usize = 1024;

pub(super) struct Window {
    /// The number of commands answered in the current period and in the previous one. `since` is
    /// the start of the current period.
    answered: [usize; 2],
    since: Instant,
    /// This member's equal share of all the commands that were applied in the same two periods.
    shares: [usize; 2],
    /// The applied index at the last observation, and the time of that observation.
    last_applied: Option<(u64, Instant)>,
    /// The shortest time in which the current leader has answered a batch.
    round_trip: Option<Duration>,
    /// Whether the last batch took longer than any link's latency can explain. If so, even the
    /// window of an idle member may be too large.
    is_slow: bool,
    /// The length of the longest answer in the last batch.
    answer_bytes: usize,
}

impl Window {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            answered: [0; 2],
            since: now,
            shares: [0; 2],
            last_applied: None,
            round_trip: None,
            is_slow: false,
            answer_bytes: 0,
        }
    }

    /// Forgets the round-trip time, because the link to a new leader may be slower.
    pub(super) fn on_new_leader(&mut self) {
        self.round_trip = None;
    }

    /// Records the answers to a batch of `commands` commands that was sent at `sent`.
    pub(super) fn on_answers(
        &mut self,
        now: Instant,
        sent: Instant,
        commands: usize,
        answer_bytes: usize,
    ) {
        let took = now.saturating_duration_since(sent);
        self.round_trip = Some(self.round_trip.map_or(took, |it| it.min(took)));
        self.forget_old_answers(now);
        self.answered[0] += commands;
        (self.is_slow, self.answer_bytes) = (took > PERIOD_MAX, answer_bytes);
        if self.is_slow {
            // Count only a fraction of these answers. They arrived together, but took several
            // periods to produce.
            self.answered = [commands / 4, 0];
        }
    }

    /// Records this member's applied index, and credits the member with an equal share of the
    /// progress among `members` members.
    pub(super) fn on_applied(&mut self, now: Instant, applied: u64, members: usize) {
        self.forget_old_answers(now);
        let last = self.last_applied.replace((applied, now));
        if let Some((before, _)) = last.filter(|(_, at)| now < *at + PERIOD_MIN) {
            self.shares[0] += usize::try_from(applied.saturating_sub(before)).unwrap_or_default()
                / members.max(1);
        }
    }

    fn forget_old_answers(&mut self, now: Instant) {
        let period = (2 * self.round_trip.unwrap_or_default()).clamp(PERIOD_MIN, PERIOD_MAX);
        let age = now.saturating_duration_since(self.since);
        if age >= period {
            for counts in [&mut self.answered, &mut self.shares] {
                *counts = [0, if age < 2 * period { counts[0] } else { 0 }];
            }
            self.since = now;
        }
    }

    /// Returns how many commands may be in flight.
    pub(super) fn commands(&mut self, now: Instant) -> usize {
        self.forget_old_answers(now);
        let least = if self.is_slow { 1 } else { COMMANDS_MIN };
        least.max(self.answered.iter().sum()).max(self.shares.iter().sum())
    }

    /// Returns the maximum number of commands in a batch, chosen so that their answers are likely
    /// to fit in the response.
    pub(super) fn batch_commands(&self) -> usize {
        (ANSWERS_BYTES_MAX / 2 / self.answer_bytes.max(1)).clamp(1, BATCH_COMMANDS_MAX)
    }
}

/// Decides whether to hold back the queued commands until more have arrived.
///
/// Callers often make their next call as soon as they have an answer. If the first new command were
/// sent at once, the other callers would have to wait for an extra round trip. After an answer, the
/// queue therefore waits briefly until it holds as many commands as were open before. If those
/// commands do not arrive, the wait is skipped for an exponentially growing number of batches.
pub(super) struct Gathering {
    /// The number of commands that were open just before the last answer.
    expected: usize,
    /// The time until which to wait for the expected commands.
    until: Option<Instant>,
    /// The number of upcoming answers after which not to wait. `penalty` is the value that this
    /// takes after the next unsuccessful wait.
    skips: u32,
    penalty: u32,
}

/// The longest wait for callers to submit their next commands.
const GATHERING_MAX: Duration = Duration::from_millis(1);
const PENALTY_MAX: u32 = 1024;

impl Gathering {
    pub(super) fn new() -> Self {
        Self { expected: 1, until: None, skips: 0, penalty: 0 }
    }

    /// Records that a batch was answered. `commands` is the number of commands that are queued or
    /// in flight, including those of this batch.
    pub(super) fn on_answers(&mut self, now: Instant, commands: usize) {
        self.expected = commands;
        self.until = (self.skips == 0).then(|| now + GATHERING_MAX);
        self.skips = self.skips.saturating_sub(1);
    }

    /// Returns the number of commands at which a batch is sent without waiting.
    pub(super) fn enough(&self) -> usize {
        self.expected.max(1)
    }

    /// Returns the time until which a queue with too few commands should be held back, even though
    /// nothing is in flight.
    pub(super) fn waits_until(&self, now: Instant) -> Option<Instant> {
        self.until.filter(|&until| now < until)
    }

    /// Records that a batch is being sent. `has_waited_in_vain` is true if the batch was held back
    /// and is still not full.
    pub(super) fn on_send(&mut self, has_waited_in_vain: bool) {
        if self.until.take().is_none() {
            return;
        }
        if has_waited_in_vain {
            self.skips = self.penalty;
            self.penalty = (2 * self.penalty + 1).min(PENALTY_MAX);
        } else {
            self.penalty /= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the window size after `rounds` rounds. In each round, a full window of commands is
    /// answered in the time that `took` returns for that many commands.
    fn after(rounds: usize, took: impl Fn(u32) -> Duration) -> usize {
        let mut now = Instant::now();
        let mut window = Window::new(now);
        for _ in 0..rounds {
            let (sent, commands) = (now, window.commands(now).min(100_000));
            now += took(commands.try_into().unwrap());
            window.on_answers(now, sent, commands, 8);
        }
        window.commands(now)
    }

    #[test]
    fn a_member_gets_its_share_of_what_another_has_applied() {
        let (mut window, now) = (Window::new(Instant::now()), Instant::now());
        window.on_applied(now, 1_000_000, 3);
        assert_eq!(window.commands(now), COMMANDS_MIN);
        window.on_applied(now + PERIOD_MIN / 4, 1_003_000, 3);
        assert_eq!(window.commands(now + PERIOD_MIN / 4), 1000);
        assert_eq!(window.commands(now + 4 * PERIOD_MIN), COMMANDS_MIN);
    }

    #[test]
    fn callers_that_do_not_come_back_are_seldom_waited_for() {
        let (mut gathering, now) = (Gathering::new(), Instant::now());
        let mut waits_in = |rounds, come_back: bool| {
            let round = |_: &u32| {
                gathering.on_answers(now, 64);
                let waits = gathering.waits_until(now).is_some();
                gathering.on_send(waits && !come_back);
                waits
            };
            (0..rounds).filter(round).count()
        };
        assert_eq!(waits_in(100, true), 100);
        assert!(waits_in(10_000, false) < 25);
        assert!(waits_in(2 * PENALTY_MAX, true) >= PENALTY_MAX as usize);
    }

    #[test]
    fn the_window_grows_on_a_long_link_and_stays_small_for_a_slow_machine() {
        for millis in [1, 50, 300] {
            assert!(after(40, |_| Duration::from_millis(millis)) >= 4096, "{millis} ms");
        }
        for rounds in 5..40 {
            for (millis, most) in [(10, 500), (200, 25), (3000, 1)] {
                let window = after(rounds, |commands| Duration::from_millis(millis) * commands);
                assert!(window <= most, "{window} commands of {millis} ms");
            }
        }
    }
}
