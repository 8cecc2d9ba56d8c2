//! The planner's policies, on small clusters.

use crate::cluster::{Cluster, HEAL_AFTER, SECOND, TABLE};
use ringleader_core::control::{NodeState, Refusal};
use ringleader_core::host::{GroupId, NodeId};
use ringleader_core::keyspace::range::Token;

fn settled(weights: &[u32], partitions: u32) -> Cluster {
    let mut cluster = Cluster::new(weights, partitions);
    cluster.settle();
    assert_eq!((cluster.groups.len(), cluster.misplaced()), (partitions as usize, 0));
    cluster
}

#[test]
fn replicas_and_leaders_spread_evenly_and_the_map_covers_every_token() {
    let cluster = settled(&[100; 12], 60);
    for (copies, leaders) in cluster.loads() {
        assert!(copies == 15 && (4..=6).contains(&leaders), "{:?}", cluster.loads());
    }
    let routes: Vec<_> = cluster.planner.routes(TABLE, None, Token(0)).collect();
    let ranges: Vec<_> = routes.iter().map(|it| it.descriptor.range).collect();
    assert!(ranges.windows(2).all(|it| it[0].is_followed_by(it[1])));
    assert_eq!((ranges[0].first(), ranges[59].last()), (Token(0), Token(u128::MAX)));
    assert!(routes.iter().all(|it| it.nodes[0] == cluster.groups[&it.group].leader));
    assert_eq!(
        cluster.planner.routes(TABLE, None, ranges[7].last()).next().as_ref(),
        Some(&routes[7])
    );
}

#[test]
fn a_node_holds_replicas_in_proportion_to_its_weight() {
    let cluster = settled(&[100, 100, 100, 300, 100, 0], 16);
    let copies: Vec<usize> = cluster.loads().iter().map(|it| it.0).collect();
    assert_eq!(copies, [4, 8, 16, 12, 8, 0]);
}

#[test]
fn log_replicas_restore_three_voters_before_copies_are_made_a_few_at_a_time() {
    let mut cluster = settled(&[100; 6], 32);
    cluster.kill(NodeId(0));
    cluster.run_for(HEAL_AFTER - 2 * SECOND);
    assert_eq!(cluster.short_of_three(false), 16, "nothing moves before the node counts as dead");
    assert!(cluster.run_until(|it| it.short_of_three(false) == 0) <= 4);
    assert_eq!(cluster.short_of_three(true), 16);
    cluster.settle();
    assert_eq!((cluster.short_of_three(true), cluster.misplaced()), (0, 0));
    assert_eq!(cluster.incoming_max, 4);
}

#[test]
fn a_silent_zone_is_waited_for_but_not_for_ever() {
    let mut cluster = settled(&[100; 6], 4);
    cluster.kill(NodeId(0));
    cluster.kill(NodeId(3));
    cluster.run_for(11 * HEAL_AFTER);
    assert_eq!(cluster.short_of_three(false), 4);
    assert!(cluster.run_until(|it| it.short_of_three(true) == 0) < 2 * HEAL_AFTER / SECOND);
}

#[test]
fn a_drained_node_ends_empty_and_the_last_three_stay() {
    let mut cluster = settled(&[100; 4], 8);
    assert_eq!(cluster.planner.drain(NodeId(9), false), Err(Refusal::UnknownNode(NodeId(9))));
    cluster.planner.drain(NodeId(1), false).unwrap();
    cluster.run_until(|it| {
        assert_eq!(it.short_of_three(true), 0);
        it.planner.state().nodes[&NodeId(1)].state == NodeState::Removed
    });
    assert_eq!(cluster.loads()[1], (0, 0));
    let refused = cluster.planner.drain(NodeId(2), false);
    assert_eq!(refused, Err(Refusal::TooFewNodes(GroupId::FIRST_PARTITION)));
}

#[test]
fn a_value_changes_only_from_its_version_and_can_hold_up_a_drain() {
    let mut cluster = settled(&[100; 4], 1);
    let key = || "hold/3/ring".to_owned();
    let version = cluster.planner.put(key(), 0, Some(vec![1])).unwrap();
    cluster.planner.drain(NodeId(3), false).unwrap();
    cluster.settle();
    assert_eq!(cluster.planner.put(key(), 0, None), Err(Refusal::Conflict));
    assert_eq!(cluster.planner.state().nodes[&NodeId(3)].state, NodeState::Draining);
    cluster.planner.put(key(), version, None).unwrap();
    cluster.settle();
    assert_eq!(cluster.planner.state().nodes[&NodeId(3)].state, NodeState::Removed);
}

#[test]
fn the_traffic_of_an_idle_cluster_does_not_depend_on_its_partitions() {
    let costs = [1, 32].map(|partitions| {
        let mut cluster = settled(&[100; 6], partitions);
        cluster.costs = crate::cluster::Costs::default();
        cluster.run_for(10 * SECOND);
        (cluster.costs.report_bytes, cluster.costs.order_bytes + cluster.costs.log_bytes)
    });
    assert_eq!(costs, [(costs[0].0, 0); 2]);
}

#[test]
fn a_long_copy_does_not_delay_the_log_replica() {
    let mut cluster = settled(&[100; 6], 1);
    let voters: Vec<_> = cluster.groups[&GroupId::FIRST_PARTITION].voters().collect();
    cluster.copy_time = 100 * HEAL_AFTER;
    cluster.planner.drain(voters[0].0, false).unwrap();
    cluster.run_for(2 * SECOND);
    cluster.kill(voters[1].0);
    cluster.run_for(HEAL_AFTER + 5 * SECOND);
    assert_eq!(cluster.short_of_three(false), 0);
}
