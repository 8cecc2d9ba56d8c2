//! Creates the control group by forking group 0, once the cluster has its id.
//!
//! Normally the planner creates the replicas that a fork has not started. While the control group
//! has no leader there is no planner, so the members of that group create each other's replicas.

use super::messages::{decode, encode};
use super::{Node, Registry};
use crate::clock::{is_checked, unix_ms};
use crate::peer_service::PeerService;
use bytes::Bytes;
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_protocols::control::{Orders, Step, child_peer_list};
use ringleader_protocols::host::{GroupId, InitialConfig, Member};
use ringleader_replica::Role;
use ringleader_system::paced_timeout;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pause after a proposal, which gives the store time to flush the new group.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long the creation of the group waits for members that do not answer. Such members get their
/// replicas later.
const ABSENCE_MAX: Duration = Duration::from_secs(3);

/// How often a member checks whether the control group has a leader. The interval is longer than an
/// election.
const WATCH_INTERVAL: Duration = Duration::from_secs(3);

/// Tries to create the control group, until this node has heard from the control plane.
pub(super) async fn run(registry: Registry) {
    let node = registry.node();
    let store = encode(&node.store().map(ringleader_storage::store::Store::id));
    node.serve(PeerService::StoreId.into(), move |_, _| {
        Box::pin(std::future::ready(store.clone()))
    });
    let mut first_attempt = None;
    while registry.revision() == 0 {
        sleep(POLL_INTERVAL).await;
        if node.cluster().identity().cluster.is_none() {
            continue;
        }
        if node.report(GroupId::CONTROL).is_some() {
            // Create the log replicas. A fork never starts them, and the first leader may need
            // their votes.
            create_replicas(node, Member::is_log_replica);
        } else if node.leader(GroupId(0)) == Some(node.id()) {
            let is_overdue = first_attempt.get_or_insert_with(Instant::now).elapsed() > ABSENCE_MAX;
            if propose(node, is_overdue).await.is_some() {
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Proposes the entry that creates the control group. The entry has no effect if the group already
/// exists.
async fn propose(node: &Node, is_overdue: bool) -> Option<()> {
    let home = node.report(GroupId(0)).filter(|it| it.status.role == Role::Leader)?;
    let expected = node.with_host(|host| Some(host.replica(GroupId(0))?.group().members()))??;
    let mut members = Vec::new();
    for slot in expected.voters.iter() {
        let holder = home.roster.clone().unwrap_or_default().in_slot(slot)?.node;
        let answer = paced_timeout(
            RETRY_DELAY,
            node.call(holder, PeerService::StoreId.into(), Bytes::new()),
        )
        .await;
        let store = answer.ok().and_then(Result::ok).and_then(|it| decode(&it)).flatten();
        members.push(Member::new(slot, holder, store.or(is_overdue.then_some(0))?, 0));
    }
    // A member whose store id is unknown will not start the group, so the members with known stores
    // must form both quorums.
    let known = members.iter().filter(|it| it.store != 0).map(|it| it.slot).collect::<ReplicaSet>();
    if !Quorum::both_are_met(known, expected.voters) {
        return None;
    }
    // The entry carries the time.
    is_checked().then_some(())?;
    let initial_config = InitialConfig::new(
        GroupId::CONTROL,
        child_peer_list(&members, expected.log_replicas),
        expected,
    );
    let entry =
        ringleader_group_state::control::initial_config_entry(initial_config, unix_ms()).ok()?;
    node.write_here(GroupId(0), entry).await;
    Some(())
}

/// Creates the missing replicas of the control group whenever the group stays without a leader.
///
/// This is needed because a member that receives a snapshot of group 0 never applies the fork, and
/// an election may need that member's vote.
pub(super) async fn watch(node: Node) {
    let mut was_leaderless = false;
    loop {
        sleep(WATCH_INTERVAL).await;
        if was_leaderless {
            create_replicas(&node, |member| member.store != 0);
        }
        was_leaderless = node.leader(GroupId::CONTROL).is_none();
    }
}

/// Orders the chosen members to create an empty replica of the control group, if this node's
/// replica knows of no leader. A member ignores the order if it already has its replica, or may
/// still apply the fork.
fn create_replicas(node: &Node, is_chosen: fn(Member) -> bool) {
    let group = GroupId::CONTROL;
    let report = node.report(group).filter(|it| it.leader.is_none());
    let Some(peers) = report.and_then(|it| it.roster) else { return };
    for member in peers.members.iter().filter(|it| is_chosen(**it)) {
        let parent = (!member.is_log_replica()).then_some(GroupId(0));
        let step = Step::Assign { group, roster: peers.clone(), create: true, parent };
        let orders = encode(&Orders::new(0, vec![step]));
        node.send(member.node, PeerService::ControlOrders.into(), orders);
    }
}
