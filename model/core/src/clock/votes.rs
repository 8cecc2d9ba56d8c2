//! How a node or a stand-alone router decides on the time from the answers of its peers.
//!
//! A [`Timekeeper`] takes the median of the machines' clocks, settles ties, and passes the result to its [`Clock`]. It
//! also says which time has certainly come, so that data may expire by it.
//!
//! * `CLOCK-7` a minority of wrong machines dates nothing, also on nodes that have just started;
//! * `CLOCK-8` a node begins to let data expire by a wrong time only when most machines show that time, and when the gap
//!   has been doubted. A router lets nothing expire that no node would;
//! * `CLOCK-9` two nodes that go by different times, and whose machines disagree too, accept no write until a third decides;
//! * `CLOCK-10` a node that hears all machines has a time, and a router has none while the nodes dispute theirs.

use super::{AHEAD_MAX_MS, Clock, Reading, SKEW_MAX_MS, agree};
use alloc::vec::Vec;

/// A node whose time no comparison has confirmed for this long has missed a comparison, and so perhaps a correction.
const UNCONFIRMED_MS_MAX: i64 = 7_000;

/// What a process knows at one moment without asking anybody.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The monotonic clock.
    pub now: i64,
    /// The machine's clock, in milliseconds since 1970.
    pub own_ms: u64,
    /// Whether a peer runs a release from before clocks were compared.
    pub has_earlier_peer: bool,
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

/// The time that an offset gives, unless it agrees with `unix_ms`.
#[must_use]
pub fn other_time_ms(offset: i64, now: i64, unix_ms: u64) -> Option<u64> {
    let other_ms = offset.saturating_add(now).try_into().unwrap_or(0);
    (unix_ms.abs_diff(other_ms) > SKEW_MAX_MS).then_some(other_ms)
}

/// What a node says about the time, in milliseconds since 1970. The names of the fields are part of the peer protocol.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Message {
    /// Its machine's clock.
    own: u64,
    /// The time that it uses, once it has checked its clock.
    checked: Option<u64>,
    /// Its clock. An earlier release has none.
    #[cfg_attr(feature = "serde", serde(default))]
    clock: Option<Reading>,
    /// The last time that it has stored before its machine started.
    #[cfg_attr(feature = "serde", serde(default))]
    before_boot: Option<Reading>,
    /// Whether it refuses writes, because the running nodes are split between two times.
    #[cfg_attr(feature = "serde", serde(default, skip_serializing_if = "core::ops::Not::not"))]
    is_disputed: bool,
}

/// A peer's [`Message`], as offsets to this process's monotonic clock. So it does not matter when it was sent.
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
    /// Takes up a message that was made when this monotonic clock showed `at`.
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

/// One round of questions to some peers.
#[derive(Clone, Debug)]
pub struct Comparison {
    votes: Vec<Vote>,
    /// The offset that was in use before.
    before: Option<i64>,
    was_disputed: bool,
}

/// How a process comes by its time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// It believes its machine, and makes no comparisons.
    Machine,
    /// It has a [`Clock`], and its machine has a vote.
    #[default]
    Node,
    /// It takes the time that the nodes use.
    Router,
}

/// What a process has found out about the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timekeeper {
    role: Role,
    clock: Option<Clock>,
    /// The last time that the node has stored before its machine started.
    before_boot: Option<Reading>,
    /// For a router: the offset that the nodes use, and the gap that they doubt.
    of_nodes: Option<(i64, u64)>,
    /// The offset that most machines show.
    shown: Option<i64>,
    is_unchecked: bool,
    /// Whether the last comparison has found the running nodes split between two times.
    is_split: bool,
    /// When most of the nodes that answered last went by this time.
    confirmed: Option<i64>,
    /// Until when comparisons are ignored, because an operator has had the node accept a time.
    accepting_until: Option<i64>,
}

impl Timekeeper {
    /// The state at the start of a process. A node may have stored a `clock` since its machine started, or else a reading
    /// from before that.
    #[must_use]
    pub fn new(role: Role, clock: Option<Clock>, before_boot: Option<Reading>) -> Self {
        Self { role, clock, before_boot, is_unchecked: role != Role::Machine, ..Self::default() }
    }

    /// How the process comes by its time.
    #[must_use]
    pub const fn role(&self) -> Role {
        self.role
    }

    /// The clock of a node that has a time.
    #[must_use]
    pub const fn clock(&self) -> Option<Clock> {
        self.clock
    }

    /// The offset that the cluster goes by.
    #[must_use]
    pub fn used(&self) -> Option<i64> {
        self.clock.map(|it| it.offset()).or(self.of_nodes.map(|it| it.0))
    }

    /// The offset that most machines show.
    #[must_use]
    pub const fn shown(&self) -> Option<i64> {
        self.shown
    }

    /// Whether the process may date writes. It may not before its first comparison, and during a dispute.
    #[must_use]
    pub const fn is_checked(&self) -> bool {
        !self.is_unchecked
    }

