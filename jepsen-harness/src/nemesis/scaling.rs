//! The faults of a cluster with partitions: nodes join, drain or die permanently, and a zone, the
//! control plane or the routers fail. They require [`crate::scenario::Scenario::partitions`].

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use ringleader_client::{Client, Outcome};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::catalog::{Harm, Nemesis, Victim};
use super::lifecycle::Held;
use super::{Effect, process};
use crate::cluster::view::{NodeView, Partition, View};
use crate::cluster::{Cluster, RECOVERY_MAX, ZONES};

/// How long moving the replicas of one node may take, on a loaded machine.
pub(super) const MOVES_MAX: Duration = Duration::from_mins(3);

/// The target time from the control plane's decision to heal until every partition has three voters
/// again.
const VOTERS_TARGET: Duration = Duration::from_secs(5);

/// The nemeses of a cluster with partitions. Their [`Harm`] is only the closest approximation, and
/// determines only which other nemeses they can be combined with.
pub(crate) const ALL: &[Nemesis] = &[
    Nemesis {
        name: "kill-for-good",
        victim: Victim::One,
        harm: Harm::Kill,
        does: "kill -9 of one node, which returns with an empty disk after its replicas are replaced",
        measured: "the time to three voters, and to three copies",
    },
    Nemesis {
        name: "join",
        victim: Victim::All,
        harm: Harm::Restart,
        does: "a new node joins, gets replicas, is drained and stops",
        measured: "replicas moved there and back",
    },
    Nemesis {
        name: "drain",
        victim: Victim::One,
        harm: Harm::Restart,
        does: "one node is drained, and then made active again",
        measured: "replicas moved away",
    },
    Nemesis {
        name: "kill-zone",
        victim: Victim::All,
        harm: Harm::Kill,
        does: "kill -9 of both nodes of one zone, then a restart",
        measured: "died of signal 9 and did not answer",
    },
    Nemesis {
        name: "kill-control",
        victim: Victim::All,
        harm: Harm::Kill,
        does: "kill -9 of a majority of the control group's nodes, then a restart",
        measured: "died of signal 9 and did not answer",
    },
    Nemesis {
        name: "kill-routers",
        victim: Victim::All,
        harm: Harm::Kill,
        does: "kill -9 of the stand-alone routers, which restart with an empty map",
        measured: "died of signal 9 and did not answer",
    },
];

/// Injects one of [`ALL`].
pub(super) async fn begin(
    name: &str,
    cluster: &mut Cluster,
    victim: Option<usize>,
) -> Result<Held> {
    ensure!(cluster.has_partitions(), "it needs a run with partitions");
    let apis = cluster.node_apis();
    let view = View::until(&apis, ("the control plane answers", RECOVERY_MAX), |_| true).await?;
    let victims: Vec<usize> = match (name, victim) {
        ("kill-for-good", Some(first)) => {
            return kill_for_good(cluster, view.busy_node(&apis, first)?).await.map(Held::Done);
        }
        ("drain", Some(first)) => {
            let (_, node) = view.busy_node(&apis, first)?;
            let moved = drain(&apis, node).await?;
            request_drain(&apis, &format!("node={node}&cancel")).await?;
            return Ok(Held::Done(Effect::of(
                moved > 0,
                format!("{moved} replicas left node {node}"),
            )));
        }
        ("join", _) => return join(cluster).await.map(Held::Done),
        ("kill-routers", _) => {
            let (victims, answering) = cluster.kill_routers().await?;
            return Ok(Held::Down { victims, how: "died of signal 9", answering });
        }
        ("kill-zone", _) => (0..apis.len()).step_by(ZONES.len()).collect(),
        _ => {
            let is_member = |it: &NodeView| view.control.contains(&it.id);
            let members =
                (0..apis.len()).filter(|&it| view.node_at(apis[it]).is_some_and(is_member));
            members.take(view.control.len().div_ceil(2)).collect()
        }
    };
    let answering = process::kill(cluster, &victims).await?;
    Ok(Held::Down { victims, how: "died of signal 9", answering })
}

