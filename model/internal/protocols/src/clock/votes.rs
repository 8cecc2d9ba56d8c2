//! How a node or a stand-alone router decides on the time from the answers of its peers.
//!
//! A [`Timekeeper`] takes the median of the machines' clocks, breaks ties, and passes the result to
//! its [`Clock`]. It also provides the cautious time by which data expires. A *comparison* is one
//! round in which a process asks its peers for their time, and each answer is a *vote*.
//!
//! * `CLOCK-7` a minority of machines with wrong clocks affects no timestamp, even on nodes that
//!   have just started;
//! * `CLOCK-8` a node lets data expire by a wrong time only if most machines show that time and an
//!   operator has accepted it. A router never lets data expire that no node would expire;
//! * `CLOCK-9` two nodes that use different times, and whose machines disagree too, accept no write
//!   until a third node breaks the tie;
//! * `CLOCK-10` a node that hears from all machines has a time, and a router has no time while the
//!   nodes dispute theirs.

use super::{AHEAD_MAX_MS, Clock, Reading, SKEW_MAX_MS, agree};
use alloc::vec::Vec;

/// How long a confirmation of the time stays valid. A node whose time has not been confirmed for
/// this long has missed a comparison, and so may have missed a correction.
const UNCONFIRMED_MS_MAX: i64 = 7_000;

/// The local clock readings and facts that a process has at one moment, without asking its peers.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The monotonic clock.
    pub now: i64,
    /// The machine's clock, in milliseconds since 1970.
    pub own_ms: u64,
}

impl Moment {
    /// The offset that the machine shows.
    #[must_use]
    pub fn own(&self) -> i64 {
        offset_of(self.own_ms, self.now)
    }
}

fn offset_of(unix_ms: u64, now: i64) -> i64 {
    i64::try_from(unix_ms).unwrap_or(i64::MAX).saturating_sub(now)
}

/// Returns the time that `offset` gives at `now`, or `None` if that time agrees with `unix_ms`.
#[must_use]
pub fn other_time_ms(offset: i64, now: i64, unix_ms: u64) -> Option<u64> {
    let other_ms = offset.saturating_add(now).try_into().unwrap_or(0);
    (unix_ms.abs_diff(other_ms) > SKEW_MAX_MS).then_some(other_ms)
}

/// A node's answer in a comparison, with times in milliseconds since 1970. The names of the fields
/// are part of the peer protocol.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// The clock of the node's machine.
    own: u64,
    /// The time that the node uses, once it has checked its clock against its peers.
    checked: Option<u64>,
    /// The state of the node's clock. Earlier releases do not send it.
    #[cfg_attr(feature = "serde", serde(default))]
    clock: Option<Reading>,
    /// The last reading that the node stored before its machine booted.
    #[cfg_attr(feature = "serde", serde(default))]
    before_boot: Option<Reading>,
    /// Whether the node refuses writes because the running nodes are split between two times.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "core::ops::Not::not"))]
    is_disputed: bool,
}

/// A peer's [`Message`], converted to offsets from this process's monotonic clock. In this form it
/// stays valid as time passes.
#[derive(Clone, Copy, Debug)]
pub struct Vote {
    /// The offset that the peer's machine shows.
    pub own: i64,
    checked: Option<i64>,
    clock: Option<Clock>,
    before_boot: Option<Reading>,
    is_disputed: bool,
}

impl Vote {
    /// Converts a message that was created when this process's monotonic clock showed `at`.
    #[must_use]
    pub fn new(message: &Message, at: i64) -> Self {
        Self {
            own: offset_of(message.own, at),
            checked: message.checked.map(|it| offset_of(it, at)),
            clock: message.clock.map(|it| Clock::resume(it, at)),
            before_boot: message.before_boot,
            is_disputed: message.is_disputed,
        }
    }
}

/// One round of asking some peers for their time.
#[derive(Clone, Debug)]
pub struct Comparison {
    votes: Vec<Vote>,
    /// The offset that was in use before the comparison.
    before: Option<i64>,
    was_disputed: bool,
}

/// How a process obtains its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// The process trusts its machine's clock, and makes no comparisons.
    Machine,
    /// The process keeps a [`Clock`], and its machine's clock has a vote.
    #[default]
    Node,
    /// The process adopts the time that the nodes use.
    Router,
}

/// The state from which a process derives the cluster's time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timekeeper {
    role: Role,
    clock: Option<Clock>,
    /// The last reading that the node stored before its machine booted.
    before_boot: Option<Reading>,
    /// On a router: the offset that the nodes use, the total size of the gaps that they are holding
    /// down, and the size of the last gap.
    of_nodes: Option<(i64, u64, u64)>,
    /// The offset that most machines show.
    shown: Option<i64>,
    is_unchecked: bool,
    /// Whether the last comparison has found the running nodes split between two times.
    is_split: bool,
    /// The last monotonic time at which most of the answering nodes used the same time as this
    /// process.
    confirmed: Option<i64>,
    /// The monotonic time until which comparisons are ignored, because an operator has told the
    /// node to accept a time.
    accepting_until: Option<i64>,
}

