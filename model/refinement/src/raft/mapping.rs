//! The refinement mapping of Raft: finds the abstract actions that account for what a replica has done.
//!
//! | The replica | Abstract actions |
//! |---|---|
//! | Writes a later term | `campaign` if it votes for itself, otherwise `follow` |
//! | Writes entries as a leader | `append` or `reconfigure` for each, after `lead` if it was a candidate |
//! | Writes other entries, or the start of a snapshot | `copy` |
//! | Has a write become durable | `sync_term`, `sync_vote` or `sync_log` |
//! | Advances its commit index | `commit` on a leader, otherwise `learn` |
//! | Restarts | `crash` |
//! | Trims its log, polls, reads, renews a lease or sends a message | None |
//!
//! The mapping only proposes actions. The protocol's guards judge them, and afterwards the abstract state must equal
//! the replica's. So a mistake in the choice of actions can raise a false alarm, but cannot hide a wrong step.

use super::PROTOCOL;
use super::logs::{EMPTY, LogId, Logs, mask};
use anyhow::{Context, Result, ensure};
use ringleader_core::group::{Entry, Message, Write};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_proof::{State, Structure};
use std::collections::{BTreeSet, VecDeque};

const INSTALL: &str = "a snapshot replaces a log";
const PULL: &str = "a log is copied from an earlier leader's";
const CONFLICT: &str = "conflicting entries are replaced";
const LOSS: &str = "a crash loses a write";

/// What a thorough check meets, besides every action.
pub(crate) const SITUATIONS: [&str; 4] = [INSTALL, PULL, CONFLICT, LOSS];

/// How many terms are tried as the source of a log, so that a corrupt term does not stall the search.
const SOURCES_MAX: usize = 10_000;

/// What happens at a replica's disk.
pub(super) enum Event {
    Wrote(Write<u32>),
    /// The oldest pending write is durable.
    Synced,
    Crashed,
}

/// A replica's memory after a turn.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    pub(super) term: Term,
    pub(super) is_leader: bool,
    pub(super) voters: ReplicaSet,
    pub(super) end: LogEnd,
    pub(super) commit: LogIndex,
}

/// A write that is not durable yet.
#[derive(Clone, Copy)]
enum Pending {
    Ballot(Term, Option<ReplicaId>),
    Log(LogId),
    /// The abstract log is never trimmed.
    Trim,
}

/// The abstract state of one run, with what the mapping remembers to choose actions.
#[derive(Clone)]
pub(super) struct Run {
    state: State,
    pending: Vec<VecDeque<Pending>>,
    /// The longest log that a leader has committed.
    committed: LogId,
}

/// What all runs of one group share.
pub(super) struct Mapping {
    logs: Logs,
    /// The entry that the abstract empty log stands for. The child of a split begins after one.
    origin: LogEnd,
    pub(super) coverage: BTreeSet<&'static str>,
}

impl Mapping {
    pub(super) fn new(nodes: u8, first_voters: ReplicaSet, origin: LogEnd) -> Self {
        Self { logs: Logs::new(nodes, first_voters), origin, coverage: BTreeSet::new() }
    }

    pub(super) fn initial(&self) -> Run {
        let pending = vec![VecDeque::new(); self.logs.nodes.into()];
        Run { state: PROTOCOL.initial(), pending, committed: EMPTY }
    }

    /// Begins to follow a turn of a replica, which ends with this memory.
    pub(super) fn turn<'a>(
        &'a mut self,
        run: &'a mut Run,
        id: ReplicaId,
        memory: Memory,
    ) -> Turn<'a> {
        Turn { mapping: self, run, id, node: id.0.into(), memory }
    }

    fn length(&self, index: LogIndex) -> u64 {
        index.0.saturating_sub(self.origin.index.0)
    }

    fn ends_at(&self, log: LogId, end: LogEnd) -> bool {
        let log = self.logs.get(log);
        log.length == self.length(end.index) && (log.length == 0 || log.last_term == end.term.0)
    }

    /// The first axiom, invariant or theorem that is false in a run.
    #[cfg(test)]
    pub(super) fn violated(&self, run: &Run) -> Option<&'static str> {
        PROTOCOL.violated(&run.state, &self.logs)
    }
}

/// One or more inputs of one replica.
pub(super) struct Turn<'a> {
    mapping: &'a mut Mapping,
    run: &'a mut Run,
    id: ReplicaId,
    /// The id as an abstract value.
    node: u64,
    memory: Memory,
}

