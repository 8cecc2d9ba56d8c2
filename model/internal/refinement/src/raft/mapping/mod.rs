//! The refinement mapping of Raft: finds the abstract actions that account for what a replica has done.
//!
//! | Step of the replica | Abstract actions |
//! |---|---|
//! | Writes a later term | `campaign` if it votes for itself, otherwise `follow` |
//! | Writes entries as a leader | `append` or `reconfigure` for each, after `lead` if it was a candidate |
//! | Writes other entries, or the start of a snapshot | `copy` |
//! | Syncs a write | `sync_term`, `sync_vote` or `sync_log` |
//! | Advances its commit index | `commit` on a leader, otherwise `learn` |
//! | Restarts | `crash` |
//! | Applies entries, trims its log, holds a pre-vote or sends a message | None, but the abstract state must allow it |
//!
//! | Module | Covers |
//! |---|---|
//! | `storage` | The vote, the applied and trimmed entries, and the state that a restart recovers |
//! | `messages` | The messages that a replica sends to its peers |
//! | `writes` | The answers to writes |
//! | `reads`, `leases` | The actions of `reads.proof` and `leases.proof` |
//!
//! The mapping only proposes actions. The protocol's guards must accept them, and afterward the
//! abstract state must equal the replica's state. A mistake in the choice of actions can therefore
//! raise a false alarm, but cannot hide a wrong step.

mod leases;
mod messages;
mod reads;
mod storage;
mod writes;

use super::LEASES as PROTOCOL;
use super::logs::{EMPTY, LogId, Logs, mask};
use anyhow::{Context, Result, bail, ensure};
use ringleader_core::group::{Ask, Entry, Group, Message, Request, Write};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, RequestId, Term, Tick};
use ringleader_core::machine::{Effect, Input};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_proof::{State, Structure};
use rustc_hash::FxHashSet;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;
use std::rc::Rc;
pub(super) use storage::NeverApplied;
use storage::Storage;
use writes::OpenWrite;

const INSTALL: &str = "a snapshot replaces a log";
const PULL: &str = "a log is copied from an earlier leader's";
const CONFLICT: &str = "conflicting entries are replaced";
const LOSS: &str = "a crash loses a write";

/// The situations that a check must reach, in addition to taking every action.
pub(crate) const SITUATIONS: [&str; 4] = [INSTALL, PULL, CONFLICT, LOSS];

/// The maximum number of terms that are tried as the source of a log, so that a corrupt term cannot
/// stall the search.
const SOURCES_MAX: usize = 10_000;

/// A command type that the mapping can handle. Each command converts to a number, which represents
/// it in the abstract logs.
pub(super) trait Command: Copy + Debug + Ord + Hash + TryInto<u32> {
    fn number(self) -> u32 {
        self.try_into().ok().expect("the sources have few commands")
    }
}

impl<C: Copy + Debug + Ord + Hash + TryInto<u32>> Command for C {}

/// An event at a replica's disk.
pub(super) enum Event {
    Wrote(Write<u32>),
    /// The oldest pending write has become durable.
    Synced,
    Crashed,
}

/// A replica's in-memory state after a turn.
#[derive(Clone, Copy)]
pub(super) struct Memory {
    pub(super) term: Term,
    pub(super) is_leader: bool,
    pub(super) voters: ReplicaSet,
    pub(super) end: LogEnd,
    pub(super) commit: LogIndex,
    /// The last entry that was handed to the replica's state machine.
    pub(super) applied: LogIndex,
    /// Whether the replica has a state machine, which must then have applied every trimmed entry.
    pub(super) has_state: bool,
    /// The number of confirmation rounds that the replica has started as the leader of its term.
    pub(super) rounds: u64,
    /// The number of the replica's last completed round, if it holds a lease.
    pub(super) lease: Option<u64>,
}

impl Memory {
    /// Captures the in-memory state of a replica whose clock shows `now`.
    pub(super) fn of<C: Command>(replica: &Group<C>, now: Tick) -> Self {
        let rounds = replica.rounds();
        Self {
            term: replica.term(),
            is_leader: replica.is_leader(),
            voters: replica.voters(),
            end: replica.log().end(),
            commit: replica.commit(),
            applied: replica.applying(),
            has_state: !replica.is_log_replica(),
            rounds,
            lease: replica.holds_lease(now).then(|| rounds - u64::from(replica.has_open_round())),
        }
    }
}

/// A write that is not durable yet.
#[derive(Clone, Copy)]
enum Pending {
    Ballot(Term, Option<ReplicaId>),
    Log(LogId),
    /// A trim of the log. It has no abstract effect, because the abstract log is never trimmed.
    Trim,
}

