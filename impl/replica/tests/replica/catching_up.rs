//! Tests that snapshot transfers, membership changes and log pulls finish, even under steady
//! writes.

use crate::cluster::{Cluster, ELECTION_TIMEOUT, HEARTBEAT, Link};
use ringleader_core::group::{Change, ChangeRefusal, Timer};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_replica::{Event, Outcome, Refusal};
use ringleader_wire::Command;

const LEARNER: ReplicaId = ReplicaId(3);

/// The maximum number of entries in the leader's log while a learner is stalled: the 100 writes
/// that `held_back_bytes` allows, plus a few checkpoint intervals.
const STALLED_LOG_MAX: u64 = 160;

fn done() -> Outcome {
    Outcome::Done(Command::default())
}

/// Returns a cluster whose state takes ten snapshot parts and whose log is trimmed.
fn filled(learner: Link) -> Cluster {
    let mut cluster = Cluster::new(ReplicaSet::default());
    cluster.write_for(240);
    cluster.idle(4 * HEARTBEAT);
    assert!(cluster.group().log().start().index.0 > 200);
    cluster.nodes[3].link = learner;
    cluster
}

fn log_length(cluster: &Cluster) -> u64 {
    let log = cluster.group().log();
    log.last().0 - log.start().index.0
}

fn assert_learner_has_the_state(cluster: &mut Cluster) {
    cluster.idle(20 * HEARTBEAT);
    assert!(cluster.group().voters().contains(LEARNER));
    let values = |at: usize| &cluster.nodes[at].replica.state().values;
    assert_eq!(values(3), values(0));
}

#[test]
fn each_part_is_sent_once_over_a_link_that_is_slower_than_the_heartbeat() {
    let mut cluster = filled(Link { per_part: 4 * HEARTBEAT, ..Link::FAST });
    let add = cluster.change(Change::Add(LEARNER));
    cluster.idle(60 * HEARTBEAT);
    assert_eq!(cluster.parts_sent, (0..10).collect::<Vec<_>>());
    assert_eq!(cluster.outcomes.get(&add), Some(&done()));
}

#[test]
fn an_interrupted_transfer_resumes_with_the_part_that_was_lost() {
    let mut cluster = filled(Link::FAST);
    cluster.change(Change::Add(LEARNER));
    while cluster.parts_sent.len() < 5 {
        cluster.idle(1);
    }
    cluster.nodes[3].link.is_up = false;
    cluster.idle(50 * HEARTBEAT);
    assert_eq!(cluster.parts_sent, [0, 1, 2, 3, 4], "a silent receiver gets no parts");
    cluster.nodes[3].link.is_up = true;
    assert_learner_has_the_state(&mut cluster);
    assert_eq!(cluster.parts_sent, [0, 1, 2, 3, 4, 4, 5, 6, 7, 8, 9]);
}

/// The learner keeps the parts that it has staged, and responds to part 0 with its position. If the
/// leader read up to that position in one step, it could not send heartbeats meanwhile.
#[test]
fn a_resumed_add_skips_the_staged_parts_a_few_at_a_time() {
    let mut cluster = filled(Link::FAST);
    cluster.write_for(480);
    cluster.idle(4 * HEARTBEAT);
    cluster.change(Change::Add(LEARNER));
    while cluster.parts_sent.len() < 20 {
        cluster.idle(1);
    }
    cluster.change(Change::Remove(LEARNER));
    cluster.idle(4 * HEARTBEAT);
    cluster.parts_sent.clear();
    cluster.change(Change::Add(LEARNER));
    assert_learner_has_the_state(&mut cluster);
    assert_eq!(cluster.parts_sent, [0].into_iter().chain(20..30).collect::<Vec<_>>());
    assert!(cluster.most_parts_read <= 4, "{} parts in one call", cluster.most_parts_read);
}

#[test]
fn a_new_leader_does_not_continue_a_snapshot_that_it_may_encode_differently() {
    let mut cluster = filled(Link::FAST);
    cluster.change(Change::Add(LEARNER));
    while cluster.parts_sent.len() < 5 {
        cluster.idle(1);
    }
    cluster.change(Change::Remove(LEARNER));
    cluster.step(0, Event::Transfer { id: RequestId(u64::MAX), to: ReplicaId(1) });
    cluster.leader = 1;
    cluster.idle(4 * HEARTBEAT);
    cluster.parts_sent.clear();
    cluster.change(Change::Add(LEARNER));
    assert_learner_has_the_state(&mut cluster);
    assert!(cluster.parts_sent.ends_with(&[1, 2, 3, 4, 5, 6, 7, 8, 9]), "{:?}", cluster.parts_sent);
}

