//! Planners that take requests and replace each other, while their updates are committed, delayed and repeated.

use proptest::prelude::*;
use ringleader_core::control::{NodeInfo, NodeState, Planner, Policy, Refusal, State, Update};
use ringleader_core::host::NodeId;
use ringleader_core::ids::Tick;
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
                    let wanted = Some(planner.pending_revision()).filter(|_| is_right && !is_pending);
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
