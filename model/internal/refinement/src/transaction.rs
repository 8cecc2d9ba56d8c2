//! Checks that the coordinator and the rules for locks and decisions refine `protocols/transaction.proof`.
//!
//! The steps are those of the `txn-*` models. The mapping compares the states before and after a step:
//!
//! | Change in the state | Abstract action |
//! |---|---|
//! | A floor has changed | `raise_floor` |
//! | An item has a new lock | `prepare` |
//! | The primary's group has evaluated a proposal | `commit`, or `abort` unless a commit record remains |
//! | A lock is gone | `apply` if the item was written, otherwise `discard` |
//! | A commit record is gone | `forget` |
//! | A coordinator proposes a commit | `propose` |
//! | A coordinator settles on an abort | `give_up` or `reject` |

use crate::report::Finding;
use crate::search::{Finite, Subject, explore, walk};
use anyhow::{Result, ensure};
use ringleader_database_models::transaction::{Action, Entry, State, TwoPhase, id};
use ringleader_engine::Model;
use ringleader_engine::search::random::Random;
use ringleader_proof::{Protocol, Structure};
use ringleader_protocols::transaction::{Coordinator, Decision, Step};
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub(crate) static PROTOCOL: LazyLock<Protocol> = LazyLock::new(|| {
    Protocol::parse(include_str!("../protocols/transaction.proof"))
        .expect("the tests parse this source")
});

/// The number of items in a walk, each in its own group.
pub(crate) const PARTICIPANTS: usize = 7;
/// The maximum number of transactions in a model or a walk.
const TRANSACTIONS: usize = 3;
/// The number of steps that a walk proposes.
const LENGTH: usize = 1_500;

pub(crate) fn check_edges(model: &Entry) -> Finding {
    explore(&mut Transactions { model: model.model, coverage: BTreeSet::new() }, model.states)
}

pub(crate) fn check_walk(seed: u64) -> Finding {
    let random = &mut Random::new(seed);
    let model = TwoPhase::<PARTICIPANTS>::apart(TRANSACTIONS);
    // Choose how rare faults and rival transactions are. If they were always frequent, hardly any
    // transaction would prepare all seven items.
    let [faults, rivals] = [(); 2].map(|()| [1, 10, 100][random.below(3)]);
    let first = random.below(TRANSACTIONS);
    walk(
        &mut Transactions { model, coverage: BTreeSet::new() },
        (random, LENGTH),
        |subject, state, random| {
            let actions = subject.steps(state);
            let action = actions[random.below(actions.len())];
            // Allow faults freely just before a commit is decided, because that short window is the
            // most interesting time for one.
            let proposes = |it: Coordinator| it.step() == Step::Decide(Decision::Commit);
            let rarity = if state.0.transactions().any(|it| it.0.is_some_and(proposes)) {
                1
            } else if let Action::Step { transaction, .. } = action {
                let is_running = state.0.transactions().nth(first).is_some_and(|it| it.0.is_some());
                if transaction != first && is_running { rivals } else { 1 }
            } else if matches!(
                action,
                Action::TimeOut { .. } | Action::Crash { .. } | Action::Recover { .. }
            ) {
                faults
            } else {
                1
            };
            (random.below(rarity) == 0).then_some(action)
        },
    )
}

/// The structure in which every transaction has all `ITEMS` items as its parts.
struct Instance<const ITEMS: usize>;

impl<const ITEMS: usize> Structure for Instance<ITEMS> {
    fn size(&self, sort: &str) -> u64 {
        match sort {
            "item" => ITEMS as u64,
            "transaction" => TRANSACTIONS as u64,
            _ => id(TRANSACTIONS).number,
        }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        let transaction = usize::try_from(arguments[0]).expect("there are few transactions");
        match name {
            "is_part" => 1,
            "primary" => State::<ITEMS>::item_of(transaction, 0) as u64,
            "number_of" => id(transaction).number,
            _ => panic!("the abstract two-phase commit has no constant `{name}`"),
        }
    }
}

struct Transactions<const ITEMS: usize> {
    model: TwoPhase<ITEMS>,
    coverage: BTreeSet<&'static str>,
}

/// One step of the model, for which the matching abstract actions are being taken.
struct Edge<'a, const ITEMS: usize> {
    before: &'a State<ITEMS>,
    after: &'a State<ITEMS>,
    state: ringleader_proof::State,
    coverage: &'a mut BTreeSet<&'static str>,
}

/// Returns the transaction that holds the lock on an item.
fn holder<const ITEMS: usize>(state: &State<ITEMS>, item: usize) -> Option<u64> {
    let lock = state.item(item).0?;
    (0..TRANSACTIONS).find(|it| id(*it) == lock.transaction).map(|it| it as u64)
}

