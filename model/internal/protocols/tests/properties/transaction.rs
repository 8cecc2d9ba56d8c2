//! Tests of a coordinator with up to 128 parts whose groups answer in any order, and of the abort
//! floor under any sequence of decisions.

use proptest::prelude::*;
use ringleader_protocols::transaction::{
    Coordinator, Decision, Floor, Lock, Parts, Step, TransactionId,
};

const GROUPS: [usize; 5] = [0, 1, 2, 3, 4];

proptest! {
    #[test]
    fn every_part_is_finished_once_with_the_decision(
        owners in prop::collection::vec(0..GROUPS.len(), 1..=Parts::MAX),
        order in Just(GROUPS).prop_shuffle(),
        refusing in prop::option::of(0..GROUPS.len()),
        is_taken_over: bool,
    ) {
        let owned_by = |group| (0..owners.len()).filter(|part| owners[*part] == group).collect::<Parts>();
        let order: Vec<_> = order.into_iter().filter(|group| owners.contains(group)).collect();
        let mut coordinator = Coordinator::begin(owners.len());
        for &group in &order {
            prop_assert!(matches!(coordinator.step(), Step::Prepare(_)), "it awaits every group");
            coordinator.prepared(owned_by(group), refusing != Some(group));
        }
        let is_refused = refusing.is_some_and(|group| order.contains(&group));
        let decision = if is_refused || is_taken_over { Decision::Abort } else { Decision::Commit };
        let mut finished = Vec::new();
        if !is_refused {
            prop_assert_eq!(coordinator.step(), Step::Decide(Decision::Commit));
            coordinator.decided(decision, owned_by(owners[0]));
            finished.extend(owned_by(owners[0]).iter());
        }
        for &group in order.iter().rev() {
            let Step::Finish(waiting, given) = coordinator.step() else { break };
            prop_assert_eq!(given, decision, "TXN-1");
            finished.extend(waiting.iter().filter(|part| owners[*part] == group));
            coordinator.finished(owned_by(group));
        }
        finished.sort_unstable();
        prop_assert_eq!(finished, (0..owners.len()).collect::<Vec<_>>());
        let last = if decision == Decision::Commit { Step::Forget } else { Step::Done };
        prop_assert_eq!((coordinator.step(), coordinator.decision()), (last, Some(decision)));
    }

    /// Each generated step is either the single prepare of a transaction's primary, or a proposed
    /// decision.
    #[test]
    fn a_primary_never_changes_its_decision(
        steps in prop::collection::vec((1..6_u64, 0..3_u8), 0..40),
    ) {
        let (mut floor, mut lock) = (Floor::default(), None);
        let (mut is_prepared, mut decisions) = ([false; 6], [None; 6]);
        for (number, kind) in steps {
            let (id, at) = (TransactionId::new(number, 0), usize::try_from(number).unwrap());
            if kind == 0 {
                if !std::mem::replace(&mut is_prepared[at], true) && floor.admits(id) {
                    lock = lock.or(Some(Lock::new(id, true)));
                }
                continue;
            }
            let proposal = if kind == 1 { Decision::Commit } else { Decision::Abort };
            let decision;
            (decision, floor) = floor.decide(id, proposal, lock, decisions[at] == Some(Decision::Commit));
            lock.take_if(|lock| lock.is_held_by(id));
            prop_assert_eq!(*decisions[at].get_or_insert(decision), decision, "TXN-1");
        }
    }
}
