//! The fault loop of every run: waits for each planned fault, injects it, holds it, heals it and reports it.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep_until};

use super::catalog::{Harm, Reach, Victim};
use super::failover::{Failover, Outage};
use super::{Contact, Effect, FaultReport, Nemesis, title};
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

    /// How long a fault stays in place after a failover, so that clients meet both leaders.
    const AFTER_FAILOVER: Duration;

    /// Waits until a fault that is planned for the time `due` may begin.
    async fn await_turn(&mut self, due: Instant) -> Result<()>;

    /// Returns the number of nodes.
    fn node_count(&self) -> usize;

    /// Waits until a node leads, and returns that node. Returns `None` if the system does not
    /// reveal its leader.
    async fn await_leader(&mut self) -> Result<Option<usize>>;

    /// Injects one part.
    async fn begin(&mut self, part: Part<'_>) -> Result<Self::Held>;

    /// Runs after each part was injected.
    async fn after_begin(&mut self, _part: Part<'_>) -> Result<()> {
        Ok(())
    }

    /// Returns the node that leads now, if there is one other than `old`.
    async fn other_leader(&mut self, old: usize) -> Result<Option<usize>>;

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
/// A fault waits up to `failover_max` for another node to take over from its victim.
///
/// # Errors
///
/// If a fault cannot be injected or healed, or the system does not recover from it.
pub(crate) async fn inject<T: FaultTarget>(
    target: &mut T,
    histories: &Histories,
    (plan, failover_max): (&[PlannedFault], Duration),
    start: Instant,
    progress: &dyn Fn(&str),
    reports: &mut Vec<FaultReport>,
) -> Result<()> {
    for planned in plan {
        // Later than planned if the last recovery took long; never while still recovering.
        target.await_turn(start + planned.at).await?;
        let kind = planned.fault.to_string();
        let leader = target.await_leader().await.with_context(|| format!("fault {kind}"))?;
        let start_ns = histories.now();
        let (held, until) =
            begin_parts(target, histories, (planned, &kind), leader, progress).await?;
        let parts: Vec<Part<'_>> = held.iter().map(|(part, _)| *part).collect();
        let struck =
            Struck { planned, parts: &parts, leader, at_ns: histories.now(), until, failover_max };
        let failover = struck.hold(target, histories, reports).await?;
        let contact = struck.contact(histories, failover.as_ref());
        let noticed = struck.noticed(histories, start_ns, failover.as_ref());
        let mut effect = end_parts(target, histories, held).await?;
        if let Some(noticed) = noticed {
            effect = effect.and(&noticed);
        }
        let (end_ns, node) = (histories.now(), parts.first().and_then(|part| part.victim));
        target.recover(&kind, node).await?;
        let (struck_ns, recovered_ns) = (struck.at_ns, histories.now());
        let report = FaultReport {
            kind,
            node,
            start_ns,
            struck_ns,
            end_ns,
            recovered_ns,
            effect,
            failover,
            contact,
        };
        let failover = report.failover.as_ref().map_or_default(|it| format!("; {}", it.text()));
        progress(&format!("healed: {}{failover}", T::describe_recovery(&report)));
        reports.push(report);
    }
    Ok(())
}

/// A fault whose parts are all in effect.
struct Struck<'a> {
    planned: &'a PlannedFault,
    parts: &'a [Part<'a>],
    /// The leader before the fault, if it is known.
    leader: Option<usize>,
    at_ns: u64,
    /// When the schedule heals the fault.
    until: Instant,
    failover_max: Duration,
}

