//! The planner's policies, on small clusters.

use crate::cluster::{Cluster, Costs, HEAL_AFTER, SECOND, TABLE};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::control::{NodeState, Refusal, Task};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::range::Token;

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
    assert_eq!((cluster.incoming_max, cluster.costs.lost_transfers), (4, 0));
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
        cluster.costs = Costs::default();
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

/// Nodes die and return at random moments of healing, but never so many that a group loses its majority.
#[test]
fn healing_ends_whatever_the_order_of_deaths_and_returns() {
    for seed in 0..60_u64 {
        let mut random = SplitMix64::seed_from_u64(seed);
        let mut below = |bound: u64| random.next_u64() % bound;
        let nodes = 5 + below(2);
        let mut cluster = settled(&[100; 6][..usize::try_from(nodes).unwrap()], 4);
        for _ in 0..12 {
            let node = NodeId(below(nodes));
            if let Some(&dead) = cluster.down.first().filter(|_| below(3) > 0) {
                cluster.revive(dead);
            }
            if cluster.down.len() < 2 && cluster.can_lose(node) {
                cluster.kill(node);
            }
            cluster.run_for(below(2) * (HEAL_AFTER - SECOND));
            (0..below(24)).for_each(|_| cluster.round());
        }
        println!("seed {seed}");
        cluster.run_until(|it| it.short_of_three(true) == 0);
        cluster.settle();
        assert!(cluster.groups.values().all(|it| it.members.voters.size() == 3));
    }
}

#[test]
fn leaders_return_to_a_restarted_node_a_few_at_a_time() {
    let mut cluster = settled(&[100; 3], 600);
    cluster.kill(NodeId(0));
    cluster.run_for(5 * SECOND);
    cluster.revive(NodeId(0));
    cluster.run_until(|it| it.loads()[0].1 > 0);
    assert!(cluster.loads()[0].1 <= 64, "{:?}", cluster.loads());
    cluster.settle();
    assert_eq!(cluster.loads(), [(600, 200); 3]);
}

/// The partitions that a node leads.
fn led_by(cluster: &Cluster, node: u64) -> Vec<GroupId> {
    cluster.groups.iter().filter(|it| it.1.leader == NodeId(node)).map(|it| *it.0).collect()
}

#[test]
fn leaders_leave_an_overloaded_node_without_a_copy_while_other_members_have_room() {
    let mut cluster = settled(&[100; 6], 24);
    for id in led_by(&cluster, 0) {
        cluster.set_writes(id, 30);
    }
    assert!(cluster.percents()[0] >= 90);
    cluster.costs = Costs::default();
    cluster.settle();
    assert!(cluster.percents().iter().all(|&it| it < 80), "{:?}", cluster.percents());
    assert_eq!(cluster.costs.copies, 0);
}

#[test]
fn replicas_leave_an_overloaded_node_when_all_other_members_are_busy() {
    // Node 3 is the only other node in the zone of node 0.
    let mut cluster = settled(&[100; 4], 16);
    for (node, total) in [(0, 96), (1, 72), (2, 72)] {
        let led = led_by(&cluster, node);
        let each = total / u32::try_from(led.len()).unwrap();
        for id in led {
            cluster.set_writes(id, each);
        }
    }
    let hot = led_by(&cluster, 0);
    cluster.settle();
    assert!(cluster.percents().iter().all(|&it| it < 80), "{:?}", cluster.percents());
    let has_moved = |id: &GroupId| cluster.groups[id].voters().any(|it| it.0 == NodeId(3));
    assert!(hot.iter().any(has_moved));
    assert_eq!(cluster.misplaced(), 0);
}

#[test]
fn a_partition_that_would_overload_any_node_stays_where_it_is() {
    let mut cluster = settled(&[100; 6], 12);
    cluster.set_writes(led_by(&cluster, 0)[0], 95);
    cluster.costs = Costs::default();
    cluster.run_for(120 * SECOND);
    assert_eq!((cluster.costs.copies, cluster.costs.transfers), (0, 0));
}

/// Beside a log replica, the child would otherwise be left with one copy of its data.
#[test]
fn a_parent_stays_on_a_node_that_has_not_started_the_child() {
    let (parent, node) = (GroupId::FIRST_PARTITION, NodeId(2));
    for drains in [false, true] {
        let mut cluster = Cluster::new(&[100; 3], 2);
        cluster.lagging = Some(node);
        cluster.run_until(|it| it.groups.len() == 2);
        cluster.run_for(20 * SECOND);
        for weight in [0, 0, 1000] {
            cluster.add_node(weight);
        }
        if drains {
            cluster.round();
            cluster.planner.drain(node, false).unwrap();
        }
        while cluster.groups[&parent].voters().any(|it| it.0 == node) {
            let groups = &cluster.planner.state().groups;
            let child = &groups[&GroupId(parent.0 + 1)];
            let is_needed =
                child.roster.on_node(node).is_some() && !matches!(child.task, Task::Remove { .. });
            assert!(drains || !is_needed || groups[&parent].task == Task::Idle);
            assert!(cluster.now < 200 * SECOND, "the parent never moves");
            cluster.round();
        }
        assert!(!cluster.groups[&GroupId(parent.0 + 1)].members.voters.contains(ReplicaId(2)));
    }
}
