//! Compares the machine's clock with those of some peers, and keeps the node's [`Clock`] up to date.

use super::{
    REMEDY, accept, ahead, clock, dispute, doubted_gap, findings, gap_ahead_ms, is_checked,
    is_confirmed, note_release, offset_ms, offsets, own_ms, pending_step, saved, set_checked,
    set_clock, unix_ms,
};
use crate::peer_service::{PeerService, has_few_services};
use crate::system::task::spawn_until_stopped;
use crate::system::{paced_timeout, since_boot_ms};
use bytes::Bytes;
use ringleader_core::clock::{Clock, Reading, SKEW_MAX_MS, agree};
use ringleader_core::host::{GroupId, NodeId};
use ringleader_node::{CallError, Node};
use ringleader_state::NodeState;
use ringleader_table::check::AHEAD_MAX_MS;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Peers that one comparison asks.
const PEERS_MAX: usize = 4;

/// An answer that takes longer says too little about the peer's clock.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The pauses between comparisons: until the first has succeeded, while the node's time is in question, and otherwise.
const FIRST_INTERVAL: Duration = Duration::from_millis(10);
const OFF_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL: Duration = Duration::from_secs(5);

/// What a node says about the time, in milliseconds since 1970.
#[derive(Debug, Serialize, Deserialize)]
struct Message {
    /// Its machine's clock.
    own: u64,
    /// The time that it uses, once it has checked its clock.
    checked: Option<u64>,
    /// Its clock. An earlier release has none.
    #[serde(default)]
    clock: Option<Reading>,
    /// The last time that it has stored before its machine started.
    #[serde(default)]
    before_boot: Option<Reading>,
    /// Whether it refuses writes, because the running nodes are split between two times.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_disputed: bool,
}

/// A peer's [`Message`], as offsets to this node's monotonic clock. So it does not matter when it was sent.
#[derive(Clone, Copy)]
pub(super) struct Vote {
    pub(super) peer: NodeId,
    pub(super) own: i64,
    checked: Option<i64>,
    clock: Option<Clock>,
    before_boot: Option<Reading>,
    is_disputed: bool,
}

pub(super) enum Answer {
    Vote(Vote),
    /// The peer does not have the service.
    EarlierRelease,
}

/// Answers the comparisons of peers, and makes those of this node until it stops.
pub(crate) fn start(node: &Node<NodeState>, data_dir: &Path, follows_machine: bool) {
    findings(|it| it.follows_machine.set(follows_machine));
    set_checked(follows_machine);
    if !node.is_client() && !follows_machine {
        saved::load(data_dir);
        accept::serve(node);
        spawn_until_stopped(node, Box::pin(saved::keep(data_dir.to_owned())));
    }
    node.serve(PeerService::Clock.into(), |_, _| {
        let clock = clock().map(|it| it.read(since_boot_ms()));
        let (checked, before_boot) =
            (is_checked().then(unix_ms), findings(|it| it.before_boot.get()));
        let is_disputed = dispute().is_some();
        let message = Message { own: own_ms(), checked, clock, before_boot, is_disputed };
        let answer = serde_json::to_vec(&message).expect("numbers are JSON");
        Box::pin(std::future::ready(answer.into()))
    });
    if !follows_machine {
        spawn_until_stopped(node, Box::pin(watch(node.clone())));
    }
}

fn is_off() -> bool {
    offset_ms().unsigned_abs() > SKEW_MAX_MS
}

async fn watch(node: Node<NodeState>) {
    let (mut due, mut was_off, mut has_warned) = (Instant::now(), false, false);
    for turn in 0.. {
        let is_urgent = !is_checked() || !is_confirmed() || is_off() || pending_step().is_some();
        if is_urgent || Instant::now() >= due {
            compare(&node, turn).await;
            due = Instant::now() + INTERVAL;
            if std::mem::replace(&mut was_off, is_off()) != was_off {
                report(was_off);
            }
            let warning = pending_step().or_else(doubted_gap);
            if is_checked() && !std::mem::replace(&mut has_warned, warning.is_some()) {
                warning.inspect(|it| tracing::warn!("{it}; {REMEDY}"));
            }
        }
        sleep(if is_checked() || dispute().is_some() { OFF_INTERVAL } else { FIRST_INTERVAL })
            .await;
    }
}

fn report(is_off: bool) {
    if is_off {
        let ahead_ms = offset_ms();
        tracing::warn!(
            ahead_ms,
            "this node's clock differs from its cluster's; it uses the cluster's time"
        );
    } else {
        tracing::info!("this node's clock agrees with its cluster's again");
    }
}

