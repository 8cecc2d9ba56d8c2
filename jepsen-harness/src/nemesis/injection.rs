//! The fault loop of every run: waits for each planned fault, injects it, holds it, heals it and reports it.

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep_until};

use super::catalog::Victim;
use super::{Effect, FaultReport, Nemesis, title};
use crate::history::Phase;
use crate::nemesis::schedule::PlannedFault;
use crate::recorder::Histories;

/// One nemesis of a fault, with the node that it hits.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    /// The name of the whole fault, such as `pause+delay`.
    pub(crate) fault: &'a str,
    pub(crate) nemesis: &'a Nemesis,
    /// The victim, or `None` if the nemesis hits all nodes.
    pub(crate) victim: Option<usize>,
}

/// A running system that faults are injected into. The methods are declared in the order of their calls.
pub(crate) trait FaultTarget {
    /// The state that is needed to heal an injected nemesis and to measure its effect.
    type Held;

    /// Whether a part stays in effect after `end`, until `resume` has returned.
    const ENDS_AT_RESUME: bool;

    /// Waits until a fault that is planned for the time `due` may begin.
    async fn await_turn(&mut self, due: Instant) -> Result<()>;

    /// Returns the number of nodes.
    fn node_count(&self) -> usize;

    /// Waits until a node leads, and returns that node.
    async fn await_leader(&mut self) -> Result<usize>;

    /// Injects one part.
    async fn begin(&mut self, part: Part<'_>) -> Result<Self::Held>;

    /// Runs after each part was injected.
    async fn after_begin(&mut self, _part: Part<'_>) -> Result<()> {
        Ok(())
    }

    /// Returns when to heal the fault. The injection of its `last` part started at the time `began`.
    fn hold_until(planned: &PlannedFault, last: &Self::Held, began: Instant) -> Instant;

    /// Heals one part, and returns its measured effect.
    async fn end(&mut self, part: Part<'_>, held: Self::Held) -> Result<Effect>;

    /// Finishes healing one part, after `end` was called for all parts. Runs only with `ENDS_AT_RESUME`.
    async fn resume(&mut self, _part: Part<'_>) -> Result<()> {
        Ok(())
    }

    /// Waits until the system has recovered from the fault `kind`, whose first part hit `node`.
    async fn recover(&mut self, kind: &str, node: Option<usize>) -> Result<()>;

    /// Describes the recovery for the progress output.
    fn describe_recovery(report: &FaultReport) -> String {
        report.title()
    }
}

/// Injects the planned faults one after the other, timed from `start`, and adds a report for each.
///
/// # Errors
///
/// If a fault cannot be injected or healed, or the system does not recover from it.
pub(crate) async fn inject<T: FaultTarget>(
    target: &mut T,
    histories: &Histories,
    plan: &[PlannedFault],
    start: Instant,
    progress: &dyn Fn(&str),
    reports: &mut Vec<FaultReport>,
) -> Result<()> {
    for planned in plan {
        // Later than planned if the last recovery took long; never while still recovering.
        target.await_turn(start + planned.at).await?;
        let (kind, start_ns) = (planned.fault.to_string(), histories.now());
        let (parts, until) = begin_parts(target, histories, planned, &kind, progress).await?;
        let (struck_ns, node) = (histories.now(), parts.first().and_then(|(part, _)| part.victim));
        sleep_until(until).await;
        let effect = end_parts(target, histories, parts).await?;
        let end_ns = histories.now();
        target.recover(&kind, node).await?;
        let recovered_ns = histories.now();
        let report = FaultReport { kind, node, start_ns, struck_ns, end_ns, recovered_ns, effect };
        progress(&format!("healed: {}", T::describe_recovery(&report)));
        reports.push(report);
    }
    Ok(())
}

/// Injects every part of a fault. Returns the parts, and the time at which to heal them.
async fn begin_parts<'a, T: FaultTarget>(
    target: &mut T,
    histories: &Histories,
    planned: &'a PlannedFault,
    fault: &'a str,
    progress: &dyn Fn(&str),
) -> Result<(Vec<(Part<'a>, T::Held)>, Instant)> {
    let context = || format!("fault {fault}");
    let (mut parts, mut hit, mut until) = (Vec::new(), Vec::new(), Instant::now());
    for nemesis in planned.fault.parts() {
        let victim = victim(target, nemesis, planned.node, &hit).await.with_context(context)?;
        hit.extend(victim);
        progress(&format!("fault: {}", title(nemesis.name, victim)));
        histories.fault(nemesis.name, victim, Phase::Start);
        // The time counts from here, because the search for a leader can take longer than the fault is to last.
        let began = Instant::now();
        let part = Part { fault, nemesis, victim };
        let held = target.begin(part).await.with_context(context)?;
        target.after_begin(part).await?;
        until = T::hold_until(planned, &held, began);
        parts.push((part, held));
    }
    Ok((parts, until))
}

/// Chooses the node that a nemesis hits, or returns `None` if the nemesis hits all nodes.
async fn victim(
    target: &mut impl FaultTarget,
    nemesis: &Nemesis,
    drawn: usize,
    hit: &[usize],
) -> Result<Option<usize>> {
    let spared = match nemesis.victim {
        Victim::All => return Ok(None),
        Victim::Leader => return target.await_leader().await.map(Some),
        Victim::Follower => Some(target.await_leader().await?),
        Victim::One => None,
    };
    Ok(Some(choose_node(target.node_count(), drawn, spared, hit)))
}

/// Chooses one of `count` nodes, starting from the node that the schedule has `drawn`. Prefers a
/// node that no earlier part of the same fault has `hit`. The `spared` node is chosen only if it is
/// the only node.
fn choose_node(count: usize, drawn: usize, spared: Option<usize>, hit: &[usize]) -> usize {
    let nodes = (0..count).map(|step| (drawn + step) % count);
    let chosen = nodes.min_by_key(|node| (Some(*node) == spared, hit.contains(node)));
    chosen.expect("a system has at least one node")
}

/// Heals the parts of a fault in reverse order, and returns their combined effect.
async fn end_parts<T: FaultTarget>(
    target: &mut T,
    histories: &Histories,
    parts: Vec<(Part<'_>, T::Held)>,
) -> Result<Effect> {
    let record_end = |part: Part<'_>| histories.fault(part.nemesis.name, part.victim, Phase::End);
    let (mut effect, mut to_resume) = (Effect::Measured(String::new()), Vec::new());
    for (part, held) in parts.into_iter().rev() {
        let ended = target.end(part, held).await;
        effect = effect.and(&ended.with_context(|| format!("fault {}", part.fault))?);
        if T::ENDS_AT_RESUME {
            to_resume.push(part);
        } else {
            record_end(part);
        }
    }
    for part in to_resume {
        target.resume(part).await?;
        record_end(part);
    }
    Ok(effect)
}

#[cfg(test)]
mod tests {
    use super::choose_node;

    #[test]
    fn a_follower_fault_spares_the_leader_even_if_every_follower_was_hit() {
        let leader = Some(0);
        assert_eq!(choose_node(3, 0, leader, &[]), 1);
        assert_eq!(choose_node(3, 0, leader, &[1]), 2);
        assert_eq!(choose_node(3, 0, leader, &[1, 2]), 1);
        assert_eq!(choose_node(3, 5, None, &[0, 1, 2]), 2);
    }
}
