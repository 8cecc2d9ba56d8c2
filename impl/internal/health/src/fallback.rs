//! Counts the groups from the nodes' own replicas, when the control plane is down.

use super::{Monitor, Node, probe};
use bytes::Bytes;
use ringleader_cluster::control::census::{Census, Evidence};
use ringleader_cluster::control::messages::{decode, encode};
use ringleader_cluster::peer_service::PeerService;
use ringleader_group_state::NodeState;
use ringleader_protocols::control::{GroupHealth, MemberHealth, Task};
use ringleader_protocols::host::{GroupId, Member, NodeId};
use ringleader_replica::host::Host;
use ringleader_system::paced_timeout;
use ringleader_system::task::concurrently;
use std::collections::BTreeMap;

type Listing = BTreeMap<GroupId, GroupHealth>;

pub(super) fn serve(node: &Node) {
    let served = node.clone();
    node.serve(PeerService::HealthReplicas.into(), move |_, _| {
        let listing = served.with_host(|host| {
            host.groups().filter_map(|id| Some((id, of_replica(host, id)?))).collect::<Listing>()
        });
        Box::pin(std::future::ready(encode(&listing.unwrap_or_default())))
    });
}

fn voter(node: NodeId, is_log: bool) -> MemberHealth {
    MemberHealth { node, is_log, is_changing: false, works: true }
}

/// Returns the health of a group, assuming that its current members are the ones that it should
/// have.
fn group(id: GroupId, leader: Option<NodeId>, members: Vec<MemberHealth>) -> GroupHealth {
    let logs = members.iter().filter(|it| it.is_log).count();
    GroupHealth { id, leader, storage: (members.len() - logs).max(1), logs, members }
}

/// Returns the health of a group as its local replica sees it, if that replica is a voter.
fn of_replica(host: &Host<NodeState>, id: GroupId) -> Option<GroupHealth> {
    let raft = host.replica(id)?.group();
    let logs = raft.members().log_replicas;
    let member = |slot| Some(voter(host.node_of(id, slot)?, logs.contains(slot)));
    (raft.voters().contains(raft.id()) && !raft.is_halted())
        .then(|| group(id, host.leader(id), raft.voters().iter().filter_map(member).collect()))
}

/// Returns the health of a home group or the control group, from the registry's cached record. The
/// record does not name a leader.
fn of_record(monitor: &Monitor, id: GroupId) -> Option<GroupHealth> {
    let record = monitor.registry.group(id)?;
    let member = |it: &Member| MemberHealth {
        is_changing: matches!(record.task, Task::Add { slot, .. } | Task::Remove { slot, .. } if slot == it.slot),
        ..voter(it.node, record.logs.contains(it.slot))
    };
    let members: Vec<_> = record.roster.members.iter().map(member).collect();
    Some(group(id, None, members))
}

async fn listings(node: &Node, evidence: &Evidence) -> BTreeMap<NodeId, Listing> {
    let call = |&to: &NodeId| {
        let node = node.clone();
        async move {
            let call = node.call(to, PeerService::HealthReplicas.into(), Bytes::new());
            Some((to, decode(&paced_timeout(probe::TIMEOUT, call).await.ok()?.ok()?)?))
        }
    };
    concurrently(evidence.answered.keys().map(call).collect()).await.into_iter().flatten().collect()
}

/// Takes a census from the nodes' own listings. It misses any partition whose nodes all fail to
/// answer.
pub(super) async fn census(monitor: &Monitor, evidence: &Evidence) -> Census {
    let listings = listings(&monitor.node, evidence).await;
    // The sources are added from least to most reliable, so a later entry for a group replaces an
    // earlier one.
    let mut groups: Vec<_> = monitor.homes.iter().map(|&id| group(id, None, Vec::new())).collect();
    let cached = monitor.homes.iter().chain([&GroupId::CONTROL]);
    groups.extend(cached.filter_map(|&id| of_record(monitor, id)));
    let mut listed: Vec<_> =
        listings.iter().flat_map(|(&node, all)| all.values().map(move |it| (node, it))).collect();
    listed.sort_by_key(|(node, it)| (it.leader == Some(*node), it.leader.is_some()));
    groups.extend(listed.into_iter().map(|(_, it)| it.clone()));
    let groups: Listing = groups.into_iter().map(|it| (it.id, it)).collect();

    let (mut census, records) = (Census::default(), monitor.records());
    for (id, mut group) in groups {
        for member in group.members.iter_mut().filter(|it| !it.is_changing) {
            member.works = listings.get(&member.node).is_none_or(|it| it.contains_key(&id));
        }
        // A partition inherits the shape of its home group, but has at least three voters if there
        // are enough nodes.
        if let Some(home) = monitor.registry.group(if id.is_home() { id } else { GroupId(0) }) {
            let least = group.members.len().min(3).saturating_sub(home.shape.logs);
            (group.storage, group.logs) = (home.shape.storage.max(least), home.shape.logs);
        }
        census.add((group, 0), None, &records, evidence);
    }
    census
}
