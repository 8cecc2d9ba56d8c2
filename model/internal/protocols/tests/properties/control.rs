//! Tests of planners that handle requests and replace each other, while their updates are
//! committed, delayed and repeated.

use proptest::prelude::*;
use ringleader_core::ids::{ReplicaId, Term, Tick};
use ringleader_protocols::control::{
    self, Agent, GroupRecord, NodeInfo, NodeState, Planner, Policy, Refusal, ReplicaReport, State,
    Task, Update,
};
use ringleader_protocols::host::{GroupId, Member, NodeId, PeerList};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug)]
enum Step {
    Join(u64),
    Drain(u64, bool),
    /// A write of a key, with its present version or with a wrong one.
    Put(u8, bool),
    Commit,
    /// The leader is deposed while its update is on its way.
    Depose,
    /// An earlier update reaches the log, for the first time or again.
    Late(prop::sample::Index),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (1..6_u64).prop_map(Step::Join),
        (0..4_u64, any::<bool>()).prop_map(|(node, cancel)| Step::Drain(node, cancel)),
        (0..3_u8, any::<bool>()).prop_map(|(key, is_right)| Step::Put(key, is_right)),
        Just(Step::Commit),
        Just(Step::Depose),
        any::<prop::sample::Index>().prop_map(Step::Late),
    ]
}

proptest! {
    #[test]
    fn the_stored_state_is_the_one_that_its_planner_saw(steps in prop::collection::vec(step(), 0..60)) {
        let new = |stored: &State| Planner::new(stored.clone(), Policy::healing_after(Tick(1 << 40)), Tick(0));
        let mut stored = State::default();
        let mut planner = new(&stored);
        // Each update, with the state that its planner had after it.
        let mut proposed: Vec<(Update, State)> = Vec::new();
        let mut ids = BTreeMap::new();
        for step in steps {
            let mut arriving = None;
            match step {
                Step::Join(store) => {
                    let mut info = NodeInfo::new(store, "");
                    info.peer_address = format!("node-{store}:7000");
                    let id = planner.join(info).unwrap();
                    prop_assert_eq!(planner.state().nodes[&id].info.store, store);
                    prop_assert_ne!(planner.state().nodes[&id].state, NodeState::Removed);
                }
                Step::Drain(node, cancel) => {
                    let node = NodeId(NodeId::FIRST_JOINED.0 + node);
                    let is_known = planner.state().nodes.contains_key(&node);
                    prop_assert_eq!(planner.drain(node, cancel).is_ok(), is_known);
                }
                Step::Put(key, is_right) => {
                    let key = key.to_string();
                    let version = planner.state().values.get(&key).map_or(0, |it| it.version);
                    let is_pending = version > planner.state().counters.revision;
                    let put = planner.put(key, version + u64::from(!is_right), Some(Vec::new()));
                    let wanted = (is_right && !is_pending).then_some(planner.pending_revision());
                    prop_assert_eq!(put, wanted.ok_or(Refusal::Conflict));
                }
                Step::Commit | Step::Depose => {
                    let Some(plan) = planner.plan(Tick(0)) else { continue };
                    arriving = matches!(step, Step::Commit).then_some(proposed.len());
                    proposed.push((plan.update, planner.state().clone()));
                }
                Step::Late(index) => arriving = (!proposed.is_empty()).then(|| index.index(proposed.len())),
            }
            let before = stored.clone();
            let seen = arriving.map(|at| &proposed[at]).filter(|it| stored.apply(&it.0));
            prop_assert_eq!(&stored, seen.map_or(&before, |it| &it.1), "CONTROL-1");
            prop_assert_eq!(stored.counters.revision, before.counters.revision + u64::from(seen.is_some()));
            if matches!(step, Step::Commit | Step::Depose) && seen.is_none() {
                planner = new(&stored);
            }
            for node in stored.nodes.values() {
                prop_assert_eq!(*ids.entry(node.info.store).or_insert(node.id), node.id, "an id stays");
            }
            prop_assert_eq!(ids.values().collect::<BTreeSet<_>>().len(), ids.len(), "no id is shared");
        }
    }
}

