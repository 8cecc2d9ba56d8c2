//! Checks the core's invariants throughout a run, over the replicas and their durable logs.

use super::node::Node;
use crate::violation::Violation;
use ringleader_core::group::invariant::{self, Committed};
use ringleader_core::group::{Group, Log, Payload};
use ringleader_core::ids::{LogIndex, ReplicaId, Term};
use ringleader_core::quorum::ReplicaSet;
use ringleader_wire::Command;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Everything that the oracle has observed about the group so far.
#[derive(Debug)]
pub(crate) struct Oracle {
    /// The index and voters of the last committed configuration.
    members: (LogIndex, ReplicaSet),
    /// The entries that some replica considered committed, by index.
    committed: Vec<Committed<Command>>,
    /// The leader of each term.
    leaders: BTreeMap<Term, ReplicaId>,
}

impl Oracle {
    pub(crate) fn new(voters: ReplicaSet) -> Self {
        let members = (LogIndex::ZERO, voters);
        Self { members, committed: Vec::new(), leaders: BTreeMap::new() }
    }

    /// Returns the index and voters of the last committed configuration.
    pub(crate) fn members(&self) -> (LogIndex, ReplicaSet) {
        self.members
    }

    /// Returns how many configurations were committed.
    pub(crate) fn changes(&self) -> u64 {
        let payloads = self.committed.iter().map(|it| &it.entry.payload);
        payloads.filter(|payload| matches!(payload, Payload::Members(_))).count() as u64
    }

    /// Returns the committed commands, in order.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.committed.iter().filter_map(|it| match &it.entry.payload {
            Payload::Command(command) => Some(command),
            Payload::NoOp | Payload::Members(_) => None,
        })
    }

    pub(crate) fn terms(&self) -> usize {
        self.leaders.len()
    }

    /// Checks a replica after a step. `seen` is how much of its committed log was checked before.
    /// Returns whether it has just become leader.
    pub(crate) fn observe(
        &mut self,
        group: &Group<Command>,
        seen: &mut LogIndex,
    ) -> Result<bool, Violation> {
        if let Err(name) = invariant::replica_is_sound(group) {
            return Err(Violation::new(name, format!("node {}", group.id().0)));
        }
        self.on_start(group, seen)?;
        while *seen < group.commit() {
            let index = seen.next();
            self.on_committed(group, index)?;
            *seen = index;
        }
        if !group.is_leader() {
            return Ok(false);
        }
        let (term, id) = (group.term(), group.id());
        match self.leaders.insert(term, id) {
            None => Ok(true),
            Some(before) if before == id => Ok(false),
            Some(before) => Err(Violation::new(
                "ELECTION-1",
                format!("nodes {} and {} lead term {}", before.0, id.0, term.0),
            )),
        }
    }

    /// Checks `COMMIT-3` for the trimmed prefix of a log.
    fn on_start(&self, group: &Group<Command>, seen: &mut LogIndex) -> Result<(), Violation> {
        let start = group.log().start();
        if *seen >= start.index {
            return Ok(());
        }
        *seen = start.index;
        let at = usize::try_from(start.index.0 - 1).expect("few entries");
        let committed = self.committed.get(at).map(|it| it.entry.term);
        if committed == Some(start.term) {
            return Ok(());
        }
        let (node, LogIndex(index)) = (group.id().0, start.index);
        let detail = format!("node {node} holds a state up to entry {index}, of {committed:?}");
        Err(Violation::new("COMMIT-3", detail))
    }

    /// Checks `COMMIT-3` for one committed entry. An entry's payload is available for comparison
    /// from its commit until it is applied. After that, only the term is compared.
    fn on_committed(&mut self, group: &Group<Command>, index: LogIndex) -> Result<(), Violation> {
        let differs = |what: String| Violation::new("COMMIT-3", what);
        let at = usize::try_from(index.0 - 1).expect("few entries");
        let (node, term) = (group.id().0, group.log().term_at(index));
        match (group.log().entry(index), self.committed.get(at)) {
            (Some(entry), None) => {
                if let Payload::Members(members) = &entry.payload {
                    self.members = (index, members.voters);
                }
                self.committed.push(Committed { entry, in_term: group.term() });
                Ok(())
            }
            (Some(entry), Some(known)) if entry == known.entry => Ok(()),
            (None, Some(known)) if term == Some(known.entry.term) => Ok(()),
            (None, None) => Err(differs(format!(
                "node {node} has applied entry {}, which nobody committed",
                index.0
            ))),
            (_, Some(known)) => Err(differs(format!(
                "node {node} takes an entry {} of term {:?} for committed, it is of term {}",
                index.0, term, known.entry.term.0
            ))),
        }
    }

    /// Returns the voters according to the leader of the latest term that any running node has
    /// seen.
    fn voters(&self, groups: &[&Group<Command>]) -> Option<ReplicaSet> {
        if self.members.0 == LogIndex::ZERO && groups.iter().all(|it| it.members_index().0 == 0) {
            return Some(self.members.1);
        }
        let latest = groups.iter().map(|group| group.term()).max()?;
        let leader = groups.iter().find(|group| group.is_leader() && group.term() == latest)?;
        Some(leader.voters())
    }

    /// Checks the invariants that need the whole logs of all nodes.
    pub(crate) fn check_group(&self, nodes: &[Node]) -> Result<(), Violation> {
        let groups: Vec<_> = nodes.iter().filter_map(Node::group).collect();
        if !invariant::at_most_one_leader_per_term(&groups) {
            return Err(Violation::new("ELECTION-1", "two leaders at once".to_owned()));
        }
        let log_of = |id: ReplicaId| nodes[usize::from(id.0)].durable_log();
        let are_durable =
            |voters| invariant::committed_are_durable(&self.committed, voters, log_of);
        if !self.voters(&groups).is_none_or(are_durable) {
            let lengths = nodes.iter().map(|node| node.durable_log().last().0);
            return Err(Violation::new(
                "COMMIT-1",
                format!(
                    "{} entries are committed, durable logs hold {:?}",
                    self.committed.len(),
                    lengths.collect::<Vec<_>>()
                ),
            ));
        }
        let logs: Vec<_> = nodes.iter().map(whole_log).collect();
        for (at, log) in logs.iter().enumerate() {
            for (other, another) in logs.iter().enumerate().skip(at + 1) {
                if !invariant::logs_match(log, another) {
                    return Err(Violation::new("LOG-4", format!("nodes {at} and {other}")));
                }
            }
            let Some(group) = nodes[at].group() else { continue };
            if !invariant::commits_agree(&self.committed, group.commit(), log) {
                return Err(Violation::new("COMMIT-3", format!("node {at}")));
            }
            let complete = || invariant::leader_is_complete(&self.committed, group.term(), log);
            if group.is_leader() && !complete() {
                return Err(Violation::new(
                    "COMMIT-2",
                    format!("node {at}, term {}", group.term().0),
                ));
            }
        }
        Ok(())
    }
}

/// Returns a node's log with all payloads. Payloads that the replica has released from memory are
/// taken from the durable log.
fn whole_log(node: &Node) -> Cow<'_, Log<Command>> {
    let Some(group) = node.group() else { return Cow::Borrowed(node.durable_log()) };
    let held = group.log();
    if held.released() == held.start().index {
        return Cow::Borrowed(held);
    }
    let mut log = node.durable_log().clone();
    log.truncate(held.released());
    for index in held.released().0 + 1..=held.last().0 {
        let entry = held.entry(LogIndex(index)).expect("payloads above the released are held");
        log.append(entry);
    }
    Cow::Owned(log)
}
