//! How many commands a member has in flight, and when it sends the next batch.
//!
//! A command that was sent cannot be taken back, and its caller waits for all that were sent before it. So the window holds
//! about as many commands as the cluster has answered in the last second. On a long link the window doubles with each round
//! trip, and with a slow state machine it stays small. The other commands wait in the member's queue, where they can still
//! time out without an effect.
//!
//! A member that floods the cluster would keep the others' windows small in this way. So a window also holds an equal share
//! of all that the cluster has applied in that second.

use ringleader_replica::embed::ANSWERS_BYTES_MAX;
use std::time::{Duration, Instant};

/// The window of a member that has been idle.
const COMMANDS_MIN: usize = 16;

/// Answers count for between one and two periods. A period lasts two round trips, within these bounds.
const PERIOD_MIN: Duration = Duration::from_millis(500);
const PERIOD_MAX: Duration = Duration::from_secs(2);

/// The most commands in one batch.
const BATCH_COMMANDS_MAX: usize = 1024;

pub(super) struct Window {
    /// The commands that were answered in this period and in the one before it, and when this one began.
    answered: [usize; 2],
    since: Instant,
    /// This member's share of the commands that all members have had applied, in the same periods.
    shares: [usize; 2],
    /// The applied index when it was last looked at, and that time.
    last_applied: Option<(u64, Instant)>,
    /// The shortest time in which this leader has answered a batch.
    round_trip: Option<Duration>,
    /// Whether the last batch took longer than any link does, so that even an idle member's window may be too much.
    is_slow: bool,
    /// The longest answer in the last batch.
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

    /// The link to another leader may be longer.
    pub(super) fn on_new_leader(&mut self) {
        self.round_trip = None;
    }

    /// A batch of `commands` that was sent at `sent` has been answered.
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
            // These answers have come at once, but their work has taken several periods.
            self.answered = [commands / 4, 0];
        }
    }

    /// Notes the index that this member, one of so many, has applied.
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

    /// How many commands may be in flight.
    pub(super) fn commands(&mut self, now: Instant) -> usize {
        self.forget_old_answers(now);
        let least = if self.is_slow { 1 } else { COMMANDS_MIN };
        least.max(self.answered.iter().sum()).max(self.shares.iter().sum())
    }

    /// How many commands a batch may have, so that their answers probably fit in its response.
    pub(super) fn batch_commands(&self) -> usize {
        (ANSWERS_BYTES_MAX / 2 / self.answer_bytes.max(1)).clamp(1, BATCH_COMMANDS_MAX)
    }
}

/// Decides whether the queued commands should wait for further ones.
///
/// Callers often make their next call as soon as they have an answer. If the first of them left at once, the others would wait
/// for a whole further round trip. So after an answer the queue waits briefly until as many commands are back as there were
/// before. If they do not come back, it stops waiting for longer and longer.
pub(super) struct Gathering {
    /// The open commands just before the last answer.
    expected: usize,
    /// Until when those are waited for.
    until: Option<Instant>,
    /// The answers after which nothing is waited for, and how many those will be after the next wait in vain.
    skips: u32,
    penalty: u32,
}

/// The longest wait for callers to come back.
const GATHERING_MAX: Duration = Duration::from_millis(1);
const PENALTY_MAX: u32 = 1024;

/// So many commands are enough in any case. Two such batches let the callers work while the cluster does.
const GATHERED_MAX: usize = 512;

impl Gathering {
    pub(super) fn new() -> Self {
        Self { expected: 1, until: None, skips: 0, penalty: 0 }
    }

    /// A batch is answered while so many commands are queued or in flight, its own included.
    pub(super) fn on_answers(&mut self, now: Instant, commands: usize) {
        self.expected = commands;
        self.until = (self.skips == 0).then(|| now + GATHERING_MAX);
        self.skips = self.skips.saturating_sub(1);
    }

    /// How many commands make a batch that waits for nothing.
    pub(super) fn enough(&self) -> usize {
        self.expected.clamp(1, GATHERED_MAX)
    }

    /// Until when a queue that has not enough commands should wait, although nothing is in flight.
    pub(super) fn waits_until(&self, now: Instant) -> Option<Instant> {
        self.until.filter(|&until| now < until)
    }

    /// A batch is sent. `has_waited_in_vain` says whether it has been held back and is still not full.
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

    /// The window after some rounds, each of which answers a full window in the time that `took` gives for it.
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