/// The mapping's own state for one replica.
#[derive(Clone, Default)]
struct Replica {
    pending: VecDeque<Pending>,
    storage: Storage,
    writes: BTreeMap<RequestId, OpenWrite>,
    /// The abstract read that corresponds to each pending read request.
    reads: BTreeMap<RequestId, u64>,
}

/// The abstract state of one run, with the additional state that the mapping needs to choose
/// actions.
#[derive(Clone)]
pub(super) struct Run {
    state: State,
    replicas: Vec<Rc<Replica>>,
    /// The longest log that a leader has committed.
    committed: LogId,
    /// The number of reads that have arrived at leaders.
    reads: u64,
    /// The abstract round for each real round, which is identified by its term and its number
    /// within that term.
    rounds: Rc<BTreeMap<(Term, u64), u64>>,
}

/// The part of the mapping that all runs of one group share.
pub(super) struct Mapping {
    logs: Logs,
    /// The entry that the abstract empty log stands for. It is not zero in the child of a split,
    /// whose log starts after an initial entry.
    origin: LogEnd,
    coverage: FxHashSet<&'static str>,
}

impl Mapping {
    pub(super) fn new(nodes: u8, first_voters: ReplicaSet, origin: LogEnd) -> Self {
        Self { logs: Logs::new(nodes, first_voters), origin, coverage: FxHashSet::default() }
    }

    pub(super) fn initial(&self) -> Run {
        let replicas = (0..self.logs.nodes).map(|_| Rc::default()).collect();
        Run {
            state: PROTOCOL.initial(),
            replicas,
            committed: EMPTY,
            reads: 0,
            rounds: Rc::default(),
        }
    }

    /// Returns the abstract actions taken and the situations reached in the turns so far.
    pub(super) fn coverage(&self) -> BTreeSet<&'static str> {
        self.coverage.iter().copied().collect()
    }

    /// Starts to follow a turn of a replica. `memory` is the replica's state at the end of that
    /// turn.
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

    /// Returns the first axiom, invariant or theorem that is false in a run.
    #[cfg(test)]
    pub(super) fn violated(&self, run: &Run) -> Option<&'static str> {
        PROTOCOL.violated(&run.state, &self.logs)
    }
}

/// A turn in progress: one replica's handling of one or more inputs.
pub(super) struct Turn<'a> {
    mapping: &'a mut Mapping,
    run: &'a mut Run,
    id: ReplicaId,
    /// The replica's id as an abstract value.
    node: u64,
    memory: Memory,
}

