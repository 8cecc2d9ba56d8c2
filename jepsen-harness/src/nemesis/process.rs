//! Process faults: kill, graceful stop, pause and rolling restart.

use anyhow::Result;

use super::Effect;
use crate::cluster::{Cluster, RECOVERY_MAX};

/// Sends `SIGKILL` to the victims. Returns how many still answer.
pub(super) async fn kill(cluster: &mut Cluster, victims: &[usize]) -> Result<usize> {
    // Send every signal before waiting for any exit, so that the victims die together.
    for node in victims {
        cluster.node(*node).kill()?;
    }
    for node in victims {
        cluster.node(*node).killed().await?;
    }
    Ok(answering(cluster, victims).await)
}

/// Stops the victims gracefully. Returns how many still answer.
pub(super) async fn stop(cluster: &mut Cluster, victims: &[usize]) -> Result<usize> {
    for node in victims {
        cluster.node(*node).stop().await?;
    }
    Ok(answering(cluster, victims).await)
}

/// Sends `SIGSTOP` to the victims. Returns how many still answer.
pub(super) async fn pause(cluster: &mut Cluster, victims: &[usize]) -> Result<usize> {
    for node in victims {
        cluster.node(*node).pause()?;
    }
    Ok(answering(cluster, victims).await)
}

/// Stops and restarts every node in turn, with the current leader last.
pub(super) async fn restart_each(cluster: &mut Cluster) -> Result<Effect> {
    let leader = cluster.leader(RECOVERY_MAX).await?;
    let nodes = cluster.size();
    let mut stopped = 0;
    for node in (1..=nodes).map(|step| (leader + step) % nodes) {
        cluster.node(node).stop().await?;
        stopped += usize::from(cluster.node(node).status().await.is_none());
        cluster.start_stopped().await?;
        cluster.settled(RECOVERY_MAX).await?;
    }
    let text = format!("{stopped} of {nodes} ended with exit code 0 and came back");
    Ok(Effect::of(stopped == nodes, text))
}

/// Returns how many of the victims answer a status request.
pub(super) async fn answering(cluster: &mut Cluster, victims: &[usize]) -> usize {
    let mut answering = 0;
    for node in victims {
        answering += usize::from(cluster.node(*node).status().await.is_some());
    }
    answering
}
