//! Clock and disk faults: clock drift and jumps, slow or failing fsyncs, a full disk and power
//! loss. The node simulates these itself, as instructed by the fault file that the harness writes.
//! Power loss can also use loop devices.

pub(crate) mod device;

use std::time::Duration;

use anyhow::{Result, bail};
use ringleader_client::InjectedFaults;
use tokio::time::Instant;

use self::device::Device;
use super::Effect;
use super::catalog::Order;
use crate::cluster::Cluster;

/// The maximum time for a node to notice a change to its fault file. This normally takes a few
/// milliseconds, and the rest is a margin for a loaded machine.
const NOTICED_MAX: Duration = Duration::from_secs(5);
/// The maximum time for a node to exit after its disk fails. It exits at its next write, which
/// heartbeats and clients cause soon.
const FAILS_MAX: Duration = Duration::from_secs(3);
/// The maximum number of status requests for one measurement. On a loaded machine an answer may be
/// slow or time out, which says nothing about the node.
const QUESTIONS_MAX: usize = 5;
/// A round trip this short pins down precisely enough when the node read its clock, so no further
/// request is needed.
const CLOSE: Duration = Duration::from_millis(4);
/// The tolerance for a measured clock rate. The rate is measured over about a second, with requests
/// that take a millisecond or two.
const RATE_ERROR_PPM: f64 = 20_000.0;

/// A clock or disk fault that is in effect.
pub(crate) struct Injected {
    order: Order,
    victims: Vec<usize>,
    /// Each victim's report from the start of the fault, with the time of that report.
    before: Vec<(InjectedFaults, Instant)>,
    devices: Vec<Device>,
}

/// Injects a fault into the victims, and waits until it is in effect.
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
        // Get a report before the fault as well. It is the baseline for a clock jump, which is
        // complete as soon as it takes effect, and for a hung disk, whose only sync has already
        // begun by then.
        let earlier = in_force(cluster, *node, 0).await?;
        let (key, value) = entry(order);
        let number = cluster.node(*node).give_order(key, value)?;
        // Do not wait for confirmation of a disk failure, because the node may exit before it can
        // report it.
        let now = if fails(order) { None } else { Some(in_force(cluster, *node, number).await?) };
        before.push(if matches!(order, Order::ClockJump(_) | Order::SlowDisk(_)) {
            earlier
        } else {
            now.unwrap_or(earlier)
        });
    }
    Ok(Injected { order, victims, before, devices })
}

/// Measures a fault's effect, removes the fault, and restarts the nodes that exited.
pub(super) async fn end(injected: Injected, cluster: &mut Cluster) -> Result<Effect> {
    let Injected { order, victims, before, devices } = injected;
    let mut effect = Effect::Measured(String::new());
    for (node, before) in victims.iter().zip(&before) {
        effect = effect.and(&measured(order, cluster, *node, before).await?);
    }
    for (node, mut device) in victims.iter().zip(devices) {
        let node = cluster.node(*node);
        // `measured` does not kill a node that fails to answer, so kill it here.
        if node.runs() {
            node.kill()?;
            node.killed().await?;
        }
        effect = effect.and(&device.cut_power()?);
        device.detach()?;
    }
    for node in &victims {
        cluster.node(*node).take_back_order(entry(order).0)?;
    }
    cluster.start_stopped().await?;
    Ok(effect)
}

/// Returns whether this fault makes the node exit.
fn fails(order: Order) -> bool {
    matches!(order, Order::FullDisk | Order::FailingSync)
}

/// Returns the phrase in a stopped node's last log line that names this disk fault as the cause, if
/// there is one.
fn cause(order: Order, said: &str) -> Option<&'static str> {
    let causes: &[&str] = if matches!(order, Order::FullDisk) {
        &["no space left", "disk full"]
    } else {
        &["the sync of this file failed", "sync of the tree failed"]
    };
    causes.iter().copied().find(|cause| said.contains(cause))
}

/// Returns the key and value that represent a fault in the node's fault file.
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

/// Returns a node's report on its injected faults, and an estimate of when it read its clock. The
/// estimate is the midpoint of the request with the shortest round trip, out of several.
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

/// Waits until a node has noticed the fault file with sequence number `number`, and returns its
/// report.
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

/// Measures the effect that a fault has had on a node since it was injected.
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
        // Another fault has stopped the node in the meantime, so the effect cannot be measured.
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