    /// Whether the last comparison has found the running nodes split between two times.
    #[must_use]
    pub const fn is_split(&self) -> bool {
        self.is_split
    }

    /// Whether writes are refused for that reason.
    #[must_use]
    pub const fn is_disputed(&self) -> bool {
        self.is_split && self.is_unchecked
    }

    /// Whether the last comparison is recent, and has found that the other nodes go by the same time.
    #[must_use]
    pub fn is_confirmed(&self, now: i64) -> bool {
        self.confirmed.is_some_and(|at| now - at < UNCONFIRMED_MS_MAX)
    }

    /// Whether nothing casts doubt on the time, so that a stored time which lies far ahead of it must be wrong.
    #[must_use]
    pub fn is_settled(&self, now: i64) -> bool {
        let is_calm = |it: Clock| it.pending_step_ms().is_none() && it.doubted_gap().is_none();
        self.role == Role::Machine
            || self.is_checked() && self.is_confirmed(now) && self.clock.is_some_and(is_calm)
    }

    /// The cluster's time. It is the machine's own for as long as the two agree.
    #[must_use]
    pub fn unix_ms(&self, moment: Moment) -> u64 {
        let other_ms = self.used().and_then(|it| other_time_ms(it, moment.now, moment.own_ms));
        other_ms.unwrap_or(moment.own_ms)
    }

    /// How far the time has jumped ahead, while the cluster doubts that jump, and otherwise 0.
    #[must_use]
    pub fn doubted_gap_ms(&self) -> u64 {
        self.clock.map_or(self.of_nodes.map_or(0, |it| it.1), gap_ahead_ms)
    }