/// Of four voters, node 2 has missed the fork and is being removed. If node 1 loses its disk, only node 2 can complete
/// a majority.
#[test]
fn a_leaving_member_gets_its_missing_replica_only_if_the_group_needs_its_vote() {
    for is_disk_lost in [false, true] {
        let (id, mut policy) = (GroupId::FIRST_PARTITION, Policy::healing_after(Tick(1 << 40)));
        policy.home_groups = 0;
        let member = |at: u8| Member::new(ReplicaId(at), NodeId(at.into()), 1, 1);
        let mut group = GroupRecord::new(PeerList::new(1, (0..4).map(member).collect()), None);
        group.task = Task::Remove { slot: ReplicaId(2), since: 0 };
        let mut state = State::default();
        state.groups.insert(id, group);
        let mut planner = Planner::new(state, policy, Tick(0));
        let mut agents = [0, 1, 2, 3].map(|node| {
            let is_lost = is_disk_lost && node == 1;
            let mut agent = Agent::new(NodeId(node), NodeInfo::new(1 + u64::from(is_lost), ""), 1);
            if node != 2 && !is_lost {
                agent.observe(ReplicaReport::new(id, 1));
            }
            agent
        });
        let mut created = BTreeSet::new();
        for now in (0..200).map(|it| Tick(it * 250_000)) {
            assert!(agents.iter_mut().all(|it| planner.report(now, it.report())));
            for (node, orders) in planner.plan(now).into_iter().flat_map(|it| it.orders) {
                let is_creation = |it| matches!(it, control::Step::Assign { create: true, .. });
                created.extend(orders.steps.into_iter().any(is_creation).then_some(node.0));
            }
        }
        assert_eq!(created, BTreeSet::from_iter(is_disk_lost.then_some(2)));
    }
}

/// Node 1 dies. A log replica may stand in for it only if removing node 1 afterward would still
/// leave two copies of the tables.
#[test]
fn a_log_replica_stands_in_for_a_dead_member_only_beside_two_live_copies() {
    for (third, is_stand_in_expected) in [(ReplicaId(2), true), (Member::FIRST_LOG_SLOT, false)] {
        let (id, mut policy) = (GroupId::FIRST_PARTITION, Policy::healing_after(Tick(5_000_000)));
        policy.home_groups = 0;
        let slots = [ReplicaId(0), ReplicaId(1), third].into_iter().zip(0..);
        let members = slots.map(|(slot, node)| Member::new(slot, NodeId(node), 1, 1));
        let peers = PeerList::new(1, members.collect());
        let leader = control::LeaderReport::new(Term(1), peers.membership());
        let mut state = State::default();
        state.groups.insert(id, GroupRecord::new(peers, None));
        let mut planner = Planner::new(state, policy, Tick(0));
        let mut agents = [0, 1, 2, 3, 4].map(|node| {
            let mut agent = Agent::new(NodeId(node), NodeInfo::new(1, ""), 1);
            let mut replica = ReplicaReport::new(id, 1);
            replica.leader = (node == 0).then(|| leader.clone());
            if node < 3 {
                agent.observe(replica);
            }
            (node, agent)
        });
        for now in (0..40).map(|it| Tick(it * 250_000)) {
            for (_, agent) in agents.iter_mut().filter(|it| it.0 != 1 || now == Tick(0)) {
                assert!(planner.report(now, agent.report()));
            }
            planner.plan(now);
        }
        let group = &planner.state().groups[&id];
        let Task::Add { slot, replaces, .. } = group.task else { panic!("{group:?}") };
        assert_eq!(replaces, Some(ReplicaId(1)));
        assert_eq!(group.logs.contains(slot), is_stand_in_expected);
    }
}
