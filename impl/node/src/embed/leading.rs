//! What only the leader does: it fires timers, begins migrations, and hands the leadership to a
//! member that suits it better.

use super::gate::clock;
use super::service::{RETRY_DELAY, Service, State};
use crate::outcome::Outcome;
use bytes::Bytes;
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{Errand, Request};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The service for one-way messages that carry a [`Fitness`]. Such a message also shows that its
/// sender reads the fourth format version.
pub(super) const FITNESS_SERVICE: u8 = 10;
const FITNESS_INTERVAL: Duration = Duration::from_millis(250);
const FITNESS_LIFE: Duration = Duration::from_secs(3);

/// How long one call of the state machine must have run until the member counts as busy, and until
/// a leader hands over. The gap keeps the leadership in place if a command is slow on every member.
const BUSY_AFTER: Duration = Duration::from_millis(500);
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// The pause after an attempt to hand over, because each attempt holds up commands.
const HAND_OVER_REST: Duration = Duration::from_secs(2);

/// How often the leader looks for new timers, and how many it fires with one entry.
const TIMER_INTERVAL: Duration = Duration::from_millis(50);
const TIMERS_PER_ENTRY: usize = 1024;

/// How often a resting leader with a timer reads the clock, which may have been set.
const CLOCK_INTERVAL: Duration = Duration::from_secs(5);

/// How well a member suits the leadership.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fitness {
    priority: u8,
    pub(super) is_busy: bool,
}

/// This member's fitness, and what the other members have last said about theirs.
pub(super) struct Rivals {
    own: Cell<Fitness>,
    others: RefCell<BTreeMap<NodeId, (Fitness, Instant)>>,
}

impl Rivals {
    pub(super) fn new(priority: u8) -> Self {
        Self { own: Cell::new(Fitness { priority, is_busy: false }), others: RefCell::default() }
    }
}

impl<S: State> Service<S> {
    pub(super) fn on_fitness(&self, from: NodeId, message: &[u8]) {
        if let [priority, is_busy, ..] = *message {
            let fitness = Fitness { priority, is_busy: is_busy != 0 };
            self.rivals.others.borrow_mut().insert(from, (fitness, Instant::now()));
            // A busy leader needs to hear who could take over.
            if fitness.is_busy {
                self.rouse();
            }
        }
    }

    pub(super) fn fitness_of(&self, node: NodeId) -> Option<Fitness> {
        self.rivals.others.borrow().get(&node).map(|it| it.0)
    }

    /// Fires the timers that are due, and migrates the state once every member has a new version.
    pub(super) async fn keep_time(&self) -> Infallible {
        let mut reports = self.reports.subscribe();
        loop {
            drop(reports.wait_for(super::Report::is_leader).await);
            let pause = if self.is_founded() && self.may_stamp() && self.pay_leap().await {
                self.write_what_is_due().await
            } else {
                TIMER_INTERVAL
            };
            if pause.is_zero() {
                continue;
            }
            if self.is_resting() {
                drop(timeout(pause, self.awake()).await);
            } else {
                sleep(pause.min(TIMER_INTERVAL)).await;
            }
        }
    }

    /// Writes one entry if any is due. Returns the longest time to wait before the next call.
    async fn write_what_is_due(&self) -> Duration {
        let found = self.with_replica(|it| {
            let timeline = it.state().bookkeeping().timeline();
            let now = clock().max(timeline.time());
            let due = timeline.timers().take_while(|&it| it <= now).take(TIMERS_PER_ENTRY).count();
            (timeline.version(), due, timeline.timers().next().map(|it| it.saturating_sub(now)))
        });
        let Some((version, due, next)) = found else { return TIMER_INTERVAL };
        let reached = self.reports.borrow().cluster_version;
        let (request, pause) = if due > 0 && reached <= version {
            (Request::Fire(due as u64), Duration::ZERO)
        } else if reached > version {
            (Request::Migrate(reached), TIMER_INTERVAL)
        } else {
            return next.map_or(Duration::MAX, |it| Duration::from_micros(it).min(CLOCK_INTERVAL));
        };
        match self.node.write_here(self.group, request.encode()).await {
            Outcome::Done(_) => pause,
            Outcome::Refused(_) | Outcome::Unknown => RETRY_DELAY,
        }
    }

    /// Tells the other members how fit this one is. As the leader, hands over to a voter with a
    /// higher priority, or to any voter if this member's state machine is stuck.
    pub(super) async fn keep_best_leader(&self) -> Infallible {
        let (mut last_trip, mut rests_until) = ((None, Instant::now()), Instant::now());
        let mut earlier_commit = None;
        loop {
            let trip = self.with_replica(|it| it.state().place().trip()).flatten();
            let trip = trip.filter(|it| it.1 == Errand::Call);
            if trip.is_some() {
                self.rouse();
            }
            if trip.is_none() || trip != last_trip.0 {
                last_trip = (trip, Instant::now());
            }
            let away = last_trip.1.elapsed();
            let own = Fitness { is_busy: away >= BUSY_AFTER, ..self.rivals.own.get() };
            self.rivals.own.set(own);
            self.rivals.others.borrow_mut().retain(|_, it| it.1.elapsed() < FITNESS_LIFE);
            let message = Bytes::from(vec![own.priority, own.is_busy.into()]);
            for peer in self.others() {
                self.send(peer, FITNESS_SERVICE, message.clone());
            }
            let commit =
                self.with_replica(|it| it.group().is_leader().then(|| it.group().commit()));
            if let Some(needed) = std::mem::replace(&mut earlier_commit, commit.flatten())
                && Instant::now() >= rests_until
                && let Some(slot) = self.better_leader(needed, away >= STUCK_AFTER)
            {
                self.node.transfer(self.group, slot).await;
                rests_until = Instant::now() + HAND_OVER_REST;
            }
            self.pause(FITNESS_INTERVAL).await;
        }
    }

    /// Returns the best voter that should lead instead of this member, among those that have
    /// applied the entry `needed`.
    fn better_leader(&self, needed: LogIndex, is_stuck: bool) -> Option<ReplicaId> {
        let (members, applied) = (self.applied_members(), self.applied_by.borrow());
        let voters = members.listed().into_iter().map(|it| it.0).filter(|it| {
            members.voters.contains(it.slot)
                && self.node.answers(it.node)
                && !self.node.has_slow_disk(it.node)
                && applied.get(&it.node).is_some_and(|&it| it >= needed.0)
        });
        let rated = voters.filter_map(|it| Some((self.fitness_of(it.node)?, it.slot)));
        let (best, slot) = rated.filter(|it| !it.0.is_busy).max_by_key(|it| it.0.priority)?;
        (is_stuck || best.priority > self.rivals.own.get().priority).then_some(slot)
    }
}
