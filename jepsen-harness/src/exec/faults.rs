//! Injects the faults of the catalog into a system that is described by commands.

use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tokio::time::Instant;

use super::config::Config;
use super::damage::Damaged;
use super::nodes::Nodes;
use super::process::Process;
use crate::nemesis::catalog::{Harm, Order, Reach, Victim};
use crate::nemesis::injection::{FaultTarget, Part};
use crate::nemesis::schedule::PlannedFault;
use crate::nemesis::{Effect, Fault, Nemesis, link_effect};
use crate::proxy::{Condition, Imposed};

/// The minimum time for which the clients work undisturbed after a recovery, however long the
/// recovery took.
pub(super) const CALM: Duration = Duration::from_millis(700);

/// Returns the reason why a fault cannot be injected into this system, if there is one.
pub(super) fn obstacle(fault: &Fault, config: &Config) -> Option<&'static str> {
    if fault.needs_partitions() || fault.needs_plugs() || fault.changes_ids() {
        return Some("needs --target ringleader");
    }
    fault.parts().iter().find_map(|Nemesis { harm, victim, .. }| match (harm, victim) {
        (Harm::Links(_, condition), _) if condition.doubled + condition.swapped > 0 => Some(
            "needs --target ringleader: TCP never repeats or reorders the bytes of a connection",
        ),
        (Harm::Links(Reach::Between | Reach::AgainstRing, _), _) if config.nodes < 3 => {
            Some("needs at least three nodes")
        }
        (Harm::Links(..), _) | (_, Victim::Follower) if config.nodes < 2 => {
            Some("needs at least two nodes")
        }
        (_, Victim::Leader | Victim::Follower)
            if config.nodes > 1 && config.node.leader.is_none() =>
        {
            Some("needs the command node.leader")
        }
        _ => None,
    })
}

/// Returns whether a fault destroys synced data, which only some systems promise to survive.
pub(super) fn loses_data(fault: &Fault) -> bool {
    fault.parts().iter().any(|it| matches!(it.harm, Harm::Files(_)))
}

/// A nemesis that is in effect.
pub(super) enum Held {
    Down(Effect),
    Paused,
    Links(Vec<Imposed>, Condition),
    Clients(Imposed, Condition),
    /// A clock or disk fault, with each victim's count of affected calls from before the fault
    /// began.
    Injected(Order, Vec<i64>),
    /// A damaged file with which the node refused to start.
    Refused(Damaged),
}

impl FaultTarget for Nodes<'_> {
    type Held = Held;

    const ENDS_AT_RESUME: bool = true;

    async fn await_turn(&mut self, due: Instant) -> Result<()> {
        tokio::time::sleep_until(due.max(Instant::now() + CALM)).await;
        // A node that has exited by itself must not be mistaken for a victim.
        self.settle().await
    }

    fn node_count(&self) -> usize {
        self.all.len()
    }

    async fn await_leader(&mut self) -> Result<usize> {
        self.leader().await
    }

    async fn begin(&mut self, part: Part<'_>) -> Result<Held> {
        let victims = victims(self, part);
        begin(part.nemesis.harm, self, part.victim, &victims).await
    }

    async fn after_begin(&mut self, part: Part<'_>) -> Result<()> {
        run_hook(self, "on_fault", self.config.node.on_fault.as_deref(), part).await
    }

    fn hold_until(planned: &PlannedFault, _: &Held, _: Instant) -> Instant {
        Instant::now() + planned.hold
    }

    async fn end(&mut self, part: Part<'_>, held: Held) -> Result<Effect> {
        let victims = victims(self, part);
        end(held, self, &victims).await
    }

    async fn resume(&mut self, part: Part<'_>) -> Result<()> {
        self.start_stopped().await.with_context(|| format!("after the fault {}", part.fault))?;
        run_hook(self, "on_heal", self.config.node.on_heal.as_deref(), part).await
    }

    async fn recover(&mut self, kind: &str, _: Option<usize>) -> Result<()> {
        self.settle().await.with_context(|| format!("after the fault {kind}"))
    }
}

fn victims(nodes: &Nodes<'_>, part: Part<'_>) -> Vec<usize> {
    part.victim.map_or((0..nodes.all.len()).collect(), |id| vec![id])
}

/// Runs a hook of the configuration for each victim of a part.
async fn run_hook(
    nodes: &Nodes<'_>,
    name: &str,
    script: Option<&str>,
    part: Part<'_>,
) -> Result<()> {
    for id in victims(nodes, part) {
        nodes.hook(name, script, id, part.nemesis.name).await?;
    }
    Ok(())
}