/// Takes in the clocks of some peers. If none answers, the node's clock just runs on.
async fn compare(node: &Node<NodeState>, turn: usize) {
    let mut peers = node.peers();
    let is_alone = peers.is_empty();
    findings(|it| it.earlier_peers.borrow_mut().retain(|peer| peers.contains(peer)));
    peers.retain(|&peer| node.is_reachable(peer));
    if peers.is_empty() {
        let status = node.report(GroupId(0)).map(|it| it.status);
        let is_only_voter = status.is_some_and(|it| it.voters.size() == 1)
            && node.leader(GroupId(0)) == Some(node.id());
        if is_alone && !node.is_client() || is_only_voter {
            observe(own_offset(), &[]);
        }
        return;
    }
    let mut asking = JoinSet::new();
    for &peer in peers.iter().cycle().skip(turn % peers.len()).take(PEERS_MAX.min(peers.len())) {
        asking.spawn_local(ask(node.clone(), peer));
    }
    let (mut votes, mut before) = (Vec::new(), offsets(|it| it.used.get()));
    let was_disputed = dispute().is_some();
    while let Some(answer) = asking.join_next().await {
        match answer.ok().flatten() {
            Some(Answer::Vote(vote)) => votes.push(vote),
            Some(Answer::EarlierRelease) => note_checked(true),
            None => continue,
        }
        // A peer that hangs must not delay the first write. One answer alone ends no dispute, though.
        if !is_checked() && !was_disputed {
            adopt(node, &votes, before, SKEW_MAX_MS);
            // A stored time that the peers have outvoted must not decide a tie.
            let used = offsets(|it| it.used.get());
            before = before.map(|old| used.filter(|&new| !agree(old, new)).unwrap_or(old));
        }
    }
    adopt(node, &votes, before, AHEAD_MAX_MS);
}

/// `before` is the offset that the node used before this comparison. If nothing else decides between two times that
/// differ by at most `tolerance_ms`, the earlier one counts.
fn adopt(node: &Node<NodeState>, votes: &[Vote], before: Option<i64>, tolerance_ms: u64) {
    if accept::is_under_way() {
        return;
    }
    let mut shown: Vec<_> = votes.iter().map(|it| it.own).collect();
    let checked: Vec<_> = votes.iter().filter_map(|it| it.checked).collect();
    let median = if node.is_client() && !checked.is_empty() {
        // A stand-alone router takes the time that the nodes use.
        median(shown, before).inspect(|&offset| offsets(|it| it.shown.set(offset)));
        median(checked, before)
    } else if !node.is_client() && !votes.is_empty() {
        shown.push(own_offset());
        let decided = median(shown.clone(), tie_breaker(votes, before));
        if decided.is_some_and(|it| leaves_step_open(&shown, it)) {
            findings(|it| it.disagreement.take());
            return note_checked(true);
        }
        decided.or_else(|| lower_median(shown, tolerance_ms))
    } else if votes.iter().any(|it| it.is_disputed) {
        // A router dates writes too, so it refuses them together with the nodes.
        None
    } else {
        return;
    };
    let disagreement = median.is_none().then(|| describe(node, votes));
    if findings(|it| it.disagreement.replace(disagreement.clone())).is_none()
        && let Some(offsets) = disagreement
    {
        tracing::warn!("the clocks of the running nodes disagree ({offsets}); {REMEDY}");
    }
    if let Some(offset) = median.filter(|_| node.is_client()) {
        offsets(|it| it.used.set(offset));
        let clocks = votes.iter().filter_map(|it| it.clock).filter(|it| agree(it.offset(), offset));
        findings(|it| it.gap_of_nodes_ms.set(clocks.map(gap_ahead_ms).max().unwrap_or(0)));
        note_checked(true);
    } else if let Some(shown) = median {
        observe(shown, votes);
    } else if !super::has_peer_of_earlier_release() {
        // A peer of an earlier release cannot settle the dispute, and an upgrade must not stop writes.
        set_checked(false);
    }
}

/// Says how the peers' clocks differ from this machine's.
pub(super) fn describe(node: &Node<NodeState>, votes: &[Vote]) -> String {
    let offset =
        |it: &Vote| format!("node {} is {}", it.peer, ahead(it.own.saturating_sub(own_offset())));
    let mut offsets: Vec<_> = votes.iter().map(offset).collect();
    offsets.sort();
    let own =
        if node.is_client() { "this router".to_owned() } else { format!("node {}", node.id()) };
    format!("compared with {own}, {}", offsets.join(", "))
}

/// Whether the machines are evenly split, some still show a pending step, and only the node's own time has decided against
/// that step. Such a tie neither ends the step nor lets the node follow it.
fn leaves_step_open(shown: &[i64], decided: i64) -> bool {
    let clock = clock().filter(|it| agree(it.offset(), decided));
    let step = clock.and_then(|it| Some(it.offset().saturating_add(it.pending_step_ms()?)));
    step.is_some_and(|step| shown.iter().any(|&it| agree(it, step)))
        && median(shown.to_vec(), None).is_none()
}

/// Records that a comparison has given the node a time, and whether most of the nodes that answered go by it.
pub(super) fn note_checked(is_shared: bool) {
    set_checked(true);
    findings(|it| it.confirmed_ms.set(is_shared.then(since_boot_ms)));
}

