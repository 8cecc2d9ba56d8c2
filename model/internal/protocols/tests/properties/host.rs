//! Tests of a registry that receives the peer lists of one group late, repeatedly and in any order,
//! with restarts in between.

use proptest::prelude::*;
use ringleader_core::group::Membership;
use ringleader_core::ids::ReplicaId;
use ringleader_protocols::host::{
    GroupId, InitialConfig, Member, NodeId, Origin, PeerList, Registry,
};
use std::collections::BTreeSet;

const GROUP: GroupId = GroupId::FIRST_PARTITION;
const NODE: NodeId = NodeId(1);
const STORE: u64 = 7;

/// Builds a series of peer lists. Each list keeps this node, drops it, or adds it again with its
/// own store or with another store.
fn history(changes: &[u8]) -> Vec<PeerList> {
    let mut own = Some(Member::new(ReplicaId(1), NODE, STORE, 1));
    let next = |(version, change)| {
        let added = |store| Some(Member::new(ReplicaId(1), NODE, store, version));
        own = [own, None, added(STORE), added(STORE + 1)][usize::from(change)];
        let other = Member::new(ReplicaId(0), NodeId(0), STORE, 0);
        PeerList::new(version, [other].into_iter().chain(own).collect())
    };
    (1..).zip([0].into_iter().chain(changes.iter().copied())).map(next).collect()
}

proptest! {
    #[test]
    fn a_replica_starts_once_and_only_in_its_store(
        changes in prop::collection::vec(0..4_u8, 0..8),
        steps in prop::collection::vec((any::<prop::sample::Index>(), 0..4_u8), 0..40),
    ) {
        let lists = history(&changes);
        let initial_config = InitialConfig::new(GROUP, lists[0].clone(), Membership::default());
        let (mut registry, mut started) = (Registry::recover(NODE, STORE, 0, []), BTreeSet::new());
        for (index, kind) in steps {
            let (list, before) = (index.get(&lists), registry.clone());
            let starts = match kind {
                0 => registry.fork(&initial_config),
                1 => {
                    let stored = registry.entry(GROUP).map(|entry| (GROUP, entry.clone()));
                    prop_assert_eq!(&Registry::recover(NODE, STORE, 0, stored), &registry);
                    false
                }
                _ => {
                    let assigned = registry.assign(GROUP, list, kind == 3).unwrap_or_default();
                    prop_assert_eq!(assigned.changes, registry != before);
                    let again = registry.clone().assign(GROUP, list, kind == 3).unwrap_or_default();
                    prop_assert!(!again.changes, "repeating a call changes nothing");
                    assigned.creates
                }
            };
            let Some(record) = registry.record(GROUP) else { continue };
            prop_assert_eq!(starts, before.record(GROUP).is_none_or(|it| it.seat != record.seat));
            prop_assert!(!starts || started.insert(record.seat), "REGISTRY-1");
            prop_assert_eq!(record.roster.on_node(NODE).map(|it| it.store), Some(STORE), "REGISTRY-2");
            let may_campaign =
                matches!(record.origin, Origin::Empty(first) if first.voters.contains(record.seat.slot));
            prop_assert!(!may_campaign, "REGISTRY-3");
            let sender = lists[0].members[0];
            for addressee in lists.iter().filter_map(|list| list.on_node(NODE)).map(Member::peer_id) {
                let admission = record.admit(sender.node, sender.peer_id(), addressee, 1);
                prop_assert_eq!(admission.delivers, addressee == record.seat, "REGISTRY-4");
            }
        }
    }
}