/// The copy lasts for 400 writes, four times as many as the leader would wait for a stalled
/// learner.
#[test]
fn a_slow_copy_finishes_under_steady_writes() {
    let mut cluster = filled(Link { per_part: 40, ..Link::FAST });
    let add = cluster.change(Change::Add(LEARNER));
    assert_eq!(cluster.write_until(add, 600), Some(done()));
    assert_eq!(cluster.parts_sent.iter().filter(|&&part| part == 0).count(), 1, "no restart");
    assert_learner_has_the_state(&mut cluster);
}

#[test]
fn the_log_stays_bounded_while_a_learner_is_stalled() {
    for parts_before_the_stall in [0, 3] {
        let mut cluster = filled(Link::FAST);
        let add = cluster.change(Change::Add(LEARNER));
        while cluster.parts_sent.len() < parts_before_the_stall {
            cluster.idle(1);
        }
        cluster.nodes[3].link.is_up = false;
        for _ in 0..400 {
            cluster.write_for(1);
            assert!(log_length(&cluster) <= STALLED_LOG_MAX, "{}", log_length(&cluster));
        }
        cluster.nodes[3].link = Link { per_part: 8, ..Link::FAST };
        assert_eq!(cluster.write_until(add, 600), Some(done()));
        assert_learner_has_the_state(&mut cluster);
    }
}

#[test]
fn the_logs_stay_bounded_while_a_voter_is_absent_and_it_returns_by_snapshot() {
    let mut cluster = filled(Link::FAST);
    cluster.nodes[2].link.is_up = false;
    for _ in 0..600 {
        cluster.write_for(1);
        for node in &cluster.nodes[..2] {
            let log = node.replica.group().log();
            assert!(log.last().0 - log.start().index.0 <= STALLED_LOG_MAX, "{:?}", log.start());
        }
    }
    cluster.nodes[2].link.is_up = true;
    cluster.write_for(300);
    cluster.idle(20 * HEARTBEAT);
    let values = |at: usize| &cluster.nodes[at].replica.state().values;
    assert_eq!(values(2), values(0));
    assert!(cluster.parts_sent.iter().any(|&part| part > 20));
}

#[test]
fn a_voter_that_is_absent_within_the_budget_catches_up_from_the_log() {
    let mut cluster = filled(Link::FAST);
    cluster.nodes[2].link.is_up = false;
    cluster.write_for(80);
    cluster.nodes[2].link.is_up = true;
    cluster.write_for(300);
    assert_eq!(cluster.parts_sent, [0; 0]);
    assert!(log_length(&cluster) < 60);
}

/// The learner keeps acknowledging entries, but only half as fast as they are written.
#[test]
fn the_log_stays_bounded_while_a_learner_falls_behind() {
    let mut cluster = filled(Link { per_entry: 2, ..Link::FAST });
    let add = cluster.change(Change::Add(LEARNER));
    for _ in 0..900 {
        cluster.write_for(1);
        assert!(log_length(&cluster) <= 2 * STALLED_LOG_MAX, "{}", log_length(&cluster));
    }
    assert_eq!(cluster.outcomes.get(&add), None);
}

/// The voters commit each entry before the learner has acknowledged it.
#[test]
fn a_distant_learner_is_promoted_under_steady_writes() {
    let mut cluster = filled(Link { latency: 4, ..Link::FAST });
    let add = cluster.change(Change::Add(LEARNER));
    assert_eq!(cluster.write_until(add, 300), Some(done()));
    assert_learner_has_the_state(&mut cluster);
    assert!(cluster.slowest_write < ELECTION_TIMEOUT, "{}", cluster.slowest_write);
}

