//! What must hold of the replication group in every state, and what some state must show.

use super::{
    AfterLoss, Clients, GroupProtocol, members, pull, repair, sessions, state, timed, tokens,
};
use crate::node::Node;
use crate::protocol::{Kind, Property, Snapshot};
use ringleader_core::group::{Trim, invariant};
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::quorum::ReplicaSet;

const EVERYTHING_APPLIED: &str = "every command is committed and applied everywhere";

/// The properties of a group with these options.
pub(super) fn of(protocol: &GroupProtocol) -> Vec<Property<GroupProtocol>> {
    let mut properties = of_every_group();
    if protocol.members.may_change() {
        properties.retain(|it| it.name != "COMMIT-1" && !it.name.starts_with("every command"));
        properties.extend(members::properties(protocol));
    }
    if protocol.trim == Trim::BelowEveryCheckpoint {
        properties.extend(state::properties(protocol));
    }
    if protocol.mortal != 0 {
        properties.retain(|it| it.name != "COMMIT-1" && !it.name.starts_with("every command"));
        properties.extend(state::survival());
    }
    if protocol.after_loss == AfterLoss::Repaired {
        properties.extend(repair::properties());
        // No log is trimmed here, but one begins with a snapshot.
        let of_states = ["SNAPSHOT-1", "SNAPSHOT-2", "SNAPSHOT-4"];
        properties.extend(
            state::properties(protocol).into_iter().filter(|it| of_states.contains(&it.name)),
        );
    }
    if protocol.retries > 0 {
        properties.extend(sessions::properties());
    }
    if protocol.clients != Clients::Unrelated {
        properties.extend(tokens::properties());
    }
    if protocol.log_replicas != 0 {
        properties.extend(pull::properties());
    }
    if protocol.terms > 1 && protocol.replicas > 1 {
        properties.push(sometimes("two leaders at once, in different terms", |_, it| {
            it.nodes.iter().filter(|node| node.machine.is_leader()).count() > 1
        }));
    }
    if protocol.commands > 1 && protocol.terms > 1 {
        properties.push(sometimes("commits in two terms", |_, it| {
            let first = it.ghost.committed.first();
            it.ghost.committed.iter().any(|one| Some(one.in_term) != first.map(|it| it.in_term))
        }));
    }
    if protocol.reads > 0 {
        properties.push(always("READ-1", |_, it| it.ghost.history.is_linearizable()));
        properties.push(sometimes("a read returned a written value", |_, it| {
            it.ghost.history.read_something()
        }));
    }
    properties.extend(timed::properties(protocol));
    if protocol.time.in_turn {
        // Nobody leads on to announce the last commit.
        properties.retain(|it| it.name != EVERYTHING_APPLIED);
    }
    properties
}

fn of_every_group() -> Vec<Property<GroupProtocol>> {
    vec![
        always("ELECTION-1", |_, it| {
            let group: Vec<_> = it.nodes.iter().map(|node| &node.machine).collect();
            invariant::at_most_one_leader_per_term(&group)
        }),
        always("ELECTION-2", |_, it| unbroken(it, |name| name.starts_with("ELECTION-2"))),
        always("LOG-4", |_, it| {
            let pairs = it.views.iter().enumerate();
            pairs.into_iter().all(|(i, a)| {
                it.views[i + 1..].iter().all(|b| invariant::logs_match(&a.log, &b.log))
            })
        }),
        always("COMMIT-1", |protocol, it| {
            let voters = ReplicaSet::first(protocol.replicas);
            let log = |id: ReplicaId| &it.nodes[usize::from(id.0)].disk.log;
            invariant::committed_are_durable(&it.ghost.committed, voters, log)
        }),
        always("COMMIT-2", |_, it| {
            it.nodes.iter().zip(&it.views).filter(|(node, _)| node.machine.is_leader()).all(
                |(node, view)| {
                    let term = node.machine.term();
                    invariant::leader_is_complete(&it.ghost.committed, term, &view.log)
                },
            )
        }),
        always("COMMIT-3", |_, it| {
            it.nodes.iter().zip(&it.views).all(|(node, view)| {
                let commit = node.machine.commit();
                invariant::commits_agree(&it.ghost.committed, commit, &view.log)
            }) && unbroken(it, |name| name.starts_with("COMMIT-3"))
        }),
        always("APPLY-1", |_, it| unbroken(it, |name| name.starts_with("APPLY-1"))),
        always("ANSWER-1", |_, it| !it.ghost.answered_uncommitted),
        always("MACHINE", |_, it| {
            let named = ["ELECTION-2", "COMMIT-3", "APPLY-1", "MEMBER", "SNAPSHOT", "PULL"];
            unbroken(it, |name| !named.iter().chain(&timed::NAMES).any(|it| name.starts_with(it)))
        }),
        sometimes("a leader in the last term", |protocol, it| {
            let last = |node: &&Node<GroupProtocol>| {
                node.machine.is_leader() && node.machine.term().0 == protocol.terms
            };
            it.nodes.iter().any(last)
        }),
        sometimes(EVERYTHING_APPLIED, |protocol, it| {
            let everything = LogIndex(u64::from(protocol.commands));
            let has_all = |node: &Node<GroupProtocol>| {
                node.machine.is_log_replica() || node.machine.applying() >= everything
            };
            it.nodes.iter().all(|node| has_all(node))
        }),
    ]
}

/// Whether no node broke an invariant whose name is meant.
pub(super) fn unbroken(it: &Snapshot<'_, GroupProtocol>, is_meant: impl Fn(&str) -> bool) -> bool {
    !it.nodes.iter().filter_map(|node| node.violation).any(is_meant)
}

type Predicate = fn(&GroupProtocol, &Snapshot<'_, GroupProtocol>) -> bool;

pub(super) fn always(name: &'static str, holds: Predicate) -> Property<GroupProtocol> {
    Property { name, kind: Kind::Always, holds }
}

pub(super) fn sometimes(name: &'static str, holds: Predicate) -> Property<GroupProtocol> {
    Property { name, kind: Kind::Sometimes, holds }
}
