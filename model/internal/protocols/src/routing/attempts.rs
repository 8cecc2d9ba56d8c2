//! The router's retry policy: when it tries again, at which group, and for how long.

use super::Maps;
use crate::host::GroupId;
use crate::resend::{self, Delivery, Failure};
use core::time::Duration;

/// How long after the first failure a new attempt may still begin. This is long enough for several
/// elections.
const RETRY_MAX: Duration = Duration::from_secs(3);

const DELAY_MIN: Duration = Duration::from_millis(1);
const DELAY_MAX: Duration = Duration::from_millis(100);

/// The maximum number of attempts that are made without a delay because the map has changed. Each
/// redirect covers only one table, so the limit exceeds the 100 tables that a request may use plus
/// the depth of their fork trees.
const IMMEDIATE_MAX: u32 = 256;

/// How long a partition may be unreachable before the router revalidates its map. A new partition
/// is briefly unreachable.
const MISSING_MAX: Duration = Duration::from_millis(250);

/// How long a request has been failing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed {
    /// The time since the first failure.
    pub waited: Duration,
    /// The extra time that is added to each time limit to allow for a slow network.
    pub slack: Duration,
}

impl Elapsed {
    pub(super) fn exceeds(self, limit: Duration) -> bool {
        self.waited >= limit + self.slack
    }
}

/// The delays between the attempts of one request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Backoff {
    delay: Duration,
    immediate: u32,
    /// The maps' change counter at the last redirect.
    changes: u64,
}

impl Backoff {
    /// Returns the delay before the next attempt, or `None` if the request should give up.
    pub fn next(&mut self, time: Elapsed) -> Option<Duration> {
        self.delay = (self.delay * 2).clamp(DELAY_MIN, DELAY_MAX);
        (!time.exceeds(RETRY_MAX)).then_some(self.delay)
    }

    /// Returns the delay before a redirected request is routed again, or `None` if it should give
    /// up. If the maps have changed since the last attempt, the delay is zero and `time` is not
    /// called. If the request gives up, all maps are dropped, because they have failed to route it.
    pub fn redirected<N: Ord + Clone, I: Eq + Clone, S: PartialEq, L>(
        &mut self,
        maps: &mut Maps<N, I, S, L>,
        time: impl FnOnce() -> Elapsed,
    ) -> Option<Duration> {
        let has_news = core::mem::replace(&mut self.changes, maps.changes()) != maps.changes();
        if has_news && self.immediate < IMMEDIATE_MAX {
            self.immediate += 1;
            return Some(Duration::ZERO);
        }
        let delay = self.next(time());
        if delay.is_none() {
            maps.forget_all();
        }
        delay
    }
}

/// The kind of a request, which determines whether it is safe to send twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    /// A read, which is always safe to repeat.
    Read,
    /// A command in a session. It is safe to resend to the same group, which detects the duplicate.
    InSession,
    /// A command without a session, which would take effect twice if it were resent.
    Bare,
}

/// How an attempt has ended without an answer to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Miss {
    /// No answer came. The group may execute this copy at any time.
    Unknown,
    /// No node with a replica of the group was found.
    NoReplica,
    /// No leader of the group was found.
    NoLeader,
    /// The request was refused for another, temporary reason.
    Unavailable,
    /// The request was refused, and the client must slow down.
    Overloaded,
    /// The group has evicted the command's session.
    Expired,
}

impl Miss {
    /// Returns whether the group was not reached, in which case its replicas may have moved.
    #[must_use]
    pub const fn is_unreached(self) -> bool {
        matches!(self, Self::NoReplica | Self::NoLeader)
    }

    /// Whether the router should [revalidate](Maps::revalidate) the group's table before it goes on.
    #[must_use]
    pub fn casts_doubt(self, time: Elapsed) -> bool {
        self.is_unreached() && time.waited >= MISSING_MAX
    }
}

/// What a router does after a [`Miss`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// After this delay, send the same bytes to the same group.
    Resend(Duration),
    /// After this delay, send the command to the same group under a new number.
    Renumber(Duration),
    /// The request has had no effect, and goes to the group that the maps name now.
    Reroute,
    /// Give up. [`Attempts::is_unknown`] says what the client is told.
    Fail,
}

/// The attempts to have one group answer one request. An answer ends them, even if it is a redirect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Attempts {
    request: Request,
    delivery: Delivery,
    backoff: Backoff,
}

impl Attempts {
    /// Creates the state of a request before its first failure.
    #[must_use]
    pub fn new(request: Request) -> Self {
        Self { request, delivery: Delivery::default(), backoff: Backoff::default() }
    }

    /// Whether the client has to be told that the outcome is unknown. A router may give up at any time.
    #[must_use]
    pub fn is_unknown(self) -> bool {
        self.delivery.is_unknown()
    }

    /// Decides what to do after an attempt at `group` has ended in `miss`.
    pub fn after<N: Ord + Clone, I: Eq + Clone, S: PartialEq, L>(
        &mut self,
        (group, miss): (GroupId, Miss),
        maps: &mut Maps<N, I, S, L>,
        time: Elapsed,
    ) -> Next {
        let failure = match miss {
            Miss::NoReplica | Miss::NoLeader if maps.lacks(group) => Failure::Gone,
            Miss::NoReplica | Miss::NoLeader | Miss::Unavailable => Failure::Unavailable,
            Miss::Unknown => Failure::Unknown,
            Miss::Overloaded => Failure::Overloaded,
            Miss::Expired => Failure::Expired,
        };
        // If all nodes were rolled back together, the map may name a partition from a split that
        // they have lost. Drop the map: this request fails, and the next one relearns it.
        if miss == Miss::NoReplica && time.exceeds(RETRY_MAX) {
            maps.forget_table_of(group);
        }
        if self.request == Request::Read {
            self.delivery = Delivery::default();
        }
        let next = match self.delivery.after(failure) {
            _ if self.request == Request::Bare && self.is_unknown() => Next::Fail,
            resend::Next::Reroute if failure == Failure::Gone => Next::Reroute,
            resend::Next::Reroute => self.backoff.next(time).map_or(Next::Fail, Next::Renumber),
            resend::Next::Resend => self.backoff.next(time).map_or(Next::Fail, Next::Resend),
            resend::Next::Fail => Next::Fail,
        };
        debug_assert!(
            matches!(next, Next::Resend(_) | Next::Fail) || !self.is_unknown(),
            "a command that may have taken effect is never replaced by another"
        );
        next
    }
}
