//! A short pause of writes that lets a membership change begin on a busy leader.
//!
//! The core promotes a learner only when the learner holds every committed entry, and removes a
//! voter only when a majority of the remaining voters do (`MEMBER-2`). Under steady writes that
//! moment may never come, because a replica that is farther away than the fastest majority always
//! lags by a few entries. The leader therefore queues new writes until the change has begun, for at
//! most one election timeout.
//!
//! The leader pauses for a learner only once the learner has nearly caught up. As in section 4.2.1
//! of Ongaro's dissertation, catching up proceeds in *rounds*: a round ends when the learner has
//! replicated everything that was committed at the round's start. A round that takes at most one
//! election timeout triggers the pause.
//!
//! To the core a pause is only a delay of requests, so it cannot affect safety. This module counts
//! time in heartbeats.

use crate::limits::WRITE_PAUSE_BACKOFF;
use ringleader_core::group::{Change, Config, Group};
use ringleader_core::ids::{LogIndex, RequestId};
use ringleader_wire::Command;

/// Whether writes are paused, and the requests that wait.
#[derive(Debug)]
pub(crate) struct WritePause {
    /// The election timeout, in heartbeats.
    timeout: u64,
    /// The number of heartbeats so far.
    heartbeats: u64,
    /// No pause begins before this heartbeat.
    allowed_from: u64,
    /// The entry that ends the learner's current round, and the heartbeat at which the round began.
    round: Option<(LogIndex, u64)>,
    paused: Option<Paused>,
}

/// A pause in progress.
#[derive(Debug)]
pub(crate) struct Paused {
    /// The heartbeat at which the pause ends at the latest.
    until: u64,
    /// The removal that the pause is for, with the Raft machine's number for that request. `None`
    /// if the pause is for promoting the learner.
    pub(crate) removal: Option<(RequestId, Change)>,
    /// The queued writes, with the host's request ids. They count against the limit of open
    /// requests.
    pub(crate) writes: Vec<(RequestId, Command)>,
}

impl WritePause {
    pub(crate) fn new(config: &Config) -> Self {
        let timeout = config.election_timeout.0.div_ceil(config.heartbeat_interval.0.max(1));
        Self { timeout, heartbeats: 0, allowed_from: 0, round: None, paused: None }
    }

    /// Returns the queue for new writes if a pause is in progress.
    pub(crate) fn queue(&mut self) -> Option<&mut Vec<(RequestId, Command)>> {
        self.paused.as_mut().map(|paused| &mut paused.writes)
    }

    /// Returns the number of queued writes.
    pub(crate) fn queued(&self) -> usize {
        self.paused.as_ref().map_or(0, |paused| paused.writes.len())
    }

    /// Begins a pause, unless one is in progress or failed recently. Returns whether it did.
    pub(crate) fn begin(&mut self, removal: Option<(RequestId, Change)>) -> bool {
        let may_begin = self.paused.is_none() && self.heartbeats >= self.allowed_from;
        if may_begin {
            let until = self.heartbeats.saturating_add(self.timeout);
            self.paused = Some(Paused { until, removal, writes: Vec::new() });
        }
        may_begin
    }

    /// Counts a heartbeat, and begins a pause if the learner has finished a round in time.
    pub(crate) fn on_heartbeat(&mut self, group: &Group<Command>) {
        self.heartbeats += 1;
        let Some(progress) = group.learner().and_then(|learner| group.progress(learner)) else {
            self.round = None;
            return;
        };
        let next_round = (group.commit(), self.heartbeats);
        let (target, began) = *self.round.get_or_insert(next_round);
        if progress.matched >= target {
            self.round = Some(next_round);
            if self.heartbeats - began <= self.timeout {
                self.begin(None);
            }
        }
    }

    /// Ends the pause if it has served its purpose or lasted too long.
    pub(crate) fn take_if_over(&mut self, group: &Group<Command>) -> Option<Paused> {
        let paused = self.paused.as_ref()?;
        let is_needed = match paused.removal {
            Some((_, change)) => group.lacks_copies_for(change),
            None => group.learner().is_some(),
        };
        if is_needed {
            if self.heartbeats < paused.until {
                return None;
            }
            let backoff = self.timeout.saturating_mul(WRITE_PAUSE_BACKOFF);
            self.allowed_from = self.heartbeats.saturating_add(backoff);
        }
        self.take()
    }

    /// Ends the pause unconditionally.
    pub(crate) fn take(&mut self) -> Option<Paused> {
        self.paused.take()
    }
}
