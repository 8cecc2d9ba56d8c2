//! The mapping to `leases.proof`.
//!
//! | Step of the replica | Abstract actions |
//! |---|---|
//! | Holds a lease after a new round | `extend_lease` |
//! | Loses its lease as its clock advances | `expire` |
//! | Syncs a vote | `expire` for each round that it has confirmed, unless a lease still depends on that round |
//! | Sends `TakeOver` | `hand_over` |
//! | Requests votes in a transfer | `take_over` |
//!
//! The abstract protocol has no clocks or waits, so the mapping checks the real ones indirectly.
//! After each turn, a replica holds an abstract lease if and only if it would answer a read
//! locally. A vote that comes too early then violates the guard `not_bound` at once, even if it
//! elects no leader. Conversely, a round that has expired because of a vote can never give a lease
//! later.

use super::Turn;
use anyhow::{Context, Result, ensure};
use ringleader_core::ids::Term;

impl Turn<'_> {
    /// Expires the earlier rounds that this replica has confirmed, because its vote in `term` shows
    /// that it no longer keeps those promises. A round on which a lease still depends is not
    /// expired.
    pub(super) fn outwait_promises(&mut self, term: Term) -> Result<()> {
        if self.run.rounds.is_empty() || self.value("released", &[term.0]) == 1 {
            return Ok(());
        }
        let is_in_use = |of_leader: Term, round: u64| {
            let leader = self.value("winner", &[of_leader.0]);
            self.value("lease", &[of_leader.0]) == round
                && self.value("term_of", &[leader]) == of_leader.0
                && self.value("holds_lease", &[leader]) == 1
        };
        let is_over = |&(&(of_leader, _), &round): &(&(Term, u64), &u64)| {
            self.value("confirmed", &[round, self.node]) == 1
                && self.value("expired", &[round]) == 0
                && !is_in_use(of_leader, round)
        };
        let over: Vec<u64> =
            self.run.rounds.range(..(term, 0)).filter(is_over).map(|it| *it.1).collect();
        over.into_iter().try_for_each(|round| self.step("expire", &[round]))
    }

    pub(super) fn take_over(&mut self, term: Term) -> Result<()> {
        if self.value("released", &[term.0]) == 1 {
            return Ok(());
        }
        self.step("take_over", &[term.0.saturating_sub(1), term.0])
    }

    /// Brings the abstract lease in line with the real one.
    pub(super) fn reach_lease(&mut self) -> Result<()> {
        if !self.memory.is_leader {
            return Ok(());
        }
        let term = self.memory.term;
        let current = self.value("lease", &[term.0]);
        let Some(number) = self.memory.lease else {
            let has_ended = current != 0 && self.own("holds_lease") == 1;
            return if has_ended { self.step("expire", &[current]) } else { Ok(()) };
        };
        let round = self.round(term, number).context("it holds a lease without a round")?;
        if round != current {
            self.step("extend_lease", &[self.node, round, self.confirmers(round)])?;
        }
        ensure!(
            self.value("given_up", &[term.0]) == 0,
            "it holds a lease after `hand_over`, which lets others vote at once"
        );
        ensure!(
            self.own("holds_lease") == 1,
            "it holds a lease from its round {number}, which has had to `expire` for a vote"
        );
        Ok(())
    }
}
