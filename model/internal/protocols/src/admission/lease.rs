//! The tokens that a router holds for one partition of a table.
//!
//! The router admits requests from its lease without sending a message. It asks the admission
//! server for more tokens when it runs out, and also in advance while it is busy. A request is
//! charged an estimate first, and the charge is corrected once the real cost is known.
//!
//! Invariants:
//! * `ADMIT-6` a router holds at most its lease limit, or the cost of one request if that is more. A
//!   router that crashes therefore loses at most that much, and the server's refill replaces it.
//! * `ADMIT-7` a grant counts once, however often it arrives and however late.

use super::{Ask, Cause, Grant, Refusal, SECOND};
use ringleader_core::ids::Tick;

/// The window over which a router measures its usage. When it asks in advance, it asks for one
/// window's worth of tokens.
const WINDOW: u64 = SECOND / 10;
/// The shortest backoff after a refusal. It keeps a flood of requests from causing a flood of
/// messages.
const BACKOFF_MIN: u64 = SECOND / 50;
/// The longest backoff after a refusal. It ensures that a router soon notices when the capacity is
/// raised.
const BACKOFF_MAX: u64 = SECOND / 4;

/// What a router does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Decision {
    /// Execute the request. Its tokens have been deducted.
    Admit,
    /// Refuse the request for this reason.
    Throttle(Cause),
    /// Send this to the admission server, and decide again after the answer.
    Ask(Ask),
    /// Decide again after the answer to an earlier `Ask`.
    Wait,
}

/// An `Ask` without an answer yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Pending {
    ask: Ask,
    /// The cost of the request that waits for the answer.
    cost: u64,
}

/// A backoff after a refusal. Until it ends, requests that cost at least `cost` are throttled
/// without asking the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Backoff {
    until: Tick,
    cost: u64,
    cause: Cause,
}

/// A router's tokens for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lease {
    limit: u64,
    held: u64,
    debt: u64,
    throttled: u64,
    serial: u64,
    pending: Option<Pending>,
    backoff: Option<Backoff>,
    /// The number of the current window. `used` holds the tokens used in that window and in the one
    /// before.
    window: u64,
    used: [u64; 2],
}

impl Lease {
    /// An empty lease that holds at most `limit` tokens.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    /// Changes the limit after a change of the table's capacity.
    pub fn set_limit(&mut self, limit: u64) {
        if limit != self.limit {
            (self.limit, self.held, self.backoff) = (limit, self.held.min(limit), None);
        }
    }

    /// Returns the number of tokens that the lease holds.
    #[must_use]
    pub fn held(&self) -> u64 {
        self.held
    }

    /// The `Ask` that has no answer yet.
    #[must_use]
    pub fn pending(&self) -> Option<&Ask> {
        self.pending.as_ref().map(|pending| &pending.ask)
    }

    /// Decides whether to admit a request whose estimated cost is `cost`.
    pub fn admit(&mut self, now: Tick, cost: u64) -> Decision {
        self.advance(now);
        if self.held >= cost {
            self.held -= cost;
            self.used[0] = self.used[0].saturating_add(cost);
            return Decision::Admit;
        }
        if let Some(backoff) = self.backoff.filter(|it| cost >= it.cost) {
            self.throttled = self.throttled.saturating_add(cost);
            return Decision::Throttle(backoff.cause);
        }
        if self.pending.is_some() {
            return Decision::Wait;
        }
        let extra = self.recent_use().min(self.limit.saturating_sub(cost));
        Decision::Ask(self.ask(cost, extra))
    }

    /// Returns an `Ask` to send in the background, if one is due. A busy router uses it to refill
    /// before it runs out, and any router uses it to report its debt.
    pub fn ask_ahead(&mut self, now: Tick) -> Option<Ask> {
        self.advance(now);
        if self.pending.is_some() || self.backoff.is_some() && self.debt == 0 {
            return None;
        }
        // Refill early only if the previous window was used too, because the current window alone
        // may hold just a single request.
        let target = if self.used[1] > 0 { self.recent_use().min(self.limit) } else { 0 };
        let extra = if self.held < target / 2 { target - self.held } else { 0 };
        (extra > 0 || self.debt > 0).then(|| self.ask(0, extra))
    }

    /// Handles the answer to an `Ask`. A grant that does not match the pending `Ask` is ignored.
    pub fn receive(&mut self, now: Tick, grant: &Grant) {
        let Some(pending) = self.pending.take_if(|it| it.ask.serial == grant.serial) else {
            return;
        };
        self.credit(grant.tokens(), pending.cost);
        if let Some(refusal) = grant.refusal {
            self.back_off(now, pending.cost, refusal);
        } else if grant.tokens() < pending.ask.extra && pending.cost == 0 {
            // Tokens are scarce. Stop asking ahead, but let a waiting request ask.
            self.back_off(now, u64::MAX, Refusal { cause: Cause::Table, retry_after: 0 });
        }
    }

    /// Gives up on the pending `Ask`. Its debt will be reported again, because charging a debt
    /// twice is safer than not charging it.
    pub fn give_up(&mut self, now: Tick) {
        let Some(pending) = self.pending.take() else { return };
        self.debt = self.debt.saturating_add(pending.ask.debt);
        self.back_off(now, 0, Refusal { cause: Cause::Unavailable, retry_after: 0 });
    }

    /// Corrects the charge of an admitted request. `actual` is zero if it was not executed after all.
    pub fn settle(&mut self, estimate: u64, actual: u64) {
        if actual <= estimate {
            let refund = estimate - actual;
            self.used[0] = self.used[0].saturating_sub(refund);
            return self.credit(refund, estimate);
        }
        let excess = actual - estimate;
        let paid = excess.min(self.held);
        self.held -= paid;
        self.debt = self.debt.saturating_add(excess - paid);
        self.used[0] = self.used[0].saturating_add(excess);
    }

    fn credit(&mut self, tokens: u64, cost: u64) {
        let repaid = tokens.min(self.debt);
        self.debt -= repaid;
        let most = self.limit.max(cost).max(self.held);
        self.held = self.held.saturating_add(tokens - repaid).min(most);
    }

    fn ask(&mut self, cost: u64, extra: u64) -> Ask {
        debug_assert!(self.pending.is_none(), "the debt of the pending `Ask` would be lost");
        self.serial += 1;
        let ask = Ask {
            serial: self.serial,
            need: cost.saturating_sub(self.held),
            extra,
            debt: core::mem::take(&mut self.debt),
            throttled: core::mem::take(&mut self.throttled),
        };
        self.pending = Some(Pending { ask, cost });
        ask
    }

    fn back_off(&mut self, now: Tick, cost: u64, refusal: Refusal) {
        let until = Tick(now.0 + refusal.retry_after.clamp(BACKOFF_MIN, BACKOFF_MAX));
        self.backoff = Some(Backoff { until, cost, cause: refusal.cause });
    }

    fn recent_use(&self) -> u64 {
        self.used[0].max(self.used[1])
    }

    /// Advances to `now`: ends the backoff if it has expired, and starts a new window if one is
    /// due.
    pub fn advance(&mut self, now: Tick) {
        self.backoff.take_if(|backoff| backoff.until <= now);
        let window = now.0 / WINDOW;
        if window > self.window {
            self.used = [0, if window == self.window + 1 { self.used[0] } else { 0 }];
            self.window = window;
        }
    }
}