impl Turn<'_> {
    fn value(&self, name: &str, arguments: &[u64]) -> u64 {
        PROTOCOL.value(&self.run.state, &self.mapping.logs, name, arguments)
    }

    /// The value of a state of this replica.
    fn own(&self, name: &str) -> u64 {
        self.value(name, &[self.node])
    }

    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.mapping.coverage.insert(action);
        PROTOCOL.step(&mut self.run.state, &self.mapping.logs, action, arguments)
    }

    fn pending(&mut self) -> &mut VecDeque<Pending> {
        &mut self.run.pending[usize::from(self.id.0)]
    }

    /// The replicas that satisfy a condition.
    fn those(&self, is_meant: impl Fn(u64) -> bool) -> u64 {
        (0..u64::from(self.mapping.logs.nodes)).filter(|it| is_meant(*it)).map(|it| 1 << it).sum()
    }

    pub(super) fn event(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Wrote(write) => {
                let pending = self.write(write)?;
                self.pending().push_back(pending);
                Ok(())
            }
            Event::Synced => self.sync(),
            Event::Crashed => {
                if self.pending().drain(..).count() > 0 {
                    self.mapping.coverage.insert(LOSS);
                }
                self.step("crash", &[self.node])
            }
        }
    }

    fn write(&mut self, write: Write<u32>) -> Result<Pending> {
        match write {
            Write::Ballot { term, vote } => {
                self.mapping.logs.note_term(term.0);
                if term.0 != self.own("term_of") {
                    self.commit_what_is_held()?;
                    self.step(
                        if vote == Some(self.id) { "campaign" } else { "follow" },
                        &[self.node, term.0],
                    )?;
                }
                Ok(Pending::Ballot(term, vote))
            }
            Write::Append { after, entries } => self.append(after, entries).map(Pending::Log),
            Write::Trim { .. } => Ok(Pending::Trim),
            Write::Install { mark } => {
                let tip = self.value("tip", &[mark.end.term.0]);
                let log = self.mapping.logs.truncated(tip, self.mapping.length(mark.end.index));
                ensure!(
                    self.mapping.ends_at(log, mark.end),
                    "it installs a snapshot of entries that no leader has had"
                );
                self.mapping.coverage.insert(INSTALL);
                self.replace_log("copy", ("log_of", "term_of"), log)?;
                Ok(Pending::Log(log))
            }
        }
    }

    fn append(&mut self, after: LogIndex, entries: Vec<Entry<u32>>) -> Result<LogId> {
        let length = self.mapping.length(after);
        let mut log = self.mapping.logs.truncated(self.own("log_of"), length);
        ensure!(
            self.mapping.logs.get(log).length == length,
            "it writes after entry {}, which it lacks",
            after.0
        );
        let mut prefixes = Vec::new();
        for entry in entries {
            log = self.mapping.logs.extended(log, entry)?;
            prefixes.push(log);
        }
        // A candidate that writes an entry which no leader has had must have become the leader within this turn.
        if self.own("is_candidate") == 1 && self.value("created", &[log]) == 0 {
            self.lead()?;
        }
        if self.own("is_leader") == 0 {
            return self.replace_log("copy", ("log_of", "term_of"), log).map(|()| log);
        }
        for prefix in prefixes {
            if self.mapping.logs.is_config(prefix) {
                self.commit_what_is_held()?;
                self.step("reconfigure", &[self.node, prefix])?;
            } else {
                self.step("append", &[self.node, prefix])?;
            }
        }
        Ok(log)
    }

    /// Takes `copy` or `sync_log`, whose log and term have these names. The source is the latest term that fits.
    fn replace_log(
        &mut self,
        action: &'static str,
        (log, term): (&str, &str),
        new: LogId,
    ) -> Result<()> {
        let (old, term, logs) = (self.own(log), self.own(term), &self.mapping.logs);
        if old == new {
            return Ok(());
        }
        let mut sources = (logs.get(new).last_term..=term).rev().take(SOURCES_MAX);
        let source = sources.find(|&it| logs.is_prefix(new, self.value("tip", &[it])));
        let source = source.unwrap_or(logs.get(new).last_term);
        let situations = [(source < term, PULL), (!logs.is_prefix(old, new), CONFLICT)];
        self.mapping.coverage.extend(situations.into_iter().filter(|it| it.0).map(|it| it.1));
        self.step(action, &[self.node, new, source])
    }

    fn sync(&mut self) -> Result<()> {
        match self.pending().pop_front().context("a write becomes durable that was never issued")? {
            Pending::Ballot(term, vote) => {
                if term.0 != self.own("disk_term") {
                    self.step("sync_term", &[self.node, term.0])?;
                }
                vote.map_or(Ok(()), |candidate| {
                    self.step("sync_vote", &[self.node, candidate.0.into()])
                })
            }
            Pending::Log(log) => self.replace_log("sync_log", ("disk_log", "disk_term"), log),
            Pending::Trim => Ok(()),
        }
    }

    fn lead(&mut self) -> Result<()> {
        let term = self.own("term_of");
        let voters = self.those(|voter| self.value("voted", &[voter, term, self.node]) == 1);
        self.step("lead", &[self.node, voters])
    }

    /// Has a leader commit its log up to this length, by counting every replica that has held those entries.
    fn commit(&mut self, length: u64) -> Result<()> {
        let (logs, term) = (&self.mapping.logs, self.own("term_of"));
        let entry = logs.truncated(self.own("log_of"), length);
        let holders = self.those(|node| logs.is_prefix(entry, self.value("held", &[node, term])));
        self.step("commit", &[self.node, entry, holders])?;
        if length > self.mapping.logs.get(self.run.committed).length {
            self.run.committed = entry;
        }
        Ok(())
    }

    /// Has a leader commit as much of the turn's final commit index as its present configuration allows. A turn does
    /// not show when the index moved, so this comes before each action that ends the configuration or the leadership.
    fn commit_what_is_held(&mut self) -> Result<()> {
        if self.own("is_leader") == 0 {
            return Ok(());
        }
        let (logs, term) = (&self.mapping.logs, self.own("term_of"));
        let voters = logs.get(self.own("log_of")).voters;
        let held = (0..u64::from(logs.nodes)).filter(|node| voters >> node & 1 == 1);
        let held = held.map(|node| logs.get(self.value("held", &[node, term])));
        let mut lengths: Vec<u64> =
            held.map(|it| if it.last_term == term { it.length } else { 0 }).collect();
        lengths.sort_unstable_by(|a, b| b.cmp(a));
        let mut holders = (1..).zip(&lengths);
        let by_quorum =
            holders.find(|(count, _)| Quorum::Commit.is_met_by_count(*count, lengths.len()));
        let length =
            by_quorum.map_or(0, |(_, &length)| length).min(self.mapping.length(self.memory.commit));
        let is_own = logs.get(logs.truncated(self.own("log_of"), length)).last_term == term;
        if is_own && length > logs.get(self.own("commit_of")).length {
            self.commit(length)
        } else {
            Ok(())
        }
    }

    /// Ends the turn: takes the actions that write nothing, and compares the abstract state with the replica's memory.
    pub(super) fn finish(&mut self) -> Result<()> {
        let Memory { term, is_leader, voters, end, commit } = self.memory;
        let (log, abstract_term) = (self.own("log_of"), self.own("term_of"));
        ensure!(
            term.0 == abstract_term,
            "it is in term {}, but has written term {abstract_term}",
            term.0
        );
        ensure!(
            self.mapping.ends_at(log, end),
            "its log ends at {}@t{}, but it has written {}",
            end.index.0,
            end.term.0,
            self.mapping.logs.describe("log", log)
        );
        ensure!(commit <= end.index, "its commit index {} is beyond its log", commit.0);
        if is_leader && self.own("is_leader") == 0 {
            self.lead()?;
        }
        if !is_leader && self.own("is_leader") == 1 {
            self.commit_what_is_held()?;
            self.step("follow", &[self.node, term.0])?;
        }
        let length = self.mapping.length(commit);
        let committed = self.mapping.logs.truncated(log, length);
        if committed != self.own("commit_of") {
            if is_leader {
                self.commit(length)?;
            } else {
                self.step("learn", &[self.node, committed, self.run.committed])?;
            }
        }
        let is_alike = mask(voters) == self.mapping.logs.get(log).voters;
        ensure!(
            is_alike || !is_leader,
            "it leads other voters than those of the last configuration in its log"
        );
        Ok(())
    }

    /// Checks that the abstract state backs a message that leaves the replica. Other replicas' actions rely on that.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the receiver's actions are checked for the other messages"
    )]
    pub(super) fn check_promise<C>(&self, to: ReplicaId, message: &Message<C>) -> Result<()> {
        let has_voted =
            |term: Term, candidate: u64| self.value("voted", &[self.node, term.0, candidate]) == 1;
        match *message {
            Message::RequestVote { term, log_end, .. } => {
                ensure!(
                    has_voted(term, self.node),
                    "it asks for a vote before `sync_vote` for its own"
                );
                let claim = self.value("claim", &[self.node, term.0]);
                ensure!(
                    self.mapping.ends_at(claim, log_end),
                    "it asks for a vote with another log than its `claim`"
                );
            }
            Message::Vote { term } => {
                ensure!(
                    has_voted(term, to.0.into()),
                    "it sends its vote in term {} before `sync_vote`",
                    term.0
                );
            }
            Message::Appended { term, matched } => {
                let (logs, length) = (&self.mapping.logs, self.mapping.length(matched));
                let acknowledged = logs.truncated(self.value("tip", &[term.0]), length);
                let is_held =
                    logs.is_prefix(acknowledged, self.value("held", &[self.node, term.0]));
                ensure!(
                    is_held && logs.get(acknowledged).length == length,
                    "it acknowledges entry {} of the leader of term {}, which `sync_log` has not put on its disk",
                    matched.0,
                    term.0
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Makes pending writes durable until the disk holds this hard state and this log. A process may be killed between
    /// a sync and the report of that sync.
    pub(super) fn sync_until(
        &mut self,
        term: Term,
        vote: Option<ReplicaId>,
        end: LogEnd,
    ) -> Result<()> {
        while !self.pending().is_empty() {
            let has_vote =
                vote.is_none_or(|it| self.value("voted", &[self.node, term.0, it.0.into()]) == 1);
            if has_vote
                && self.own("disk_term") == term.0
                && self.mapping.ends_at(self.own("disk_log"), end)
            {
                break;
            }
            self.sync()?;
        }
        Ok(())
    }
}
