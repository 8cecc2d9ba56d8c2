//! The mapping to `reads.proof`.
//!
//! | Step of the replica | Abstract actions |
//! |---|---|
//! | Receives a strong read as a leader | `ask`, with the last entry that any leader has committed |
//! | Starts a round | `open_round` |
//! | Sends `Confirmed` | `confirm` |
//! | Lets its host answer a strong read | `clear_by_round` if it has started a round since the read arrived, otherwise `clear_by_lease`. Then `answer` |

use super::Turn;
use anyhow::{Context, Result};
use ringleader_core::ids::{LogIndex, RequestId, Term};
use std::rc::Rc;

/// The placeholder for an eventual read, which has no abstract counterpart. The abstract reads are
/// numbered from 1.
const EVENTUAL: u64 = 0;

impl Turn<'_> {
    pub(super) fn begin_read(&mut self, id: RequestId) -> Result<()> {
        if self.own("is_leader") == 0 {
            return Ok(());
        }
        self.run.reads += 1;
        let read = self.run.reads;
        self.mapping.logs.read_max = self.mapping.logs.read_max.max(read);
        self.replica_mut().reads.insert(id, read);
        self.step("ask", &[self.node, read, self.run.committed])
    }

    pub(super) fn begin_eventual_read(&mut self, id: RequestId) {
        self.replica_mut().reads.insert(id, EVENTUAL);
    }

    /// Returns the abstract round for the round with this number in this term.
    pub(super) fn round(&self, term: Term, number: u64) -> Option<u64> {
        self.run.rounds.get(&(term, number)).copied()
    }

    /// Opens a round, unless it is open already.
    pub(in crate::raft) fn open_round(&mut self, term: Term, number: u64) -> Result<()> {
        if self.round(term, number).is_some() {
            return Ok(());
        }
        let round = self.run.rounds.len() as u64 + 1;
        Rc::make_mut(&mut self.run.rounds).insert((term, number), round);
        self.mapping.logs.round_max = self.mapping.logs.round_max.max(round);
        self.step("open_round", &[round, term.0])
    }

    /// Opens the rounds that the leader has started in this turn. Messages alone would not reveal
    /// them, because a leader without peers sends none.
    pub(super) fn open_own_rounds(&mut self) -> Result<()> {
        let term = self.memory.term;
        let known = (1..=self.memory.rounds).rev().find(|it| self.round(term, *it).is_some());
        (known.unwrap_or(0) + 1..=self.memory.rounds).try_for_each(|it| self.open_round(term, it))
    }

    pub(in crate::raft) fn confirm(&mut self, term: Term, number: u64) -> Result<()> {
        let round = self.round(term, number).with_context(|| {
            format!("it confirms round {number} of term {}, which no leader has started", term.0)
        })?;
        self.step("confirm", &[self.node, round])
    }

    /// Returns this replica and the replicas that have confirmed a round, as a bit mask.
    pub(super) fn confirmers(&self, round: u64) -> u64 {
        self.those(|node| node == self.node || self.value("confirmed", &[round, node]) == 1)
    }

    /// Follows the replica's request that its host answer a read once the entry at `index` is
    /// applied.
    pub(super) fn answer_read(&mut self, id: RequestId, index: LogIndex) -> Result<()> {
        let read = self.replica_mut().reads.remove(&id);
        let read = read.context("it answers a strong read that it has not received as a leader")?;
        if read == EVENTUAL {
            return Ok(());
        }
        self.commit_what_is_held()?;
        self.open_own_rounds()?;
        let (term, before) = (Term(self.own("term_of")), self.value("round_before", &[read]));
        let own = self.run.rounds.range((term, 0)..=(term, u64::MAX)).rev().map(|it| *it.1);
        match own.take_while(|round| *round > before).last() {
            Some(round) => {
                self.step("clear_by_round", &[self.node, read, round, self.confirmers(round)])?;
            }
            None => self
                .step("clear_by_lease", &[self.node, read])
                .context("it answers a read without a round that has started after the read")?,
        }
        let log = self.prefix_at(self.own("log_of"), index);
        let log = log.with_context(|| format!("its read index {} is beyond its log", index.0))?;
        self.step("answer", &[self.node, read, log])
    }
}