impl Timekeeper {
    /// Creates the state at the start of a process. A node passes `clock` if it has stored one
    /// since its machine booted, and otherwise `before_boot` if it has an older reading.
    #[must_use]
    pub fn new(role: Role, clock: Option<Clock>, before_boot: Option<Reading>) -> Self {
        Self { role, clock, before_boot, is_unchecked: role != Role::Machine, ..Self::default() }
    }

    /// Returns how the process obtains its time.
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// The clock of a node that has a time.
    #[must_use]
    pub const fn clock(&self) -> Option<Clock> {
        self.clock
    }

    /// Returns the offset that the cluster uses, if it is known.
    #[must_use]
    pub fn used(&self) -> Option<i64> {
        self.clock.map(|it| it.offset()).or(self.of_nodes.map(|it| it.0))
    }

    /// The offset that most machines show.
    #[must_use]
    pub const fn shown(&self) -> Option<i64> {
        self.shown
    }

    /// Returns whether the process may timestamp writes. It may not before its first comparison, or
    /// during a dispute.
    #[must_use]
    pub const fn is_checked(&self) -> bool {
        !self.is_unchecked
    }

    /// Whether the last comparison has found the running nodes split between two times.
    #[must_use]
    pub const fn is_split(&self) -> bool {
        self.is_split
    }

    /// Returns whether writes are refused because the running nodes are split between two times.
    #[must_use]
    pub const fn is_disputed(&self) -> bool {
        self.is_split && self.is_unchecked
    }

    /// Returns whether a recent comparison has found that the other nodes use the same time.
    #[must_use]
    pub fn is_confirmed(&self, now: i64) -> bool {
        self.confirmed.is_some_and(|at| now - at < UNCONFIRMED_MS_MAX)
    }

    /// Returns whether the time is fully trusted: it is confirmed, with no pending step. Only then
    /// must a stored time that lies far ahead of it be wrong. A hold-down period does not matter,
    /// because the time in use is the later of its two times.
    #[must_use]
    pub fn is_settled(&self, now: i64) -> bool {
        let is_calm = |it: Clock| it.pending_step_ms().is_none();
        self.role == Role::Machine
            || self.is_checked() && self.is_confirmed(now) && self.clock.is_some_and(is_calm)
    }

    /// Returns the cluster's time. While the machine's own clock agrees with that time, returns the
    /// machine's reading.
    #[must_use]
    pub fn unix_ms(&self, moment: Moment) -> u64 {
        let other_ms = self.used().and_then(|it| other_time_ms(it, moment.now, moment.own_ms));
        other_ms.unwrap_or(moment.own_ms)
    }

    /// Returns how far the time has jumped ahead during a hold-down period, and 0 outside such a
    /// period.
    #[must_use]
    pub fn held_gap_ms(&self) -> u64 {
        self.clock.map_or(self.of_nodes.map_or(0, |it| it.1), gap_ahead_ms)
    }

    /// Returns the size of the last jump of a hold-down period, and 0 outside such a period.
    #[must_use]
    pub fn last_gap_ms(&self) -> u64 {
        self.clock.map_or(self.of_nodes.map_or(0, |it| it.2), last_gap_ms)
    }

    /// Returns the time that has definitely been reached. All code that deletes data because of its
    /// age uses this time.
    #[must_use]
    pub fn expiry_ms(&self, moment: Moment) -> u64 {
        let unix_ms = self.unix_ms(moment);
        if let Some(clock) = self.clock {
            return clock.expiry_ms(unix_ms);
        }
        // A router has no `Clock`, so it derives the nodes' hold-down period and pending step from
        // their answers.
        let accepted_ms = unix_ms.saturating_sub(self.held_gap_ms());
        let unfollowed_ms = self.shown.and_then(|it| other_time_ms(it, moment.now, unix_ms));
        unfollowed_ms.map_or(accepted_ms, |shown_ms| shown_ms.min(accepted_ms))
    }

    /// The answer to a peer's comparison.
    #[must_use]
    pub fn message(&self, moment: Moment) -> Message {
        Message {
            own: moment.own_ms,
            checked: self.is_checked().then(|| self.unix_ms(moment)),
            clock: self.clock.map(|it| it.read(moment.now)),
            before_boot: self.before_boot,
            is_disputed: self.is_disputed(),
        }
    }

    /// Begins a comparison.
    #[must_use]
    pub fn compare(&self) -> Comparison {
        Comparison { votes: Vec::new(), before: self.used(), was_disputed: self.is_disputed() }
    }