fn each_process(
    nodes: &mut Nodes<'_>,
    victims: &[usize],
    count: impl Fn(&mut Process) -> usize,
) -> usize {
    victims.iter().filter_map(|id| nodes.all[*id].process.as_mut().map(&count)).sum()
}

async fn begin(
    harm: Harm,
    nodes: &mut Nodes<'_>,
    victim: Option<usize>,
    victims: &[usize],
) -> Result<Held> {
    let count = nodes.all.len();
    Ok(match harm {
        Harm::Kill => {
            let killed = nodes.kill(victims).await?;
            Held::Down(Effect::of(killed > 0, format!("{killed} processes died of signal 9")))
        }
        Harm::Restart | Harm::RestartEach => {
            for id in victims {
                nodes.terminate(*id).await?;
                if harm == Harm::RestartEach {
                    nodes.start_stopped().await?;
                    nodes.settle().await?;
                }
            }
            Held::Down(Effect::Measured(format!("{} nodes stopped when asked", victims.len())))
        }
        Harm::Pause => {
            each_process(nodes, victims, |process| process.signal_all(Signal::STOP));
            Held::Paused
        }
        Harm::Links(reach, condition) => Held::Links(
            nodes.links.impose(condition, |from, to| reach.hits(victim, from, to, count)),
            condition,
        ),
        Harm::Clients(condition) => {
            let links =
                nodes.client_links.as_ref().context("the clients do not go through links")?;
            Held::Clients(links.impose(condition, |_, to| victims.contains(&to)), condition)
        }
        Harm::Injected(order) => {
            let begin = |id: &usize| {
                Ok(nodes.all[*id].preload.as_mut().context("no library is loaded")?.begin(order)?)
            };
            Held::Injected(order, victims.iter().map(begin).collect::<Result<_>>()?)
        }
        Harm::Files(damage) => {
            let id = victim.context("a disk is damaged on one node only")?;
            nodes.kill(victims).await?;
            let log = nodes.config.node.log_file.as_deref();
            let Some(damaged) = Damaged::new(damage, &nodes.all[id].data, log)? else {
                return Ok(Held::Down(Effect::None("the node has no such file".to_owned())));
            };
            nodes.spawn(id)?;
            if nodes.ready(id).await.is_ok() {
                return Ok(Held::Down(Effect::Measured(format!(
                    "{}, and the node started",
                    damaged.text
                ))));
            }
            nodes.kill(victims).await?;
            Held::Refused(damaged)
        }
        Harm::Unplug => anyhow::bail!("the nodes are not in network namespaces"),
    })
}

/// Heals a nemesis, and returns its measured effect. The caller restarts the nodes that are down.
async fn end(held: Held, nodes: &mut Nodes<'_>, victims: &[usize]) -> Result<Effect> {
    Ok(match held {
        Held::Down(effect) => effect,
        Held::Paused => {
            let stopped = each_process(nodes, victims, Process::stopped);
            each_process(nodes, victims, |process| process.signal_all(Signal::CONT));
            Effect::of(stopped > 0, format!("{stopped} processes were stopped"))
        }
        Held::Links(imposed, condition) => {
            match link_effect(condition, nodes.links.lift(&imposed)) {
                Effect::None(text) => {
                    Effect::None(format!("{text}; do the nodes reach each other at $PEERS?"))
                }
                measured @ Effect::Measured(_) => measured,
            }
        }
        Held::Clients(imposed, condition) => {
            let links =
                nodes.client_links.as_ref().context("the clients do not go through links")?;
            let effect = link_effect(condition, links.since(&imposed));
            links.lift(&imposed);
            effect
        }
        Held::Injected(order, counts) => {
            if order == Order::PowerLoss {
                nodes.kill(victims).await?;
            }
            let mut effects = Vec::new();
            for (id, before) in victims.iter().zip(counts) {
                let node = &mut nodes.all[*id];
                effects.push(
                    node.preload.as_mut().context("no library is loaded")?.end(order, before)?,
                );
                // A node is allowed to exit when its disk fails. If it is not ready, kill it so
                // that it is restarted.
                let may_exit = matches!(order, Order::FullDisk | Order::FailingSync);
                if may_exit && nodes.ready(*id).await.is_err() {
                    nodes.kill(&[*id]).await?;
                }
            }
            // An effect on any one victim is enough, because some replicas may have had nothing to
            // write.
            let is_measured = effects.iter().any(|it| matches!(it, Effect::Measured(_)));
            Effect::of(is_measured, effects.iter().map(Effect::text).collect::<Vec<_>>().join("; "))
        }
        Held::Refused(damaged) => {
            damaged.restore()?;
            Effect::Measured(format!("{}, and the node refused to start", damaged.text))
        }
    })
}