/// Each entry is committed before the follower that stays has acknowledged it.
#[test]
fn the_nearest_follower_is_removed_under_steady_writes() {
    let mut cluster = Cluster::new(ReplicaSet::default());
    cluster.nodes[2].link.latency = 4;
    cluster.write_for(50);
    let remove = cluster.change(Change::Remove(ReplicaId(1)));
    assert_eq!(cluster.write_until(remove, 100), Some(done()));
    cluster.idle(ELECTION_TIMEOUT);
    assert_eq!(
        cluster.nodes[2].replica.state().values.len() as u64,
        cluster.group().commit().0 - 2
    );
}

#[test]
fn a_removal_that_cannot_succeed_pauses_writes_briefly_and_rarely() {
    let mut cluster = Cluster::new(ReplicaSet::default());
    cluster.nodes[2].link.is_up = false;
    cluster.write_for(20);
    let refused = Some(Outcome::Refused(Refusal::Change(ChangeRefusal::TooFewCopies)));
    let remove = cluster.change(Change::Remove(ReplicaId(1)));
    assert_eq!(cluster.write_until(remove, ELECTION_TIMEOUT + HEARTBEAT), refused);
    let again = cluster.change(Change::Remove(ReplicaId(1)));
    assert_eq!(cluster.write_until(again, 1), refused);
    cluster.idle(HEARTBEAT);
    assert!(cluster.slowest_write <= ELECTION_TIMEOUT + HEARTBEAT, "{}", cluster.slowest_write);
}

#[test]
fn removing_an_unreachable_learner_cancels_the_add() {
    let mut cluster = filled(Link { is_up: false, ..Link::FAST });
    let add = cluster.change(Change::Add(LEARNER));
    cluster.write_for(20);
    let cancel = cluster.change(Change::Remove(LEARNER));
    assert_eq!(cluster.write_until(cancel, 20), Some(done()));
    let cancelled = Outcome::Refused(Refusal::Change(ChangeRefusal::NoChange));
    assert_eq!(cluster.outcomes.get(&add), Some(&cancelled));
    assert_eq!(cluster.group().voters(), ReplicaSet::first(3));
    // Other changes are possible again, and so is the same add.
    let remove = cluster.change(Change::Remove(ReplicaId(2)));
    assert_eq!(cluster.write_until(remove, 20), Some(done()));
    cluster.nodes[3].link.is_up = true;
    let again = cluster.change(Change::Add(LEARNER));
    assert_eq!(cluster.write_until(again, 200), Some(done()));
}

#[test]
fn a_repeated_add_waits_for_the_transfer_in_progress() {
    let mut cluster = filled(Link { per_part: HEARTBEAT, ..Link::FAST });
    let first = cluster.change(Change::Add(LEARNER));
    cluster.write_for(4 * HEARTBEAT);
    let second = cluster.change(Change::Add(LEARNER));
    assert_eq!(cluster.write_until(second, 200), Some(done()));
    assert_eq!(cluster.outcomes.get(&first), Some(&Outcome::Unknown));
    assert_eq!(cluster.parts_sent, (0..10).collect::<Vec<_>>());
}

/// The log replica's whole log is trimmed, and its records are deleted. The log replica must still
/// be able to read the entries that it appends afterward, because the only other survivor needs
/// them to become the leader.
#[test]
fn a_candidate_pulls_from_a_log_replica_whose_log_was_once_trimmed_to_its_end() {
    let mut cluster = Cluster::new(ReplicaSet::default().with(ReplicaId(2)));
    cluster.write_for(30);
    cluster.idle(2 * HEARTBEAT);
    for node in &mut cluster.nodes[..2] {
        node.replica.checkpoint().unwrap();
    }
    cluster.idle(2 * HEARTBEAT);
    let status = cluster.nodes[2].replica.status();
    assert_eq!(status.start, status.last);
    cluster.nodes[1].link.is_up = false;
    cluster.write_for(5);
    cluster.idle(2 * HEARTBEAT);

    cluster.nodes[0].link.is_up = false;
    cluster.nodes[1].link.is_up = true;
    cluster.leader = 1;
    // The first campaign pulls the entries, and the second one wins.
    for _ in 0..2 {
        cluster.step(1, Event::Timer(Timer::Election));
        cluster.idle(ELECTION_TIMEOUT);
    }
    assert!(cluster.group().is_leader());
    assert_eq!(cluster.nodes[1].replica.state().values.len(), 35);
}