/// Returns the offset that decides between an even number of machines, which is normally the one in use.
///
/// A node that was down, paused or cut off may go by a time that the cluster has given up since, and cannot tell that it
/// is the one. If a peer goes by another time, the node's own is therefore only one vote. Running nodes tolerate the
/// differences that undo no date, because their clocks drift apart while no third node settles them.
fn tie_breaker(votes: &[Vote], before: Option<i64>) -> Option<i64> {
    let Some(before) = before else { return votes.iter().find_map(|it| it.checked) };
    let of_peers = votes.iter().filter_map(|it| Some(it.clock?.offset()));
    let tolerance_ms = if is_checked() { AHEAD_MAX_MS } else { SKEW_MAX_MS };
    if of_peers.clone().all(|it| it.abs_diff(before) <= tolerance_ms) {
        return Some(before);
    }
    median(of_peers.chain([before]).collect(), None)
}

/// Passes the offset that most machines show, and the clocks of peers, to the node's clock.
fn observe(shown: i64, votes: &[Vote]) {
    let (now, peers) =
        (since_boot_ms(), votes.iter().filter_map(|it| it.clock).collect::<Vec<_>>());
    let after_boot = || {
        // A node that has stored no time yet would believe any time, and the peers that start later would follow it.
        let of_peers = || votes.iter().filter_map(|it| it.before_boot).max_by_key(|it| it.unix_ms);
        let stored = findings(|it| it.before_boot.get()).or_else(of_peers);
        stored.map_or(Clock::new(shown), |it| Clock::after_outage(it, shown, now))
    };
    let mut clock = clock().or(peers.first().copied()).unwrap_or_else(after_boot);
    clock.align(&peers, shown, now);
    clock.observe(shown, now);
    set_clock(clock);
    offsets(|it| it.shown.set(shown));
    let agreeing = peers.iter().filter(|it| it.offset().abs_diff(clock.offset()) <= AHEAD_MAX_MS);
    note_checked(2 * (agreeing.count() + 1) > peers.len() + 1);
}

pub(super) async fn ask(node: Node<NodeState>, peer: NodeId) -> Option<Answer> {
    let sent = since_boot_ms();
    let answer =
        match paced_timeout(ANSWER_MAX, node.call(peer, PeerService::Clock.into(), Bytes::new()))
            .await
            .ok()?
        {
            Err(CallError::NotSent) if has_few_services(&node, peer) && node.answers(peer) => {
                note_release(peer, true);
                return Some(Answer::EarlierRelease);
            }
            answer => answer.ok()?,
        };
    note_release(peer, false);
    let Message { own, checked, clock, before_boot, is_disputed } =
        serde_json::from_slice(&answer).ok()?;
    // Timers stand still while the machine is suspended.
    let received =
        Some(since_boot_ms()).filter(|it| it.abs_diff(sent) <= 2_000 * ANSWER_MAX.as_secs())?;
    let at = sent.midpoint(received);
    let (checked, clock) =
        (checked.map(|it| offset_of(it, at)), clock.map(|it| Clock::resume(it, at)));
    Some(Answer::Vote(Vote {
        peer,
        own: offset_of(own, at),
        checked,
        clock,
        before_boot,
        is_disputed,
    }))
}

pub(super) fn own_offset() -> i64 {
    offset_of(own_ms(), since_boot_ms())
}

fn offset_of(unix_ms: u64, since_boot_ms: i64) -> i64 {
    i64::try_from(unix_ms).unwrap_or(i64::MAX).saturating_sub(since_boot_ms)
}

/// An even number of votes gets one more. Without that, there is no median if the two middle votes disagree.
pub(super) fn median(mut votes: Vec<i64>, tie_breaker: Option<i64>) -> Option<i64> {
    votes.extend(tie_breaker.filter(|_| votes.len().is_multiple_of(2)));
    lower_median(votes, SKEW_MAX_MS)
}

/// The lower of the two middle votes, if they differ by at most the tolerance.
fn lower_median(mut votes: Vec<i64>, tolerance_ms: u64) -> Option<i64> {
    votes.sort_unstable();
    let (lower, upper) = (*votes.get(votes.len().checked_sub(1)? / 2)?, votes[votes.len() / 2]);
    (lower.abs_diff(upper) <= tolerance_ms).then_some(lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i64 = 365 * 86_400_000;

    #[test]
    fn one_wrong_clock_is_outvoted_and_a_majority_is_followed() {
        for wrong in [YEAR, -YEAR] {
            assert_eq!(median(vec![wrong, 0, 0], Some(wrong)), Some(0));
            assert_eq!(median(vec![wrong, 0], Some(0)), Some(0), "the third node is down");
            assert_eq!(median(vec![wrong, wrong, 0], Some(0)), Some(wrong));
        }
        assert_eq!(
            [YEAR, -YEAR, 7].map(|other| median(vec![other, 0], None)),
            [None, None, Some(0)]
        );
    }

    #[test]
    fn a_clock_is_used_only_near_the_reference() {
        for (behind, is_used) in [(1_000, true), (YEAR, false), (-YEAR, false)] {
            offsets(|it| it.used.set(own_offset() - behind));
            let own = own_ms();
            assert_eq!((own..own + 600_000).contains(&unix_ms()), is_used, "{behind}");
        }
    }
}