    /// Records one peer's answer.
    pub fn hear(&mut self, comparison: &mut Comparison, vote: Vote, moment: Moment) {
        comparison.votes.push(vote);
        // Decide right away, so that a peer that hangs does not delay the first write. A dispute,
        // however, is not ended by a single answer.
        if self.is_unchecked && !comparison.was_disputed {
            self.decide(comparison, SKEW_MAX_MS, moment);
            // If the peers have outvoted the stored time, that time must not break a tie later.
            let outvoting = |old| self.used().filter(|&new| !agree(old, new)).unwrap_or(old);
            comparison.before = comparison.before.map(outvoting);
        }
    }

    /// Ends a comparison and decides on the time. If no peer has answered, the clock keeps running
    /// unchanged.
    pub fn conclude(&mut self, comparison: &Comparison, moment: Moment) {
        self.decide(comparison, AHEAD_MAX_MS, moment);
    }

    /// Updates the clock from the node's own machine. This replaces a comparison when that machine
    /// is the only one with a vote.
    pub fn observe_alone(&mut self, moment: Moment) {
        self.observe(moment.own(), &[], moment.now);
    }

    /// Handles a comparison in which the node reached no peer. Its clock keeps running unchanged.
    ///
    /// During a hold-down period, the node's own machine is taken to represent all machines. The
    /// other nodes may be permanently lost, and an operator who has corrected this machine's clock
    /// must be able to sign the recovery command.
    pub fn hear_nobody(&mut self, moment: Moment) {
        if self.clock.is_some_and(|it| it.held_gap().is_some()) {
            self.shown = Some(moment.own());
        }
    }

    /// Replaces the clock with a time that an operator knows to be right. This ends any pending
    /// step, hold-down period or dispute.
    ///
    /// The node then ignores comparisons for `hold_ms`. Otherwise the peers that have not accepted
    /// the time yet would bring back their old time and their hold-down period.
    pub fn accept(&mut self, offset: i64, now: i64, hold_ms: i64) {
        (self.clock, self.shown) = (Some(Clock::new(offset)), Some(offset));
        (self.is_split, self.accepting_until) = (false, Some(now.saturating_add(hold_ms)));
        self.check(true, now);
    }

    /// Decides on the time from the votes so far. If nothing else breaks a tie between two times
    /// that differ by at most `tolerance_ms`, the earlier time wins.
    fn decide(&mut self, comparison: &Comparison, tolerance_ms: u64, moment: Moment) {
        let (votes, now) = (&comparison.votes[..], moment.now);
        if votes.is_empty() || self.accepting_until.is_some_and(|it| now < it) {
            return;
        }
        let mut shown: Vec<_> = votes.iter().map(|it| it.own).collect();
        if self.role == Role::Router {
            let checked: Vec<_> = votes.iter().filter_map(|it| it.checked).collect();
            if !checked.is_empty() {
                self.shown = median(&shown, comparison.before).or(self.shown);
            } else if !votes.iter().any(|it| it.is_disputed) {
                return;
            }
            // A router timestamps writes too, so it refuses writes whenever the nodes do.
            let Some(offset) = median(&checked, comparison.before) else {
                return self.split();
            };
            let clocks = votes.iter().filter_map(|it| it.clock);
            let agreeing = clocks.filter(|it| agree(it.offset(), offset));
            let gaps = agreeing.map(|it| (gap_ahead_ms(it), last_gap_ms(it)));
            let (held_ms, last_ms) = gaps.max().unwrap_or_default();
            (self.of_nodes, self.is_split) = (Some((offset, held_ms, last_ms)), false);
            return self.check(true, now);
        }
        shown.push(moment.own());
        let decided = median(&shown, self.tie_breaker(comparison));
        let Some(offset) = decided.or_else(|| lower_median(shown.clone(), tolerance_ms)) else {
            return self.split();
        };
        self.is_split = false;
        let is_tie = median(&shown, None).is_none();
        if is_tie && decided.is_some() && self.leaves_step_open(&shown, offset) {
            self.check(true, now);
        } else {
            self.observe(offset, votes, now);
        }
    }

    fn split(&mut self) {
        self.is_split = true;
        self.is_unchecked = true;
    }

    /// Records that the process has a time. `is_shared` says whether most of the nodes that
    /// answered use the same time.
    fn check(&mut self, is_shared: bool, now: i64) {
        (self.is_unchecked, self.confirmed) = (false, is_shared.then_some(now));
    }

    /// Returns whether some machines still show the pending step, and only the node's own time has
    /// broken the tie against it. Such a tie neither cancels the step nor lets the node accept it.
    fn leaves_step_open(&self, shown: &[i64], decided: i64) -> bool {
        let clock = self.clock.filter(|it| agree(it.offset(), decided));
        let step = clock.and_then(|it| Some(it.offset().saturating_add(it.pending_step_ms()?)));
        step.is_some_and(|step| shown.iter().any(|&it| agree(it, step)))
    }

