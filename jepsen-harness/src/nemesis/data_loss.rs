//! Faults in which a node starts without data that it has acknowledged. The cluster must notice that, and the node
//! must come back with a new id.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep};

use super::catalog::{Harm, Nemesis, Victim};
use super::scaling::MOVES_MAX;
use super::{Effect, process};
use crate::cluster::view::{Partition, View};
use crate::cluster::{Cluster, RECOVERY_MAX};

/// How long the node keeps running after its directory is copied, and thus how stale the copy is.
const COPY_AGE: Duration = Duration::from_secs(3);

const REPLACED: &str = "the node has a new id, and its old id holds no replica";

/// The nemeses that lose data. Their [`Harm`] is only the closest approximation. They cannot be
/// combined with other nemeses.
pub(crate) const ALL: &[Nemesis] = &[
    Nemesis {
        name: "old-copy",
        victim: Victim::One,
        harm: Harm::Kill,
        does: "kill -9 of one node, which restarts from an earlier copy of its directory",
        measured: REPLACED,
    },
    Nemesis {
        name: "old-copy-leader",
        victim: Victim::Leader,
        harm: Harm::Kill,
        does: "kill -9 of the leader, which restarts from an earlier copy of its directory",
        measured: REPLACED,
    },
    Nemesis {
        name: "wipe",
        victim: Victim::One,
        harm: Harm::Kill,
        does: "kill -9 of one node, which restarts at once with an empty disk",
        measured: REPLACED,
    },
    Nemesis {
        name: "wipe-leader",
        victim: Victim::Leader,
        harm: Harm::Kill,
        does: "kill -9 of the leader, which restarts at once with an empty disk",
        measured: REPLACED,
    },
];

/// Injects one of [`ALL`], and waits until the cluster has replaced the lost replicas.
pub(super) async fn inject(name: &str, cluster: &mut Cluster, victim: usize) -> Result<Effect> {
    let apis = cluster.node_apis();
    let before = View::until(&apis, ("every group has three copies", MOVES_MAX), is_whole).await?;
    // Pick a node that holds a replica, because an empty node has no data to lose.
    let (victim, old) = before.busy_node(&apis, victim)?;
    if name.starts_with("old-copy") {
        roll_back(cluster, victim).await?;
    } else {
        process::kill(cluster, &[victim]).await?;
        cluster.node(victim).wipe()?;
    }
    let started = Instant::now();
    cluster.start_stopped().await?;
    let new_id = |it: &View| it.node_at(apis[victim]).map(|it| it.id).filter(|&id| id != old);
    let wanted = ("the node that lost data gets a new id", 4 * RECOVERY_MAX);
    let view = View::until(&apis, wanted, |it| new_id(it).is_some()).await?;
    let (new, joined_ms) =
        (new_id(&view).context("it was just seen")?, started.elapsed().as_millis());
    // Check the replica count rather than the node's state. A wiped node does not know its old id,
    // so that id's replicas are replaced without a drain.
    let is_replaced = |it: &View| it.node(old).is_none_or(|it| it.replicas == 0) && is_whole(it);
    View::until(&apis, ("the old id holds no replica", MOVES_MAX), is_replaced).await?;
    Ok(Effect::Measured(format!(
        "node {old} became node {new} in {joined_ms} ms; three copies in {} ms",
        started.elapsed().as_millis()
    )))
}

fn is_whole(view: &View) -> bool {
    view.control.len() == 3 && view.partitions.iter().all(Partition::is_whole)
}

/// Copies the directory of a running node as a disk snapshot would. Later kills the node and restores the copy.
async fn roll_back(cluster: &mut Cluster, victim: usize) -> Result<()> {
    let data = cluster.node(victim).data().to_owned();
    let copy = data.with_extension("copy");
    if copy.exists() {
        fs::remove_dir_all(&copy)?;
    }
    cluster.node(victim).pause()?;
    // The signal takes a moment to stop all threads.
    sleep(Duration::from_millis(50)).await;
    let paths = (data.clone(), copy.clone());
    let copied = tokio::task::spawn_blocking(move || copy_directory(&paths.0, &paths.1)).await;
    cluster.node(victim).resume()?;
    copied?.with_context(|| format!("cannot copy {}", data.display()))?;
    sleep(COPY_AGE).await;
    process::kill(cluster, &[victim]).await?;
    let restored = fs::remove_dir_all(&data).and_then(|()| fs::rename(&copy, &data));
    restored.with_context(|| format!("cannot restore {}", data.display()))
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