impl Turn<'_> {
    fn value(&self, name: &str, arguments: &[u64]) -> u64 {
        PROTOCOL.value(&self.run.state, &self.mapping.logs, name, arguments)
    }

    /// Returns the value of a state symbol for this replica.
    fn own(&self, name: &str) -> u64 {
        self.value(name, &[self.node])
    }

    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.mapping.coverage.insert(action);
        PROTOCOL.step(&mut self.run.state, &self.mapping.logs, action, arguments)
    }

    fn replica(&self) -> &Replica {
        &self.run.replicas[usize::from(self.id.0)]
    }

    fn replica_mut(&mut self) -> &mut Replica {
        Rc::make_mut(&mut self.run.replicas[usize::from(self.id.0)])
    }

    /// Returns the prefix of a log that ends at an index, or `None` if the log is shorter.
    fn prefix_at(&self, log: LogId, index: LogIndex) -> Option<LogId> {
        let (logs, length) = (&self.mapping.logs, self.mapping.length(index));
        (logs.get(log).length >= length).then(|| logs.truncated(log, length))
    }

    /// Returns the replicas that satisfy a condition, as a bit mask.
    fn those(&self, is_meant: impl Fn(u64) -> bool) -> u64 {
        (0..u64::from(self.mapping.logs.nodes)).filter(|it| is_meant(*it)).map(|it| 1 << it).sum()
    }

    /// Follows an input. Only client requests matter here, because all other inputs show up through
    /// their effects.
    pub(super) fn input<C: Command>(&mut self, input: &Input<Group<C>>) -> Result<()> {
        let Input::Request { id, request } = input else { return Ok(()) };
        match request {
            Request::Write(command) => self.begin_writes(*id, &[*command]),
            Request::WriteAll(commands) => self.begin_writes(*id, commands),
            Request::Change(_) => self.begin_change(*id),
            Request::Read => self.begin_read(*id)?,
            Request::ReadEventual | Request::ReadAfter(_) => self.begin_eventual_read(*id),
            Request::Transfer { .. } => {}
        }
        Ok(())
    }

    /// Follows an effect. Sends are ignored here, because a message counts only when it actually
    /// leaves the replica, and is then passed to [`Turn::finish`].
    pub(super) fn effect<C: Command>(&mut self, effect: Effect<Group<C>>) -> Result<()> {
        match effect {
            Effect::Write { write, .. } => self.event(Event::Wrote(write.map(&mut C::number))),
            Effect::Ask(Ask::ReadReady { id, index }) => self.answer_read(id, index),
            Effect::Ask(Ask::AnswerFrom { id, index }) => self.answer_write(id, index),
            Effect::Answer { id, answer, .. } => {
                self.replica_mut().reads.remove(&id);
                self.end_write(id, answer)
            }
            // Treat a halt as a failure. It changes no abstract state, so it would otherwise hide
            // the wrong step that the replica refused to take.
            Effect::Halt { invariant } => bail!("it halts on {invariant}"),
            Effect::Send { .. } | Effect::Arm { .. } | Effect::Disarm { .. } | Effect::Ask(_) => {
                Ok(())
            }
        }
    }

    pub(super) fn event(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Wrote(write) => {
                let pending = self.write(write)?;
                self.replica_mut().pending.push_back(pending);
                Ok(())
            }
            Event::Synced => self.sync(),
            Event::Crashed => {
                if !self.replica().pending.is_empty() {
                    self.mapping.coverage.insert(LOSS);
                }
                let storage = self.replica().storage.after_crash();
                *self.replica_mut() = Replica { storage, ..Replica::default() };
                self.step("crash", &[self.node])
            }
        }
    }

    fn write(&mut self, write: Write<u32>) -> Result<Pending> {
        match write {
            Write::Ballot { term, vote } => {
                self.mapping.logs.note_term(term.0);
                self.write_vote(term, vote)?;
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
            Write::Trim { upto } => self.trim(upto).map(|()| Pending::Trim),
            Write::Install { mark } => {
                let log = self.snapshot(mark).context("it installs a wrong snapshot")?;
                self.note_reached(mark.end.index);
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
        // If a candidate writes an entry that no leader has created, it must have become the leader
        // during this turn.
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
                self.note_appended(prefix);
            }
        }
        Ok(log)
    }

    /// Takes the action `copy` or `sync_log`, which replaces a log with `new`. `log` and `term`
    /// name the state symbols that the action concerns. As the source, it chooses the latest term
    /// whose leader's log has `new` as a prefix.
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
        let pending = self.replica_mut().pending.pop_front();
        match pending.context("a write becomes durable that was never issued")? {
            Pending::Ballot(term, vote) => {
                self.replica_mut().storage.disk_vote = vote;
                if term.0 != self.own("disk_term") {
                    self.step("sync_term", &[self.node, term.0])?;
                }
                let Some(candidate) = vote else { return Ok(()) };
                self.outwait_promises(term)?;
                self.step("sync_vote", &[self.node, candidate.0.into()])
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

    /// Makes the abstract leader commit its log up to this length. The quorum is every replica that
    /// has held those entries.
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

    /// Makes the abstract leader commit as far toward the turn's final commit index as its current
    /// configuration allows. A turn does not show at which point the commit index advanced, so this
    /// is called before every action that ends the configuration or the leadership.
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

    /// Ends the turn. `sent` has the messages that left the replica during the turn.
    pub(super) fn finish<C: Command>(&mut self, sent: &[(ReplicaId, Message<C>)]) -> Result<()> {
        self.reach_memory()?;
        self.check_state_machine()?;
        self.open_own_rounds()?;
        sent.iter().try_for_each(|(to, message)| self.send(*to, message))?;
        self.reach_lease()
    }

    /// Takes the abstract actions that involve no disk write, and compares the abstract state with
    /// the replica's in-memory state.
    fn reach_memory(&mut self) -> Result<()> {
        let Memory { term, is_leader, voters, end, commit, .. } = self.memory;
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
        let known = self.own("commit_of");
        if committed != known {
            let known = self.mapping.logs.get(known).length;
            ensure!(length > known || is_leader, "its commit index falls to {}", commit.0);
            if is_leader {
                self.commit(length)?;
            } else {
                self.step("learn", &[self.node, committed, self.run.committed])?;
            }
        }
        // A replica that is joining need not know the initial voters.
        let logs = &self.mapping.logs;
        ensure!(
            mask(voters) == logs.get(log).voters || !is_leader && logs.members(log).is_none(),
            "it has other voters than those of the last configuration in its log"
        );
        Ok(())
    }
}