impl Struck<'_> {
    /// Waits until the fault is to be healed. If it has put one node out of service, that is not
    /// before another node serves, unless the fault has a duration of its own.
    async fn hold<T: FaultTarget>(
        &self,
        target: &mut T,
        histories: &Histories,
        earlier: &[FaultReport],
    ) -> Result<Option<Failover>> {
        let (mut until, is_timed) = (self.until, self.planned.fault.duration.is_some());
        let mut unseated = self.parts.iter().filter(|it| it.nemesis.unseats());
        let victim = unseated.find_map(|it| it.victim).filter(|_| target.node_count() > 1);
        let has_led = victim.is_some() && victim == self.leader;
        let hits_others = |it: &Part<'_>| it.nemesis.disables() && it.hits_more_than(victim);
        let failover = match victim {
            None => None,
            Some(_) if self.failover_max.is_zero() => {
                has_led.then_some(Failover::NotAwaited("the limit is 0 s"))
            }
            Some(_) if self.parts.iter().any(hits_others) => {
                has_led.then_some(Failover::NotAwaited("other nodes were hit too"))
            }
            Some(victim) => {
                // One wait in vain is enough to show that the system does not fail over.
                let is_futile = earlier.iter().any(FaultReport::has_waited_in_vain);
                let limit = Instant::now() + self.failover_max;
                let deadline = if is_timed || is_futile { until } else { limit };
                let outage = Outage { victim, has_led, struck_ns: self.at_ns };
                let failover = outage.await_failover(target, histories, deadline).await?;
                if !is_timed && !matches!(failover, Some(Failover::Missed(_))) {
                    until = until.max(Instant::now() + T::AFTER_FAILOVER);
                }
                failover
            }
        };
        sleep_until(until).await;
        Ok(failover)
    }

    /// Returns how the fault has touched the nodes in use. Call it before the fault is healed.
    fn contact(&self, histories: &Histories, failover: Option<&Failover>) -> Contact {
        let activity = histories.activity();
        let is_central = |it: &Part<'_>| it.hits_more_than(it.victim) || it.victim == self.leader;
        let has_stalled = matches!(failover, Some(Failover::Missed(_)));
        let is_bypassed = |part: &&Part<'_>| {
            let Some(node) = part.victim else { return false };
            let is_cut_off = matches!(part.nemesis.harm, Harm::Links(Reach::Around, it) if it.cut);
            let is_follower = self.leader.is_some_and(|leader| leader != node);
            part.nemesis.silences() && activity.has_served_since(node, self.at_ns)
                || is_cut_off && is_follower && activity.has_written_since(node, self.at_ns)
        };
        let mut aimed = self.planned.fault.aimed();
        Contact {
            is_central: has_stalled || self.parts.iter().any(is_central),
            victims: self.parts.iter().filter_map(|it| it.victim).collect(),
            bypassed: self.parts.iter().filter(is_bypassed).filter_map(|it| it.victim).collect(),
            aims_at_failover: aimed.any(|(it, victim)| it.unseats() && victim == Victim::Leader),
            is_timed: self.planned.fault.duration.is_some(),
        }
    }

    /// Returns what the clients have noticed since `start_ns`, if the fault has a part whose effect
    /// nothing else measures.
    fn noticed(
        &self,
        histories: &Histories,
        start_ns: u64,
        failover: Option<&Failover>,
    ) -> Option<Effect> {
        let is_unmeasured = |it: &&Part<'_>| matches!(it.nemesis.harm, Harm::Commands(it) if !it.is_checked && !it.kills);
        let name = self.parts.iter().find(is_unmeasured)?.nemesis.name;
        Some(if matches!(failover, Some(Failover::Happened { .. })) {
            Effect::Measured("the leader changed".to_owned())
        } else if histories.activity().has_failed_since(start_ns) {
            Effect::Measured("operations failed".to_owned())
        } else {
            Effect::None(format!("no operation failed, and there is no command fault.{name}.check"))
        })
    }
}

impl Part<'_> {
    /// Returns whether the part affects any node other than `node`.
    fn hits_more_than(&self, node: Option<usize>) -> bool {
        self.victim.is_none()
            || self.victim != node
            || matches!(self.nemesis.harm, Harm::Links(Reach::Between, _))
    }
}

/// Injects every part of a fault. Returns the parts, and the time at which to heal them.
async fn begin_parts<'a, T: FaultTarget>(
    target: &mut T,
    histories: &Histories,
    (planned, fault): (&'a PlannedFault, &'a str),
    mut leader: Option<usize>,
    progress: &dyn Fn(&str),
) -> Result<(Vec<(Part<'a>, T::Held)>, Instant)> {
    let context = || format!("fault {fault}");
    let (mut parts, mut until) = (Vec::new(), Instant::now());
    // The parts with a fixed target claim their nodes first, so that no other part chooses those.
    let fixed = |victim, leader: Option<usize>| match victim {
        Victim::Leader => Some(leader.unwrap_or(0)),
        Victim::Node(node) => Some(node),
        Victim::One | Victim::Follower | Victim::All => None,
    };
    let mut hit: Vec<usize> = planned.fault.aimed().filter_map(|it| fixed(it.1, leader)).collect();
    for (nemesis, wanted) in planned.fault.aimed() {
        if !parts.is_empty() && matches!(wanted, Victim::Leader | Victim::Follower) {
            // An earlier part may have stopped the leader.
            leader = target.await_leader().await.with_context(context)?;
        }
        let choose = |spared| Some(choose_node(target.node_count(), planned.node, spared, &hit));
        let victim = match wanted {
            Victim::One => choose(None),
            Victim::Follower => choose(leader),
            Victim::Leader | Victim::Node(_) | Victim::All => fixed(wanted, leader),
        };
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
