//! Clock and disk faults: clock drift and jumps, slow or failing fsyncs, a full disk and power loss.
//! The node simulates these itself, on an order from the harness. Power loss can also use real devices.

mod device;

use std::time::Duration;

use anyhow::{Result, bail};
use ringleader_client::InjectedFaults;
use tokio::time::Instant;

use self::device::Device;
use super::Effect;
use super::catalog::Order;
use crate::cluster::Cluster;

/// A node notices a new order within some milliseconds; the rest is for a loaded machine.
const NOTICED_MAX: Duration = Duration::from_secs(5);
/// A node whose disk fails ends at its next write: heartbeats and clients see to that.
const FAILS_MAX: Duration = Duration::from_secs(3);
/// On a loaded machine an answer may be late, or not come in time, which says nothing about the node.
const QUESTIONS_MAX: usize = 5;
/// An answer that came so soon says precisely enough when the node looked at its clock.
const CLOSE: Duration = Duration::from_millis(4);
/// The error of a rate that is measured over a second through requests of a millisecond or two.
const RATE_ERROR_PPM: f64 = 20_000.0;

/// An order that is in force.
pub(crate) struct Injected {
    order: Order,
    victims: Vec<usize>,
    /// What each victim said when the order came into force, and when it said so.
    before: Vec<(InjectedFaults, Instant)>,
    devices: Vec<Device>,
}

/// Gives the order, and waits until it is in force.
pub(super) async fn begin(
    order: Order,
    cluster: &mut Cluster,
    victims: Vec<usize>,
) -> Result<Injected> {
    let (mut before, mut devices) = (Vec::new(), Vec::new());
    if order == Order::PowerLoss && Device::is_wanted() {
        for node in &victims {
            let node = cluster.node(*node);
            node.kill()?;
            node.killed().await?;
            devices.push(Device::attach(node.data())?);
            cluster.start_stopped().await?;
        }
    }
    for node in &victims {
        // A jump is over as soon as it is in force, and the only sync of a hang has begun by then. So the earlier report counts.
        let earlier = in_force(cluster, *node, 0).await?;
        let (key, value) = entry(order);
        let number = cluster.node(*node).give_order(key, value)?;
        // A node whose disk fails may be gone before it says so.
        let now = if fails(order) { None } else { Some(in_force(cluster, *node, number).await?) };
        before.push(if matches!(order, Order::ClockJump(_) | Order::SlowDisk(_)) {
            earlier
        } else {
            now.unwrap_or(earlier)
        });
    }
    Ok(Injected { order, victims, before, devices })
}

/// Measures, takes the order back, and starts what ended.
pub(super) async fn end(injected: Injected, cluster: &mut Cluster) -> Result<Effect> {
    let Injected { order, victims, before, devices } = injected;
    let mut effect = Effect::Measured(String::new());
    for (node, before) in victims.iter().zip(&before) {
        effect = effect.and(&measured(order, cluster, *node, before).await?);
    }
    for (node, device) in victims.iter().zip(devices) {
        let node = cluster.node(*node);
        // It was not killed above if it did not answer.
        if node.runs() {
            node.kill()?;
            node.killed().await?;
        }
        effect = effect.and(&if device.cut()? {
            Effect::of(true, "its device lost what was not synced".into())
        } else {
            Effect::None("its device kept a file that was not synced".into())
        });
    }
    for node in &victims {
        cluster.node(*node).take_back_order(entry(order).0)?;
    }
    cluster.start_stopped().await?;
    Ok(effect)
}

/// Whether this fault makes the node exit.
fn fails(order: Order) -> bool {
    matches!(order, Order::FullDisk | Order::FailingSync)
}

/// The words by which a node that stopped names what this order did to its disk.
fn cause(order: Order, said: &str) -> Option<&'static str> {
    let causes: &[&str] = if matches!(order, Order::FullDisk) {
        &["no space left", "disk full"]
    } else {
        &["the sync of this file failed", "sync of the tree failed"]
    };
    causes.iter().copied().find(|cause| said.contains(cause))
}

/// The key of an order in the node's file, and its value.
fn entry(order: Order) -> (&'static str, String) {
    match order {
        Order::ClockRate(ppm) => ("clock.rate_ppm", ppm.to_string()),
        Order::ClockJump(ms) => ("clock.jumped_ms", ms.to_string()),
        Order::WallOffset(ms) => ("clock.wall_offset_ms", ms.to_string()),
        Order::SlowDisk(ms) => ("disk.sync_delay_ms", ms.to_string()),
        Order::FullDisk => ("disk.full", true.to_string()),
        Order::FailingSync => ("disk.sync_fails", true.to_string()),
        Order::PowerLoss => ("disk.forgetful", true.to_string()),
    }
}

