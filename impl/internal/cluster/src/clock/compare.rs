//! Asks some peers for their time, and passes the answers to the node's [`Timekeeper`].

use super::{
    REMEDY, accept, ahead, deviation, findings, held_gap, is_checked, keeper, moment, offset_ms,
    pending_step, saved, update,
};
use crate::peer_service::PeerService;
use bytes::Bytes;
use ringleader_group_state::NodeState;
use ringleader_node::Node;
use ringleader_protocols::clock::votes::{Role, Timekeeper, Vote};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_system::task::spawn_until_stopped;
use ringleader_system::{paced_timeout, since_boot_ms};
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The maximum number of peers that are asked in one comparison.
const PEERS_MAX: usize = 4;

/// The timeout for a peer's answer. A slower answer would measure the peer's clock too imprecisely.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The pause between comparisons until the first one succeeds. After that, `OFF_INTERVAL` applies
/// while the node's time is uncertain, and `INTERVAL` applies otherwise.
const FIRST_INTERVAL: Duration = Duration::from_millis(10);
const OFF_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL: Duration = Duration::from_secs(5);

/// Starts to answer the peers' clock requests. Unless `follows_machine` is set, also compares this
/// node's clock with its peers' until the node stops.
pub fn start(node: &Node<NodeState>, data_dir: &Path, follows_machine: bool) {
    if follows_machine || node.is_client() {
        let role = if follows_machine { Role::Machine } else { Role::Router };
        update(|keeper, _| *keeper = Timekeeper::new(role, None, None));
    } else {
        update(|keeper, _| *keeper = saved::load(data_dir));
        accept::serve(node);
        spawn_until_stopped(node, Box::pin(saved::keep(data_dir.to_owned())));
    }
    node.serve(PeerService::Clock.into(), |_, _| {
        let answer = serde_json::to_vec(&keeper().message(moment())).expect("numbers are JSON");
        Box::pin(std::future::ready(answer.into()))
    });
    if !follows_machine {
        spawn_until_stopped(node, Box::pin(watch(node.clone())));
    }
}

fn is_off() -> bool {
    deviation().is_some()
}

async fn watch(node: Node<NodeState>) {
    let (mut due, mut was_off, mut has_warned) = (Instant::now(), false, false);
    for turn in 0..=usize::MAX {
        let is_confirmed = keeper().is_confirmed(since_boot_ms());
        let is_urgent = !is_checked() || !is_confirmed || is_off() || pending_step().is_some();
        if is_urgent || Instant::now() >= due {
            compare(&node, turn).await;
            due = Instant::now() + INTERVAL;
            if std::mem::replace(&mut was_off, is_off()) != was_off {
                report(was_off);
            }
            let warning = pending_step().or_else(held_gap);
            if is_checked() && !std::mem::replace(&mut has_warned, warning.is_some()) {
                warning.inspect(|it| tracing::warn!("{it}; {REMEDY}"));
            }
        }
        let has_compared = is_checked() || keeper().is_disputed();
        sleep(if has_compared { OFF_INTERVAL } else { FIRST_INTERVAL }).await;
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

/// Asks up to `PEERS_MAX` peers for their time, and passes the answers to the timekeeper. If no
/// peer answers, the node's clock keeps running unchanged.
async fn compare(node: &Node<NodeState>, turn: usize) {
    let mut peers = node.peers();
    let is_alone = peers.is_empty();
    peers.retain(|&peer| node.is_reachable(peer));
    if peers.is_empty() {
        let status = node.report(GroupId(0)).map(|it| it.status);
        let is_only_voter = status.is_some_and(|it| it.voters.size() == 1)
            && node.leader(GroupId(0)) == Some(node.id());
        if is_alone && !node.is_client() || is_only_voter {
            update(Timekeeper::observe_alone);
        } else {
            update(Timekeeper::hear_nobody);
        }
        return;
    }
    let mut asking = JoinSet::new();
    for &peer in peers.iter().cycle().skip(turn % peers.len()).take(PEERS_MAX.min(peers.len())) {
        let answer = ask(node.clone(), peer);
        asking.spawn_local(async move { Some((peer, answer.await?)) });
    }
    let (mut comparison, mut votes) = (keeper().compare(), Vec::new());
    while let Some(answer) = asking.join_next().await {
        let Ok(Some((peer, vote))) = answer else { continue };
        votes.push((peer, vote));
        update(|keeper, moment| keeper.hear(&mut comparison, vote, moment));
        note_disagreement(node, &votes);
        debug_assert!(
            votes.iter().filter(|it| it.0 == peer).count() <= 1,
            "a peer's clock counts twice"
        );
    }
    update(|keeper, moment| keeper.conclude(&comparison, moment));
    note_disagreement(node, &votes);
}

/// Updates the description of a disagreement between the nodes' clocks, and logs a warning when a
/// disagreement begins.
fn note_disagreement(node: &Node<NodeState>, votes: &[(NodeId, Vote)]) {
    if !keeper().is_split() {
        findings(|it| it.disagreement.take());
    } else if !votes.is_empty() {
        let offsets = describe(node, votes);
        if findings(|it| it.disagreement.replace(Some(offsets.clone()))).is_none() {
            tracing::warn!("the clocks of the running nodes disagree ({offsets}); {REMEDY}");
        }
    }
}

/// Describes how the peers' clocks differ from this machine's.
pub(super) fn describe(node: &Node<NodeState>, votes: &[(NodeId, Vote)]) -> String {
    let offset = |(peer, vote): &(NodeId, Vote)| {
        format!("node {peer} is {}", ahead(vote.own.saturating_sub(moment().own())))
    };
    let mut offsets: Vec<_> = votes.iter().map(offset).collect();
    offsets.sort();
    let own =
        if node.is_client() { "this router".to_owned() } else { format!("node {}", node.id()) };
    format!("compared with {own}, {}", offsets.join(", "))
}

pub(super) async fn ask(node: Node<NodeState>, peer: NodeId) -> Option<Vote> {
    let sent = since_boot_ms();
    let call = node.call(peer, PeerService::Clock.into(), Bytes::new());
    let answer = paced_timeout(ANSWER_MAX, call).await.ok()?.ok()?;
    let message = serde_json::from_slice(&answer).ok()?;
    // Check the round trip again, because the timeout above does not advance while the machine is
    // suspended.
    let received =
        Some(since_boot_ms()).filter(|it| it.abs_diff(sent) <= 2_000 * ANSWER_MAX.as_secs())?;
    Some(Vote::new(&message, sent.midpoint(received)))
}

#[cfg(test)]
mod tests {
    use super::super::{offsets, own_ms, unix_ms};
    use super::moment;
    use ringleader_protocols::clock::votes::Message;

    const YEAR: i64 = 365 * 86_400_000;

    #[test]
    fn a_message_keeps_its_format() {
        let text = r#"{"own":9,"checked":7,"clock":{"unix_ms":7,"doubt":null},"before_boot":null,"is_disputed":true}"#;
        let message: Message = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&message).unwrap(), text);
        serde_json::from_str::<Message>(r#"{"own":9,"checked":null}"#).unwrap();
    }

    #[test]
    fn a_clock_is_used_only_near_the_reference() {
        for (behind, is_used) in [(1_000, true), (YEAR, false), (-YEAR, false)] {
            offsets(|it| it.used.set(Some(moment().own() - behind)));
            let own = own_ms();
            assert_eq!((own..own + 600_000).contains(&unix_ms()), is_used, "{behind}");
        }
    }
}