    /// The time that has certainly come. Everything that deletes data for its age goes by it.
    #[must_use]
    pub fn expiry_ms(&self, moment: Moment) -> u64 {
        let unix_ms = self.unix_ms(moment);
        if let Some(clock) = self.clock {
            return clock.expiry_ms(unix_ms);
        }
        // A router has no clock, so it works out the nodes' doubt and their pending step from their answers.
        let undoubted_ms = unix_ms.saturating_sub(self.doubted_gap_ms());
        let unfollowed_ms = self.shown.and_then(|it| other_time_ms(it, moment.now, unix_ms));
        unfollowed_ms.map_or(undoubted_ms, |shown_ms| shown_ms.min(undoubted_ms))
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

    /// Takes in one answer, which has no vote if the peer runs a release from before clocks were compared.
    pub fn hear(&mut self, comparison: &mut Comparison, vote: Option<Vote>, moment: Moment) {
        match vote {
            Some(vote) => comparison.votes.push(vote),
            None => self.check(true, moment.now),
        }
        // A peer that hangs must not delay the first write. One answer alone ends no dispute, though.
        if self.is_unchecked && !comparison.was_disputed {
            self.decide(comparison, SKEW_MAX_MS, moment);
            // A stored time that the peers have outvoted must not decide a tie.
            let outvoting = |old| self.used().filter(|&new| !agree(old, new)).unwrap_or(old);
            comparison.before = comparison.before.map(outvoting);
        }
    }

    /// Ends a comparison. If no peer has answered, the clock just runs on.
    pub fn conclude(&mut self, comparison: &Comparison, moment: Moment) {
        self.decide(comparison, AHEAD_MAX_MS, moment);
    }

    /// Takes the place of a comparison in a node whose machine is the only one with a vote.
    pub fn observe_alone(&mut self, moment: Moment) {
        self.observe(moment.own(), true, &[], moment.now);
    }

    /// Takes the place of a comparison in a node that reaches no peer. Its clock just runs on.
    ///
    /// While that clock is doubted, the node's own machine stands for all machines. The other nodes may be lost for good,
    /// and the operator who has corrected the machine's clock must be able to sign the command that recovers from that.
    pub fn hear_nobody(&mut self, moment: Moment) {
        if self.clock.is_some_and(|it| it.doubted_gap().is_some()) {
            self.shown = Some(moment.own());
        }
    }

    /// Replaces the clock by a time that an operator knows to be right. That ends the wait for a step, the doubt after a
    /// gap, and a dispute.
    ///
    /// The node then heeds no comparison for `hold_ms`. The peers that have yet to accept the time would otherwise bring
    /// their old time and their doubt back.
    pub fn accept(&mut self, offset: i64, now: i64, hold_ms: i64) {
        (self.clock, self.shown) = (Some(Clock::new(offset)), Some(offset));
        (self.is_split, self.accepting_until) = (false, Some(now.saturating_add(hold_ms)));
        self.check(true, now);
    }

    /// If nothing else decides between two times that differ by at most `tolerance_ms`, the earlier one counts.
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
            // A router dates writes too, so it refuses them together with the nodes.
            let Some(offset) = median(&checked, comparison.before) else {
                return self.split(moment);
            };
            let clocks = votes.iter().filter_map(|it| it.clock);
            let gaps = clocks.filter(|it| agree(it.offset(), offset)).map(gap_ahead_ms);
            (self.of_nodes, self.is_split) = (Some((offset, gaps.max().unwrap_or(0))), false);
            return self.check(true, now);
        }
        shown.push(moment.own());
        let decided = median(&shown, self.tie_breaker(comparison));
        let Some(offset) = decided.or_else(|| lower_median(shown.clone(), tolerance_ms)) else {
            return self.split(moment);
        };
        self.is_split = false;
        let is_tie = median(&shown, None).is_none();
        if is_tie && decided.is_some() && self.leaves_step_open(&shown, offset) {
            self.check(true, now);
        } else {
            // Clocks that have only drifted apart still confirm a gap of over ten minutes.
            self.observe(offset, lower_median(shown, AHEAD_MAX_MS).is_some(), votes, now);
        }
    }

    fn split(&mut self, moment: Moment) {
        self.is_split = true;
        // A peer of an earlier release cannot settle the dispute, and an upgrade must not stop writes.
        self.is_unchecked |= !moment.has_earlier_peer;
    }

    /// Records that the process has a time, and whether most of the nodes that answered go by it.
    fn check(&mut self, is_shared: bool, now: i64) {
        (self.is_unchecked, self.confirmed) = (false, is_shared.then_some(now));
    }

    /// Whether some machines still show a pending step, against which only the node's own time has decided. Such a tie
    /// neither ends the step nor lets the node follow it.
    fn leaves_step_open(&self, shown: &[i64], decided: i64) -> bool {
        let clock = self.clock.filter(|it| agree(it.offset(), decided));
        let step = clock.and_then(|it| Some(it.offset().saturating_add(it.pending_step_ms()?)));
        step.is_some_and(|step| shown.iter().any(|&it| agree(it, step)))
    }

    /// Returns the offset that decides between an even number of machines, which is normally the one in use.
    ///
    /// A node that was down, paused or cut off may go by a time that the cluster has given up since, and cannot tell that
    /// it is the one. If a peer goes by another time, the node's own is therefore only one vote. Running nodes tolerate the
    /// differences that undo no date, because their clocks drift apart while no third node settles them.
    fn tie_breaker(&self, Comparison { votes, before, .. }: &Comparison) -> Option<i64> {
        let Some(before) = *before else { return votes.iter().find_map(|it| it.checked) };
        let of_peers = votes.iter().filter_map(|it| Some(it.clock?.offset()));
        let tolerance_ms = if self.is_checked() { AHEAD_MAX_MS } else { SKEW_MAX_MS };
        if of_peers.clone().all(|it| it.abs_diff(before) <= tolerance_ms) {
            return Some(before);
        }
        median(&of_peers.chain([before]).collect::<Vec<_>>(), None)
    }

    /// Passes the offset that the machines show, and the clocks of peers, to the node's clock. If only the node's own
    /// time has decided for that offset, the machines have not confirmed it, and a doubt goes on.
    fn observe(&mut self, shown: i64, is_of_majority: bool, votes: &[Vote], now: i64) {
        let peers: Vec<_> = votes.iter().filter_map(|it| it.clock).collect();
        let after_boot = || {
            // A node that has stored no time yet would believe any time, and the peers that start later would follow it.
            let of_peers = votes.iter().filter_map(|it| it.before_boot).max_by_key(|it| it.unix_ms);
            let stored = self.before_boot.or(of_peers);
            stored.map_or(Clock::new(shown), |it| Clock::after_outage(it, shown, now))
        };
        let mut clock = self.clock.or(peers.first().copied()).unwrap_or_else(after_boot);
        clock.align(&peers, shown, now);
        if !is_of_majority {
            clock.prolong_doubt(now);
        }
        clock.observe(shown, now);
        (self.clock, self.shown) = (Some(clock), Some(shown));
        let agreeing =
            peers.iter().filter(|it| it.offset().abs_diff(clock.offset()) <= AHEAD_MAX_MS);
        self.check(2 * (agreeing.count() + 1) > peers.len() + 1, now);
    }
}

/// Whether an operator may have the cluster accept the offset `own`, given the votes of the other nodes. Their machines
/// would outvote any other offset again.
#[must_use]
pub fn may_accept(own: i64, votes: &[Vote]) -> bool {
    let shown: Vec<_> = votes.iter().map(|it| it.own).chain([own]).collect();
    median(&shown, Some(own)).is_some_and(|it| agree(it, own))
}

fn gap_ahead_ms(clock: Clock) -> u64 {
    clock.doubted_gap().and_then(|(gap_ms, _)| gap_ms.try_into().ok()).unwrap_or(0)
}

/// An even number of votes gets one more. Without that, there is no median if the two middle votes disagree.
fn median(votes: &[i64], tie_breaker: Option<i64>) -> Option<i64> {
    let extra = tie_breaker.filter(|_| !votes.is_empty() && votes.len().is_multiple_of(2));
    lower_median(votes.iter().copied().chain(extra).collect(), SKEW_MAX_MS)
}

/// The lower of the two middle votes, if they differ by at most the tolerance.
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
        let at = |own_ms| Moment { now: 0, own_ms, has_earlier_peer: false };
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