async fn kill_for_good(cluster: &mut Cluster, (victim, id): (usize, u64)) -> Result<Effect> {
    let mut apis = cluster.node_apis();
    apis.remove(victim);
    let is_well = |it: &View| it.partitions.iter().all(Partition::is_whole);
    let before =
        View::until(&apis, ("every partition has three copies", MOVES_MAX), is_well).await?;
    process::kill(cluster, &[victim]).await?;
    let is_dead = |it: &View| it.node(id).is_some_and(|it| it.health == "dead");
    View::until(&apis, ("the node counts as dead", MOVES_MAX), is_dead).await?;
    let decided = Instant::now();
    let has_voters = |it: &Partition| it.replicas.iter().filter(|it| it.node != id).count() >= 3;
    let wanted = ("every partition has three voters again", MOVES_MAX);
    View::until(&apis, wanted, |it| it.partitions.iter().all(has_voters)).await?;
    let voters = decided.elapsed();
    let is_healed = |it: &View| it.node(id).is_some_and(|it| it.replicas == 0) && is_well(it);
    View::until(&apis, ("every partition has three copies again", MOVES_MAX), is_healed).await?;
    let copies = decided.elapsed();
    // The node no longer belongs to any group, so its data is not needed.
    cluster.node(victim).wipe()?;
    cluster.start_stopped().await?;
    let api = cluster.node(victim).api();
    let is_back = |it: &View| it.node_at(api).is_some_and(|it| it.health == "live");
    View::until(&apis, ("the empty node is back", MOVES_MAX), is_back).await?;
    let held = before.partitions.iter().filter(|it| it.replicas.iter().any(|it| it.node == id));
    let largest = held.clone().map(|it| it.bytes).max().unwrap_or(0);
    let late = if voters > VOTERS_TARGET { ", WHICH IS LATE" } else { "" };
    let text = format!(
        "node {id} held {} partitions of up to {largest} bytes; after the decision three voters in {} ms{late}, \
         three copies in {} ms",
        held.count(),
        voters.as_millis(),
        copies.as_millis()
    );
    Ok(Effect::of(before.node(id).is_some_and(|it| it.replicas > 0), text))
}

async fn join(cluster: &mut Cluster) -> Result<Effect> {
    let apis = cluster.node_apis();
    let mut node = cluster.join().await?;
    let address = node.api().to_string();
    let is_it = |it: &&NodeView| it.api_address == address && it.state == "active";
    let has_replicas = |it: &View| it.nodes.iter().find(is_it).is_some_and(|it| it.replicas > 0);
    let wanted = ("the new node gets a replica", MOVES_MAX);
    let view = View::until(&apis, wanted, has_replicas).await?;
    let id = view.nodes.iter().find(is_it).context("it was just seen")?.id;
    // Give the new replicas time to become voters and leaders.
    sleep(Duration::from_secs(1)).await;
    let moved = drain(&apis, id).await?;
    node.stop().await?;
    Ok(Effect::of(moved > 0, format!("node {id} joined, got {moved} replicas and was drained")))
}

/// Drains a node, and returns how many replicas it held.
async fn drain(apis: &[SocketAddr], node: u64) -> Result<usize> {
    let before = View::until(apis, ("the control plane answers", RECOVERY_MAX), |_| true).await?;
    request_drain(apis, &format!("node={node}")).await?;
    let is_removed = |it: &View| it.node(node).is_some_and(|it| it.state == "removed");
    View::until(apis, ("the node is drained", MOVES_MAX), is_removed).await?;
    Ok(before.node(node).map_or(0, |it| it.replicas))
}

async fn request_drain(apis: &[SocketAddr], query: &str) -> Result<()> {
    let (path, deadline) = (format!("/ringleader/drain?{query}"), Instant::now() + RECOVERY_MAX);
    for &api in apis.iter().cycle() {
        match Client::new(api, RECOVERY_MAX).post(&path, &json!({})).await {
            Outcome::Ok(_) => break,
            other if Instant::now() >= deadline => bail!("{path}: {other:?}"),
            Outcome::ConditionFailed { .. } | Outcome::Refused(_) | Outcome::Unknown(_) => {
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
    Ok(())
}