/// What a node says of its faults, and when it looked at its clock: half way between question and answer,
/// of several questions between those that were closest.
async fn reported_faults(cluster: &mut Cluster, node: usize) -> Option<(InjectedFaults, Instant)> {
    let mut closest: Option<(Duration, InjectedFaults, Instant)> = None;
    for _ in 0..QUESTIONS_MAX {
        let asked = Instant::now();
        let Some(faults) = cluster.node(node).status().await.and_then(|it| it.faults) else {
            continue;
        };
        let took = asked.elapsed();
        if closest.as_ref().is_none_or(|(least, ..)| took < *least) {
            closest = Some((took, faults, asked + took / 2));
        }
        if took < CLOSE {
            break;
        }
    }
    closest.map(|(_, faults, at)| (faults, at))
}

/// What a node says once it has noticed the order of this number.
async fn in_force(
    cluster: &mut Cluster,
    node: usize,
    number: u64,
) -> Result<(InjectedFaults, Instant)> {
    let deadline = Instant::now() + NOTICED_MAX;
    loop {
        if let Some((faults, at)) = reported_faults(cluster, node).await
            && faults.number >= number
        {
            return Ok((faults, at));
        }
        if Instant::now() >= deadline {
            let seconds = NOTICED_MAX.as_secs();
            bail!("node {node} did not say within {seconds} s that it noticed its orders");
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// What the order did to a node since it was in force.
async fn measured(
    order: Order,
    cluster: &mut Cluster,
    node: usize,
    (before, since): &(InjectedFaults, Instant),
) -> Result<Effect> {
    if fails(order) {
        let Some(said) = cluster.node(node).storage_failed(FAILS_MAX).await? else {
            return Ok(Effect::None("did not notice".into()));
        };
        let Some(cause) = cause(order, &said) else {
            bail!("node {node} stopped without naming the cause: {said}");
        };
        return Ok(Effect::Measured(format!("ended with exit code 4, saying \"{cause}\"")));
    }
    let Some((now, at)) = reported_faults(cluster, node).await else {
        // Another fault has stopped it meanwhile: the effect cannot be measured.
        return Ok(Effect::None(format!("node {node} does not answer")));
    };
    let shown_us = float(now.clock_us.saturating_sub(before.clock_us));
    let passed_us = at.duration_since(*since).as_secs_f64() * 1e6;
    Ok(match order {
        Order::ClockRate(ppm) => {
            let rate_ppm = (shown_us / passed_us.max(1.0) - 1.0) * 1e6;
            let text = format!("the clock ran at {:+.1} %", rate_ppm / 1e4);
            Effect::of((rate_ppm - f64::from(ppm)).abs() < RATE_ERROR_PPM, text)
        }
        Order::ClockJump(ms) => {
            let ahead_ms = (shown_us - passed_us) / 1e3;
            let text = format!("the clock came {ahead_ms:.0} ms ahead");
            Effect::of((ahead_ms - float(ms)).abs() < 100.0, text)
        }
        Order::WallOffset(ms) => {
            let text = format!("the time of day was {} ms off", now.wall_offset_ms);
            Effect::of(now.wall_offset_ms == ms, text)
        }
        Order::SlowDisk(_) => {
            let slowed = now.syncs_slowed - before.syncs_slowed;
            Effect::of(slowed > 0, format!("{slowed} syncs delayed"))
        }
        Order::PowerLoss => {
            cluster.node(node).kill()?;
            cluster.node(node).killed().await?;
            let text = format!(
                "node {node} died of signal 9 with {} unsynced bytes and {} unsynced names",
                now.unsynced_bytes, now.unsynced_names
            );
            Effect::of(true, text)
        }
        Order::FullDisk | Order::FailingSync => Effect::None("it should have ended".into()),
    })
}

#[expect(clippy::cast_precision_loss, reason = "microseconds of a run are far below 2^52")]
fn float(number: u64) -> f64 {
    number as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_must_name_the_fault_that_it_had() {
        let full = "write 000000000000.wal: injected: no space left on this disk";
        assert_eq!(cause(Order::FullDisk, full), Some("no space left"));
        assert_eq!(cause(Order::FailingSync, full), None);
        assert_eq!(cause(Order::FullDisk, "write-ahead log: its thread has ended"), None);
    }
}
