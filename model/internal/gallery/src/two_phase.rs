//! Two-phase commit, after Gray and Lamport, "Consensus on Transaction Commit" (2006).
//!
//! Resource managers (RMs) prepare or abort. The transaction manager commits once it has heard that all are prepared,
//! and may abort until then. No message is ever removed, so the state says only which were sent.

use ringleader_engine::spec::Builder;
use ringleader_engine::{Assumption, Fairness, Model, Property, Spec};

/// The protocol, with the given number of RMs.
#[derive(Clone)]
pub struct TwoPhase(pub usize);

/// The progress of an RM or the manager. The manager is never `Prepared`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    Working,
    Prepared,
    Committed,
    Aborted,
}
use Stage::{Aborted, Committed, Prepared, Working};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Rm {
    stage: Stage,
    has_voted: bool,
    /// Whether the manager has received the vote.
    is_counted: bool,
}

/// The state of all processes. The manager sends its decision in the step that makes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    rms: Vec<Rm>,
    manager: Stage,
}

/// A step of the manager, or of the RM with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say what happens")]
pub enum Action {
    Prepare(usize),
    Refuse(usize),
    Learn(usize),
    CountVote(usize),
    Commit,
    Abort,
}

impl Model for TwoPhase {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let rm = Rm { stage: Working, has_voted: false, is_counted: false };
        vec![State { rms: vec![rm; self.0], manager: Working }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let is_open = state.manager == Working;
        actions.extend(is_open.then_some(Action::Abort));
        actions.extend(
            (is_open && state.rms.iter().all(|it| it.is_counted)).then_some(Action::Commit),
        );
        for (number, rm) in state.rms.iter().enumerate() {
            if rm.stage == Working {
                actions.extend([Action::Prepare(number), Action::Refuse(number)]);
            }
            actions.extend((is_open && rm.has_voted).then_some(Action::CountVote(number)));
            actions.extend((!is_open).then_some(Action::Learn(number)));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Prepare(rm) => (next.rms[rm].stage, next.rms[rm].has_voted) = (Prepared, true),
            Action::Refuse(rm) => next.rms[rm].stage = Aborted,
            Action::Learn(rm) => next.rms[rm].stage = state.manager,
            Action::CountVote(rm) => next.rms[rm].is_counted = true,
            Action::Commit => next.manager = Committed,
            Action::Abort => next.manager = Aborted,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("CONSISTENT", |_, it: &State| !(it.has(Committed) && it.has(Aborted))),
            Property::sometimes("a commit", |_, it: &State| it.has(Committed)),
        ]
    }
}

impl State {
    fn has(&self, stage: Stage) -> bool {
        self.rms.iter().any(|it| it.stage == stage)
    }

    /// Returns whether an RM has committed, and whether it has aborted.
    #[must_use]
    pub fn outcome(&self, rm: usize) -> (bool, bool) {
        (self.rms[rm].stage == Committed, self.rms[rm].stage == Aborted)
    }

    fn is_decided(&self, rm: usize) -> bool {
        self.rms[rm].stage >= Committed
    }
}

/// The problem that the protocol solves, without a manager or messages. An action moves one RM to a stage.
struct TransactionCommit(usize);

impl Model for TransactionCommit {
    type State = Vec<Stage>;
    type Action = (usize, Stage);

    fn init_states(&self) -> Vec<Vec<Stage>> {
        vec![vec![Working; self.0]]
    }

    fn actions(&self, rms: &Vec<Stage>, actions: &mut Vec<(usize, Stage)>) {
        let can_commit = rms.iter().all(|it| matches!(it, Prepared | Committed));
        for (rm, &stage) in rms.iter().enumerate() {
            actions.extend((stage == Working).then_some((rm, Prepared)));
            actions.extend((stage == Prepared && can_commit).then_some((rm, Committed)));
            actions
                .extend((stage < Committed && !rms.contains(&Committed)).then_some((rm, Aborted)));
        }
    }

    fn next_state(&self, rms: &Vec<Stage>, (rm, stage): (usize, Stage)) -> Option<Vec<Stage>> {
        let mut next = rms.clone();
        next[rm] = stage;
        Some(next)
    }
}

fn spec(name: &'static str, question: &'static str, rms: usize) -> Builder<TwoPhase> {
    Spec::new(name, question, TwoPhase(rms))
        .subject("two-phase commit")
        .bounds(format!("{rms} RMs"))
}

/// Checks that the protocol implements transaction commit. Lamport reports the same number of
/// states for six RMs.
#[must_use]
pub fn safe() -> Spec {
    spec("2pc", "whether all RMs decide alike", 6)
        .refines("COMMIT", TransactionCommit(6), |_, it| it.rms.iter().map(|rm| rm.stage).collect())
        .always_step("FINAL", |_, before, _, after| {
            before.manager == Working || after.manager == before.manager
        })
        .deadlock_free(|model, it| (0..model.0).all(|rm| it.is_decided(rm)))
        .states(50_816)
        .build()
}

/// Checks the protocol with symmetry reduction. The RMs are interchangeable, so a state with sorted
/// RMs represents all of its permutations. The model trusts that, because a search of all
/// permutations, which would confirm it, has tens of millions of states.
#[must_use]
pub fn symmetric() -> Spec {
    let sorted = |state: &State| {
        let mut state = state.clone();
        state.rms.sort_unstable();
        state
    };
    spec("2pc-symmetric", "the same with more RMs, up to their names", 10)
        .symmetry(sorted)
        .trust(Assumption::Symmetry)
        .states(3_300)
        .build()
}

/// Checks that every RM decides if no process stops.
#[must_use]
pub fn terminates() -> Spec {
    spec("2pc-terminates", "whether every RM decides", 3)
        .for_each(0..3, |spec, rm| spec.eventually("DECIDES", move |_, it| it.is_decided(rm)))
        .fairness(|action| Fairness::weak(action))
        .states(288)
        .build()
}

/// Shows the flaw that the paper sets out to remove: a prepared RM waits forever if the manager
/// stops.
#[must_use]
pub fn blocks() -> Spec {
    spec("2pc-blocks", "whether a prepared RM decides although the manager may stop", 3)
        .leads_to("NON-BLOCKING", |_, it| it.rms[0].stage == Prepared, |_, it| it.is_decided(0))
        .fairness(|action| match action {
            Action::Prepare(_) | Action::Refuse(_) | Action::Learn(_) => Fairness::weak(action),
            Action::CountVote(_) | Action::Commit | Action::Abort => Fairness::NONE,
        })
        .expect("NON-BLOCKING")
        .build()
}
