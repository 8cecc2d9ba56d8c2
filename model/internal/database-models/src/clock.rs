//! The model of a cluster's [`Clock`]. All machines may be set to the same wrong time and back
//! again, and may lose power.
//!
//! All nodes act as a single node, so this model does not cover how they compare their clocks. The
//! modules `peers` and `votes` do.

mod peers;
mod votes;

use ringleader_engine::Spec;
use ringleader_protocols::clock::{Clock, SMALL_JUMP_MAX_MS, STEP_HOLD_MS};
use ringleader_protocols::history::{Ground, may_discard};
use stateright::Model;

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 1_440 * MINUTE_MS;
const ERRORS_MS: [i64; 3] = [-60 * MINUTE_MS, 60 * MINUTE_MS, 40 * DAY_MS];
const WAITS_MS: [i64; 3] = [MINUTE_MS, 10 * MINUTE_MS, DAY_MS];

const WAITS_MAX: u8 = 6;
const STEPS_MAX: u8 = 3;
const OUTAGES_MAX: u8 = 1;

pub(crate) fn specs() -> Vec<Spec> {
    let question = "whether a wrong time of all machines dates writes or deletes data";
    let bounds = format!(
        "an error of -1 h, 1 h or 40 days, {STEPS_MAX} steps, {OUTAGES_MAX} outage of no time, a minute or a day, {WAITS_MAX} \
         waits of 1 min, 10 min or a day"
    );
    vec![
        Spec::new("clock", question, Clocks)
            .subject("partitions")
            .bounds(bounds)
            // After an outage, the machines have only their own clocks to rely on, so they may
            // start with the wrong time.
            .always("CLOCK-1", |_, state| {
                state.clock.offset() == 0
                    || state.wrong_ms >= STEP_HOLD_MS
                    || state.has_started_wrong
            })
            .trigger("CLOCK-1", |_, state| state.shown != 0)
            .always("CLOCK-2", |_, state| !state.expires_ahead_of(0))
            .trigger("CLOCK-2", |_, state| state.clock.offset() > 0)
            .always("CLOCK-3", |_, state| {
                // An outage and the correction of a step back look like gaps, which stay held.
                let may_hold = state.shown > 0 || state.outages > 0 || state.error < 0;
                let follows =
                    state.clock.offset() == state.shown && state.clock.pending_step_ms().is_none();
                state.calm_days < 2 || follows && (may_hold || state.clock.held_gap().is_none())
            })
            .trigger("CLOCK-3", |_, state| state.calm_days >= 2 && state.steps > 0)
            .always("CLOCK-4", |_, state| {
                let may_date_early = state.wrong_ms >= SMALL_JUMP_MAX_MS || state.has_started_wrong;
                (state.clock.offset() >= 0 || may_date_early)
                    && !state.expires_ahead_of(state.shown)
            })
            .trigger("CLOCK-4", |_, state| state.shown < state.clock.offset())
            // A wrong time may outlast its correction only if the cluster had accepted it.
            .always("CLOCK-6", |_, state| {
                state.shown != 0 || !(-SMALL_JUMP_MAX_MS..0).contains(&state.clock.offset())
            })
            .trigger("CLOCK-6", |_, state| state.has_started_wrong && state.shown == 0)
            .sometimes("a wrong time is held down for days", |_, state| {
                state.calm_days >= 2 && state.clock.offset() > 0
            })
            .build(),
        peers::spec(),
        votes::spec(),
    ]
}

struct Clocks;

/// The model's state. The monotonic clock shows the true time, so any nonzero offset is an error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    clock: Clock,
    now: i64,
    error: i64,
    /// The offset that the machines show: 0 or the error.
    shown: i64,
    /// The time for which running machines have shown the error.
    wrong_ms: i64,
    has_started_wrong: bool,
    /// The number of whole days since the last clock step or outage, capped at two.
    calm_days: u8,
    waits: u8,
    steps: u8,
    outages: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Wait { ms: i64 },
    Step,
    Outage { ms: i64 },
}

impl State {
    /// Returns whether the cluster would delete data that, by a clock with this offset, is due to
    /// expire one millisecond from now.
    fn expires_ahead_of(&self, offset: i64) -> bool {
        let expiry_ms = self.clock.expiry_ms((self.now + self.clock.offset()).unsigned_abs());
        may_discard(Ground::Expired { due_ms: (self.now + offset).unsigned_abs() + 1, expiry_ms })
    }
}

impl Model for Clocks {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let state = |error| State { now: DAY_MS, error, ..State::default() };
        ERRORS_MS.map(state).into()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend(
            WAITS_MS.map(|ms| Action::Wait { ms }).iter().filter(|_| state.waits < WAITS_MAX),
        );
        actions.extend((state.steps < STEPS_MAX).then_some(Action::Step));
        actions.extend(
            [0, MINUTE_MS, DAY_MS]
                .map(|ms| Action::Outage { ms })
                .iter()
                .filter(|_| state.outages < OUTAGES_MAX),
        );
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Wait { ms } => {
                (next.now, next.waits) = (state.now + ms, state.waits + 1);
                next.wrong_ms += if state.shown == 0 { 0 } else { ms };
                next.calm_days = (state.calm_days + u8::from(ms == DAY_MS)).min(2);
            }
            Action::Step => {
                (next.shown, next.steps, next.calm_days) =
                    (state.error - state.shown, state.steps + 1, 0);
            }
            Action::Outage { ms } => {
                (next.now, next.outages, next.calm_days) = (state.now + ms, state.outages + 1, 0);
                next.has_started_wrong |= state.shown != 0;
                next.clock =
                    Clock::after_outage(state.clock.read(state.now), state.shown, next.now);
            }
        }
        next.clock.observe(next.shown, next.now);
        Some(next)
    }
}
