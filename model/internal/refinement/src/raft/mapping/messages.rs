//! Checks the messages that a replica sends.
//!
//! The abstract protocol has no network: an action depends directly on what other replicas have
//! done. Each real message must therefore claim only what the abstract state supports. A message
//! may be sent late because it waits for the disk, so these checks read the abstract history rather
//! than the current state.

use super::{Command, Turn};
use crate::raft::logs::LogId;
use anyhow::{Context, Result, ensure};
use ringleader_core::group::{Entry, Message};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};

impl Turn<'_> {
    pub(super) fn send<C: Command>(&mut self, to: ReplicaId, message: &Message<C>) -> Result<()> {
        let term = message.term();
        ensure!(term <= self.memory.term, "it sends a message of the later term {}", term.0);
        match *message {
            Message::RequestVote { log_end, by_transfer, .. } => {
                ensure!(
                    self.has_voted(term, self.id),
                    "it asks for a vote before `sync_vote` for its own"
                );
                ensure!(
                    self.mapping.ends_at(self.value("claim", &[self.node, term.0]), log_end),
                    "it asks for a vote with another log than its `claim`"
                );
                if by_transfer {
                    self.take_over(term)?;
                }
            }
            Message::Vote { .. } => ensure!(
                self.has_voted(term, to),
                "it sends its vote in term {} before `sync_vote`",
                term.0
            ),
            Message::Append { prev, ref entries, commit, .. } => {
                let tip = self.own_tip(term)?;
                let sent = self.continued(tip, prev, entries);
                ensure!(
                    sent.is_some_and(|it| self.mapping.logs.is_prefix(it, tip)),
                    "it sends entries after {} that are not in its log of term {}",
                    prev.index.0,
                    term.0
                );
                self.check_committed(tip, commit)?;
            }
            Message::Appended { matched, .. } => {
                let acknowledged = self.prefix_at(self.value("tip", &[term.0]), matched);
                let held = self.value("held", &[self.node, term.0]);
                ensure!(
                    acknowledged.is_some_and(|it| self.mapping.logs.is_prefix(it, held)),
                    "it acknowledges entry {} of the leader of term {}, which `sync_log` has not put on its disk",
                    matched.0,
                    term.0
                );
            }
            Message::Pulled { prev, ref entries, commit, .. } => {
                let sent = self.continued(self.value("tip", &[prev.term.0]), prev, entries);
                let sent = sent.filter(|it| self.value("created", &[*it]) == 1);
                let sent = sent.context("it passes on entries that no leader has had")?;
                let end = LogIndex(prev.index.0 + entries.len() as u64);
                self.check_committed(sent, commit.min(end))?;
            }
            Message::SnapshotPart { mark, .. } => {
                self.own_tip(term)?;
                self.snapshot(mark).context("it sends a wrong snapshot")?;
            }
            Message::Trim { end, .. } => self.check_committed(self.own_tip(term)?, end.index)?,
            Message::Checkpointed { index, .. } => {
                self.check_committed(self.own("commit_of"), index)?;
            }
            Message::Confirm { round, .. } => {
                self.own_tip(term)?;
                self.open_round(term, round)?;
            }
            Message::Confirmed { round, .. } => self.confirm(term, round)?,
            Message::TakeOver { .. } => {
                self.own_tip(term)?;
                self.step("hand_over", &[term.0])?;
            }
            // Safety does not depend on any of these messages.
            Message::Rejected { .. }
            | Message::RequestPreVote { .. }
            | Message::PreVote { .. }
            | Message::NewerTerm { .. }
            | Message::Staged { .. }
            | Message::Refused { .. }
            | Message::Pull { .. } => {}
        }
        Ok(())
    }

    fn has_voted(&self, term: Term, candidate: ReplicaId) -> bool {
        self.value("voted", &[self.node, term.0, candidate.0.into()]) == 1
    }

    /// Returns the latest log of a term's leader. Fails unless this replica was that leader.
    fn own_tip(&self, term: Term) -> Result<LogId> {
        ensure!(
            self.value("led", &[self.node, term.0]) == 1,
            "it sends a leader's message in term {}, which it has not led",
            term.0
        );
        Ok(self.value("tip", &[term.0]))
    }

    /// Returns the prefix of a log that ends at `prev`, extended by these entries. Returns `None`
    /// if there is no such prefix.
    fn continued<C: Command>(
        &mut self,
        log: LogId,
        prev: LogEnd,
        entries: &[Entry<C>],
    ) -> Option<LogId> {
        let prefix =
            self.prefix_at(log, prev.index).filter(|it| self.mapping.ends_at(*it, prev))?;
        let mut entries = entries.iter().map(|it| it.clone().map(&mut C::number));
        entries.try_fold(prefix, |log, entry| self.mapping.logs.extended(log, entry).ok())
    }

    fn check_committed(&self, log: LogId, index: LogIndex) -> Result<()> {
        let prefix = self.prefix_at(log, index);
        ensure!(
            prefix.is_some_and(|it| self.mapping.logs.is_prefix(it, self.run.committed)),
            "its message treats entry {} as committed, but no leader has committed that entry",
            index.0
        );
        Ok(())
    }
}
