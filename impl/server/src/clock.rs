//! The time of day, checked against the other nodes.
//!
//! Commands carry the time of the node that proposes them. It dates change records and request tokens, and decides
//! what has expired. One wrong clock must not do that, so each node compares its clock with those of a few peers,
//! and carries their median forward on its monotonic clock. While its own clock is more than [`SKEW_MAX_MS`] from
//! that reference, the node uses the reference. A step of its own clock therefore has no effect until most of the
//! compared clocks have made it too.

use crate::faults::wall_offset_ms;
use crate::peer_service::PeerService;
use crate::system::task::spawn_until_stopped;
use crate::system::{self, since_boot_ms};
use bytes::Bytes;
use ringleader_core::host::{GroupId, NodeId};
use ringleader_node::{CallError, Node};
use ringleader_state::NodeState;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How far a node's clock may be from the reference and still be used.
const SKEW_MAX_MS: u64 = 5_000;

/// Peers that one comparison asks.
const PEERS_MAX: usize = 4;

/// An answer that takes longer says too little about the peer's clock.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The pauses between comparisons: until the first has succeeded, while the node's clock is off, and otherwise.
const FIRST_INTERVAL: Duration = Duration::from_millis(10);
const OFF_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL: Duration = Duration::from_secs(5);

const DISPUTED: &str = "the clocks of the running nodes disagree and no majority settles it, so writes \
                        are refused: correct the wrong clock, or start another node";

/// The reference, as milliseconds to add to [`since_boot_ms`]. A clone lets another thread read the node's time.
#[derive(Clone)]
pub(crate) struct Reference(Arc<AtomicI64>);

impl Default for Reference {
    fn default() -> Self {
        Self(Arc::new(Self::NONE.into()))
    }
}

impl Reference {
    const NONE: i64 = i64::MIN;

    pub(crate) fn of_node() -> Self {
        findings(|it| it.reference.borrow().clone())
    }

    /// Makes [`unix_ms`] on this thread follow the reference.
    pub(crate) fn adopt(self) {
        findings(|it| it.reference.replace(self));
    }

    fn get(&self) -> Option<i64> {
        Some(self.0.load(Relaxed)).filter(|&it| it != Self::NONE)
    }

    fn set(&self, offset: Option<i64>) {
        self.0.store(offset.unwrap_or(Self::NONE), Relaxed);
    }

    fn reading_ms(&self) -> Option<u64> {
        self.get().map(|offset| offset.saturating_add(since_boot_ms()).try_into().unwrap_or(0))
    }

    fn unix_ms(&self) -> u64 {
        let own = own_ms();
        self.reading_ms().filter(|reference| reference.abs_diff(own) > SKEW_MAX_MS).unwrap_or(own)
    }
}

/// What a node has found out about the time.
#[derive(Default)]
struct Findings {
    reference: RefCell<Reference>,
    is_unchecked: Cell<bool>,
    is_disputed: Cell<bool>,
    /// The peers that lacked the service when they were last asked.
    earlier_peers: RefCell<BTreeSet<NodeId>>,
}

thread_local! {
    // Only those of the protocol thread are kept up to date. Front-end threads share its reference.
    static FINDINGS: Findings = Findings::default();
}

fn findings<T>(work: impl FnOnce(&Findings) -> T) -> T {
    system::with_variable(&FINDINGS, work)
}

/// What a node says about the time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Reading {
    /// Its own clock.
    own: u64,
    /// The time that it uses, once it has checked its clock.
    checked: Option<u64>,
}

/// The time, in milliseconds since 1970.
pub(crate) fn unix_ms() -> u64 {
    findings(|it| it.reference.borrow().unix_ms())
}

/// False from the start of a node until it has compared its clock, or has found that it has no peer to ask.
pub(crate) fn is_checked() -> bool {
    !findings(|it| it.is_unchecked.get())
}

/// Why the clock is not checked although peers have answered, if that is so.
pub(crate) fn dispute() -> Option<&'static str> {
    findings(|it| it.is_disputed.get()).then_some(DISPUTED)
}

/// Whether a peer runs a release from before clocks were compared. No feature level separates the two.
pub(crate) fn has_peer_of_earlier_release() -> bool {
    findings(|it| !it.earlier_peers.borrow().is_empty())
}

/// Records whether a peer runs such a release.
pub(crate) fn note_release(peer: NodeId, is_earlier: bool) {
    findings(|it| {
        let mut peers = it.earlier_peers.borrow_mut();
        if is_earlier { peers.insert(peer) } else { peers.remove(&peer) }
    });
}

/// How far the node's own clock is ahead of the reference, in the text format of Prometheus.
pub(crate) fn metrics() -> String {
    let (name, help) =
        ("ringleader_clock_offset_milliseconds", "How far this clock is ahead of its peers'.");
    format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {}\n\n", offset_ms())
}

/// Answers the comparisons of peers, and makes those of this node until it stops.
pub(crate) fn start(node: &Node<NodeState>) {
    findings(|it| it.is_unchecked.set(true));
    node.serve(PeerService::Clock.into(), |_, _| {
        let reading = Reading { own: own_ms(), checked: is_checked().then(unix_ms) };
        let answer = serde_json::to_vec(&reading).expect("numbers are JSON");
        Box::pin(std::future::ready(answer.into()))
    });
    spawn_until_stopped(node, Box::pin(watch(node.clone())));
}