impl<const ITEMS: usize> Edge<'_, ITEMS> {
    fn is(&self, name: &str, argument: u64) -> bool {
        PROTOCOL.value(&self.state, &Instance::<ITEMS>, name, &[argument]) == 1
    }

    fn abstract_holder(&self, item: u64) -> Option<u64> {
        self.is("is_locked", item)
            .then(|| PROTOCOL.value(&self.state, &Instance::<ITEMS>, "holder", &[item]))
    }

    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.coverage.insert(action);
        PROTOCOL.step(&mut self.state, &Instance::<ITEMS>, action, arguments)
    }

    fn follow(&mut self, action: Action) -> Result<()> {
        for (item, at) in (0..).zip(0..ITEMS) {
            let floor = self.after.item(at).2;
            if floor != self.before.item(at).2 {
                self.step("raise_floor", &[item, floor.0])?;
            }
            if let Some(new) =
                holder(self.after, at).filter(|it| Some(*it) != holder(self.before, at))
            {
                self.step("prepare", &[new, item])?;
            }
        }
        self.follow_decision(action)?;
        for (item, at) in (0..).zip(0..ITEMS) {
            let is_written = self.after.item(at).1 != self.before.item(at).1;
            if let Some(old) = holder(self.before, at).filter(|_| holder(self.after, at).is_none())
            {
                if self.abstract_holder(item).is_some() {
                    self.step(if is_written { "apply" } else { "discard" }, &[old, item])?;
                }
                let is_applied =
                    PROTOCOL.value(&self.state, &Instance::<ITEMS>, "applied", &[old, item]) == 1;
                ensure!(is_applied == is_written, "item {item} is finished against the decision");
            }
            ensure!(
                self.abstract_holder(item) == holder(self.after, at),
                "item {item} has the wrong lock"
            );
        }
        for (transaction, (coordinator, has_record)) in (0..).zip(self.after.transactions()) {
            if self.is("has_record", transaction) && !has_record {
                self.step("forget", &[transaction])?;
            }
            ensure!(
                self.is("has_record", transaction) == has_record,
                "a commit record appears without a commit"
            );
            coordinator.map_or(Ok(()), |it| self.follow_coordinator(transaction, it))?;
        }
        self.after
            .recovery()
            .map_or(Ok(()), |(transaction, it)| self.check_recovery(transaction as u64, it))
    }

    /// Takes `commit` or `abort` if the step has evaluated a proposal.
    fn follow_decision(&mut self, action: Action) -> Result<()> {
        let own = |state: &State<ITEMS>, transaction| state.transactions().nth(transaction);
        let actor = if let Action::Step { transaction, .. } = action {
            own(self.before, transaction).and_then(|it| Some((transaction, it.0?)))
        } else {
            self.before.recovery().filter(|_| matches!(action, Action::RecoveryStep { .. }))
        };
        let Some((transaction, _)) = actor.filter(|it| matches!(it.1.step(), Step::Decide(_)))
        else {
            return Ok(());
        };
        let has_record = |state| own(state, transaction).is_some_and(|it| it.1);
        match (has_record(self.before), has_record(self.after)) {
            (false, true) => self.step("commit", &[transaction as u64]),
            (_, false) => self.step("abort", &[transaction as u64]),
            (true, true) => Ok(()),
        }
    }

    fn follow_coordinator(&mut self, transaction: u64, coordinator: Coordinator) -> Result<()> {
        if coordinator.step() == Step::Decide(Decision::Commit) && !self.is("proposed", transaction)
        {
            self.step("propose", &[transaction])?;
        }
        if coordinator.decision() == Some(Decision::Abort) && !self.is("failed", transaction) {
            self.step(
                if self.is("proposed", transaction) { "reject" } else { "give_up" },
                &[transaction],
            )?;
        }
        self.check_belief(transaction, coordinator)
    }

    fn check_recovery(&self, transaction: u64, recovery: Coordinator) -> Result<()> {
        ensure!(recovery.step() != Step::Decide(Decision::Commit), "recovery proposes a commit");
        self.check_belief(transaction, recovery)
    }

    /// Checks that the abstract state supports the decision that a coordinator reports to its
    /// client and to the groups.
    fn check_belief(&self, transaction: u64, coordinator: Coordinator) -> Result<()> {
        let Some(decision) = coordinator.decision() else { return Ok(()) };
        let backing = if decision == Decision::Commit { "may_commit" } else { "may_abort" };
        ensure!(
            self.is(backing, transaction),
            "a coordinator settles on {decision:?} without `{backing}`"
        );
        Ok(())
    }
}

impl<const ITEMS: usize> Subject for Transactions<ITEMS> {
    type State = (State<ITEMS>, ringleader_proof::State);
    type Step = Action;

    fn initial(&self) -> Self::State {
        (self.model.init_states().remove(0), PROTOCOL.initial())
    }

    fn take(
        &mut self,
        (before, state): &Self::State,
        action: &Action,
    ) -> Result<Option<Self::State>> {
        let Some(after) = self.model.next_state(before, *action) else { return Ok(None) };
        let mut edge =
            Edge { before, after: &after, state: state.clone(), coverage: &mut self.coverage };
        edge.follow(*action)?;
        let state = edge.state;
        Ok(Some((after, state)))
    }

    fn describe(&self, (state, _): &Self::State, action: &Action) -> String {
        let coordinator = if let Action::Step { transaction, .. } = *action {
            state.transactions().nth(transaction).and_then(|it| it.0)
        } else {
            state
                .recovery()
                .filter(|_| matches!(action, Action::RecoveryStep { .. }))
                .map(|it| it.1)
        };
        coordinator
            .map_or_else(|| format!("{action:?}"), |it| format!("{action:?}: {:?}", it.step()))
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.coverage.clone()
    }
}

impl<const ITEMS: usize> Finite for Transactions<ITEMS> {
    type Key = State<ITEMS>;

    fn steps(&self, (state, _): &Self::State) -> Vec<Action> {
        let mut actions = Vec::new();
        self.model.actions(state, &mut actions);
        actions
    }

    fn key(&self, (state, _): &Self::State) -> State<ITEMS> {
        state.clone()
    }
}
