//! The triggers of the properties that all Raft models share: the situations without which those
//! properties hold trivially. Every other property belongs to an optional feature, and comes with a
//! `sometimes` property which shows that the feature is used.

use super::GroupProtocol;
use ringleader_core::group::{AtElection, Change, Payload};
use ringleader_core::ids::ReplicaId;
use ringleader_world::protocol::{Kind, Outlines, Property, Trigger, sometimes};

pub(super) fn of(protocol: &GroupProtocol) -> Vec<Trigger<GroupProtocol>> {
    type Reached = fn(&GroupProtocol, &Outlines<'_, GroupProtocol>) -> bool;
    let outlined = |name, reached: Reached| Property::of_outlines(name, Kind::Sometimes, reached);
    let commits = protocol.commands > 0 || protocol.at_election == AtElection::AppendNoOp;
    // With more than three replicas, the model cuts too few links to depose the first leader.
    let changes_leader = protocol.terms > 1 && !(protocol.time.cuts && protocol.replicas > 3);
    // A second leader needs a storage voter, and votes that the first one does not withhold.
    let voters = protocol.first_voters();
    let is_held =
        protocol.time.timing.evidence.is_some() || protocol.log_only().contains(ReplicaId(1));
    let changes_leader =
        changes_leader && !(protocol.is_generated && voters.size() == 2 && is_held);
    // With a fixed order of leaders, only the first two replicas ever lead.
    let may_lead = |id: ReplicaId| {
        voters.contains(id)
            && !protocol.log_only().contains(id)
            && (!protocol.time.in_turn || id.0 < 2)
    };
    let removes_a_leader = |it: &Change| matches!(*it, Change::Remove(id) if may_lead(id));
    let mut triggers = vec![
        Trigger::new(
            &["LOG-4", "COMMIT-1", "COMMIT-3", "APPLY-1"],
            outlined("an entry is committed", |_, it| !it.ghost.committed.is_empty()),
            commits,
        ),
        Trigger::new(
            &["ANSWER-1"],
            outlined("a command is committed", |_, it| {
                it.ghost.committed.iter().any(|it| matches!(it.entry.payload, Payload::Command(_)))
            }),
            protocol.commands > 0,
        ),
        Trigger::new(
            &["COMMIT-2"],
            outlined("a replica leads after a commit of an earlier term", |_, it| {
                let is_followed = |term| it.nodes.iter().any(|node| node.leads > Some(term));
                it.ghost.committed.iter().any(|it| is_followed(it.in_term))
            }),
            commits && changes_leader,
        ),
    ];
    if protocol.members.may_change() {
        // This trigger is required at any bounds: a model of membership changes must commit a
        // change.
        triggers.push(Trigger::new(
            &["MEMBER-1", "MEMBER-2"],
            outlined("a configuration is committed", |_, it| {
                it.ghost.committed.iter().any(|it| matches!(it.entry.payload, Payload::Members(_)))
            }),
            true,
        ));
        triggers.push(Trigger::new(
            &["MEMBER-3", "MEMBER-4"],
            sometimes("a leader removes itself", |_: &GroupProtocol, it| {
                it.nodes
                    .iter()
                    .any(|it| it.machine.is_leader() && !it.machine.voters().contains(it.id))
            }),
            commits && protocol.members.plan.iter().any(removes_a_leader),
        ));
    }
    triggers
}