/// The machine's clock with any injected fault, in microseconds since 1970. It is not checked against the peers.
pub(crate) fn own_us() -> u64 {
    system::unix_us().saturating_add_signed(wall_offset_ms().saturating_mul(1_000))
}

fn own_ms() -> u64 {
    own_us() / 1_000
}

fn offset_ms() -> i64 {
    findings(|it| it.reference.borrow().reading_ms())
        .map_or(0, |it| own_ms().cast_signed().wrapping_sub(it.cast_signed()))
}

fn is_off() -> bool {
    offset_ms().unsigned_abs() > SKEW_MAX_MS
}

async fn watch(node: Node<NodeState>) {
    let (mut due, mut was_off) = (Instant::now(), false);
    for turn in 0.. {
        if !is_checked() || is_off() || Instant::now() >= due {
            compare(&node, turn).await;
            due = Instant::now() + INTERVAL;
            if std::mem::replace(&mut was_off, is_off()) != was_off {
                report(was_off);
            }
        }
        sleep(if is_checked() || dispute().is_some() { OFF_INTERVAL } else { FIRST_INTERVAL })
            .await;
    }
}

fn report(is_off: bool) {
    if is_off {
        let ahead_ms = offset_ms();
        tracing::warn!(ahead_ms, "this node's clock differs from its peers'; it uses their time");
    } else {
        tracing::info!("this node's clock agrees with its peers' again");
    }
}

/// Sets the reference from the clocks of some peers. If none answers, the reference stays.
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
            findings(|it| it.reference.borrow().set(None));
            findings(|it| it.is_unchecked.set(false));
        }
        return;
    }
    let mut asking = JoinSet::new();
    for &peer in peers.iter().cycle().skip(turn % peers.len()).take(PEERS_MAX.min(peers.len())) {
        asking.spawn_local(ask(node.clone(), peer));
    }
    // Each vote is an offset to the monotonic clock, so it does not matter when it was cast.
    let (mut votes, mut tie_breaker) = (Vec::new(), findings(|it| it.reference.borrow().get()));
    while let Some(answer) = asking.join_next().await {
        match answer.ok().flatten() {
            // A stand-alone router takes the time that the nodes use.
            Some(Answer::Offsets { checked, .. }) if node.is_client() => votes.extend(checked),
            Some(Answer::Offsets { own, checked }) => {
                votes.push(own);
                tie_breaker = tie_breaker.or(checked);
            }
            Some(Answer::EarlierRelease) => findings(|it| it.is_unchecked.set(false)),
            None => continue,
        }
        // A peer that hangs must not delay the first write.
        if !is_checked() {
            adopt(node, votes.clone(), tie_breaker);
        }
    }
    adopt(node, votes, tie_breaker);
}

fn adopt(node: &Node<NodeState>, mut votes: Vec<i64>, tie_breaker: Option<i64>) {
    if !votes.is_empty() {
        votes.extend((!node.is_client()).then(|| offset_of(own_ms(), since_boot_ms())));
        let reference = median(votes, tie_breaker);
        if !findings(|it| it.is_disputed.replace(reference.is_none())) && reference.is_none() {
            tracing::warn!("{DISPUTED}");
        }
        if reference.is_some() {
            findings(|it| it.reference.borrow().set(reference));
            findings(|it| it.is_unchecked.set(false));
        }
    }
}

enum Answer {
    /// The fields of a [`Reading`], as offsets to this node's monotonic clock.
    Offsets { own: i64, checked: Option<i64> },
    /// The peer does not have the service.
    EarlierRelease,
}

async fn ask(node: Node<NodeState>, peer: NodeId) -> Option<Answer> {
    let sent = since_boot_ms();
    let answer = match timeout(ANSWER_MAX, node.call(peer, PeerService::Clock.into(), Bytes::new()))
        .await
        .ok()?
    {
        Err(CallError::NotSent) if node.is_reachable(peer) => {
            note_release(peer, true);
            return Some(Answer::EarlierRelease);
        }
        answer => answer.ok()?,
    };
    note_release(peer, false);
    let Reading { own, checked } = serde_json::from_slice(&answer).ok()?;
    let at = sent.midpoint(since_boot_ms());
    Some(Answer::Offsets { own: offset_of(own, at), checked: checked.map(|it| offset_of(it, at)) })
}

fn offset_of(unix_ms: u64, since_boot_ms: i64) -> i64 {
    i64::try_from(unix_ms).unwrap_or(i64::MAX).saturating_sub(since_boot_ms)
}

/// An even number of votes gets one more. Without that, there is no median if the two middle votes disagree.
fn median(mut votes: Vec<i64>, tie_breaker: Option<i64>) -> Option<i64> {
    votes.extend(tie_breaker.filter(|_| votes.len().is_multiple_of(2)));
    votes.sort_unstable();
    let (lower, upper) = (*votes.get(votes.len().checked_sub(1)? / 2)?, votes[votes.len() / 2]);
    (lower.abs_diff(upper) <= SKEW_MAX_MS).then_some(lower)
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
            findings(|it| {
                it.reference.borrow().set(Some(offset_of(own_ms(), since_boot_ms()) - behind));
            });
            let own = own_ms();
            assert_eq!((own..own + 600_000).contains(&unix_ms()), is_used, "{behind}");
        }
    }
}