    /// Returns the offset that breaks a tie between an even number of machines. Normally this is
    /// the offset in use.
    ///
    /// A node that was down, paused or cut off may still use a time that the cluster has since
    /// abandoned, and it cannot tell whether it or its peer is out of date. So if a peer uses
    /// another time, the node's own time counts as only one vote. A running node tolerates
    /// differences that are too small to invalidate a stored timestamp, because clocks drift apart
    /// while there is no third node to break the tie.
    fn tie_breaker(&self, Comparison { votes, before, .. }: &Comparison) -> Option<i64> {
        let Some(before) = *before else { return votes.iter().find_map(|it| it.checked) };
        let of_peers = votes.iter().filter_map(|it| Some(it.clock?.offset()));
        let tolerance_ms = if self.is_checked() { AHEAD_MAX_MS } else { SKEW_MAX_MS };
        if of_peers.clone().all(|it| it.abs_diff(before) <= tolerance_ms) {
            return Some(before);
        }
        median(&of_peers.chain([before]).collect::<Vec<_>>(), None)
    }

    /// Passes the offset that the machines show, and the peers' clocks, to the node's clock.
    fn observe(&mut self, shown: i64, votes: &[Vote], now: i64) {
        let peers: Vec<_> = votes.iter().filter_map(|it| it.clock).collect();
        let after_boot = || {
            // A node without a stored time uses the latest time that its peers have stored.
            // Otherwise it would accept any time, and the peers that start later would follow it.
            let of_peers = votes.iter().filter_map(|it| it.before_boot).max_by_key(|it| it.unix_ms);
            let stored = self.before_boot.or(of_peers);
            stored.map_or(Clock::new(shown), |it| Clock::after_outage(it, shown, now))
        };
        let mut clock = self.clock.or(peers.first().copied()).unwrap_or_else(after_boot);
        clock.align(&peers, shown, now);
        clock.observe(shown, now);
        (self.clock, self.shown) = (Some(clock), Some(shown));
        let agreeing =
            peers.iter().filter(|it| it.offset().abs_diff(clock.offset()) <= AHEAD_MAX_MS);
        self.check(2 * (agreeing.count() + 1) > peers.len() + 1, now);
    }
}

/// Returns whether an operator may make the cluster accept the offset `own`, given the votes of the
/// other nodes. The offset must agree with the median of the machines' clocks, because they would
/// soon outvote any other offset.
#[must_use]
pub fn may_accept(own: i64, votes: &[Vote]) -> bool {
    let shown: Vec<_> = votes.iter().map(|it| it.own).chain([own]).collect();
    median(&shown, Some(own)).is_some_and(|it| agree(it, own))
}

fn gap_ahead_ms(clock: Clock) -> u64 {
    clock.held_gap().and_then(|it| it.try_into().ok()).unwrap_or(0)
}

fn last_gap_ms(clock: Clock) -> u64 {
    clock.last_gap().and_then(|it| it.try_into().ok()).unwrap_or(0)
}

/// Returns the median of the votes, adding `tie_breaker` as an extra vote if their number is even.
/// Without a tie breaker, returns `None` if the two middle votes disagree.
fn median(votes: &[i64], tie_breaker: Option<i64>) -> Option<i64> {
    let extra = tie_breaker.filter(|_| !votes.is_empty() && votes.len().is_multiple_of(2));
    lower_median(votes.iter().copied().chain(extra).collect(), SKEW_MAX_MS)
}

/// Returns the lower of the two middle votes, or `None` if they differ by more than `tolerance_ms`.
fn lower_median(mut votes: Vec<i64>, tolerance_ms: u64) -> Option<i64> {
    votes.sort_unstable();
    let (lower, upper) = (*votes.get(votes.len().checked_sub(1)? / 2)?, votes[votes.len() / 2]);
    (lower.abs_diff(upper) <= tolerance_ms).then_some(lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_peers_heeds_its_machine_only_while_its_time_is_doubted() {
        const YEAR: u64 = 365 * 86_400_000;
        let at = |own_ms| Moment { now: 0, own_ms };
        let stored = Clock::new(at(YEAR).own()).read(0);
        for (wrong_ms, shown_ms) in [(2 * YEAR, YEAR / 2), (YEAR, YEAR)] {
            let mut keeper = Timekeeper::new(Role::Node, None, Some(stored));
            keeper.observe_alone(at(wrong_ms));
            keeper.hear_nobody(at(YEAR / 2));
            assert_eq!(keeper.shown(), Some(at(shown_ms).own()));
            assert_eq!(keeper.unix_ms(at(YEAR / 2)), wrong_ms);
        }
    }
}
