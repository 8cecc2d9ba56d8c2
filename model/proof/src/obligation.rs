//! The questions that a proof asks the solver.
//!
//! The invariants hold initially, and each action preserves them. Lemmas and theorems follow from the invariants
//! within one state, so the proof that an action preserves an invariant may assume them for the state before it.
//!
//! An imported file has its own proof, which remains valid in the importing file, because further
//! axioms and guards only remove cases. The importing file therefore repeats an obligation only if
//! it adds an assignment, in that action, to state that the invariant reads.

use crate::syntax::{Action, Claim, ClaimKind, Protocol, Target};

/// A proof obligation: one of the statements that together make up a proof.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Obligation<'p> {
    pub(crate) protocol: &'p Protocol,
    pub(crate) question: Question<'p>,
}

impl Obligation<'_> {
    /// Returns the obligation's name: `initially.INVARIANT`, `ACTION.INVARIANT`, or the name of a
    /// lemma, a theorem or a `reachable` query.
    #[must_use]
    pub fn name(&self) -> String {
        let claim = self.question.goal().map_or("", |it| &self.protocol.claims[it].name);
        match (self.question, self.question.action()) {
            (Question::Run(target, _), _) => target.name.clone(),
            (Question::Initiation(_), _) => format!("initially.{claim}"),
            (_, Some(action)) => format!("{}.{claim}", action.name),
            (_, None) => claim.to_owned(),
        }
    }
}

/// One question about a protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Question<'p> {
    /// Can the invariant with this index be false in an initial state?
    Initiation(usize),
    /// Can this action make the invariant with this index false?
    Consecution(&'p Action, usize),
    /// Can the lemma or theorem with this index be false where the invariants hold?
    Consequence(usize),
    /// Do the axioms allow a state that satisfies the invariants and in which this action is
    /// enabled?
    Enabled(&'p Action),
    /// Can the claim with this index be false in any state at all?
    Substance(usize),
    /// Do the axioms have a model?
    Consistency,
    /// Does a run of at most this number of steps reach the target?
    Run(&'p Target, usize),
    /// Do the invariants allow a state in which the target's formula is true?
    Allowed(&'p Target),
}

impl<'p> Question<'p> {
    /// Returns the index of the claim that the question is about, if any.
    pub(crate) fn goal(self) -> Option<usize> {
        match self {
            Self::Initiation(goal)
            | Self::Consecution(_, goal)
            | Self::Consequence(goal)
            | Self::Substance(goal) => Some(goal),
            Self::Enabled(_) | Self::Consistency | Self::Run(..) | Self::Allowed(_) => None,
        }
    }

    pub(crate) fn action(self) -> Option<&'p Action> {
        match self {
            Self::Consecution(action, _) | Self::Enabled(action) => Some(action),
            Self::Initiation(_)
            | Self::Consequence(_)
            | Self::Substance(_)
            | Self::Consistency
            | Self::Run(..)
            | Self::Allowed(_) => None,
        }
    }
}

impl Protocol {
    /// Returns whether the proof of the claim `goal` may assume the claim `used` without becoming
    /// circular.
    pub(crate) fn may_assume(&self, goal: usize, used: usize) -> bool {
        match self.claims[used].kind {
            ClaimKind::Axiom => false,
            ClaimKind::Invariant => true,
            ClaimKind::Lemma | ClaimKind::Theorem => {
                used < goal || self.claims[goal].kind == ClaimKind::Invariant
            }
        }
    }

    fn claims_where(&self, is_meant: fn(ClaimKind) -> bool) -> impl Iterator<Item = usize> {
        (0..self.claims.len()).filter(move |&claim| is_meant(self.claims[claim].kind))
    }

    /// Returns the obligations of the protocol's own file, excluding those of the files that it
    /// imports.
    #[must_use]
    pub fn obligations(&self) -> Vec<Obligation<'_>> {
        let is_own = |claim: &usize| self.claims[*claim].file == self.file;
        let invariants = self.claims_where(|it| it == ClaimKind::Invariant);
        let initiations = invariants.filter(is_own).map(Question::Initiation);
        let consequences = self
            .claims_where(|it| matches!(it, ClaimKind::Lemma | ClaimKind::Theorem))
            .filter(is_own);
        let consecutions = self.actions.iter().flat_map(|action| self.consecutions(action));
        let questions =
            initiations.chain(consequences.map(Question::Consequence)).chain(consecutions);
        let targets = self.targets.iter().filter(|it| it.file == self.file);
        let questions = questions.chain(targets.map(|it| Question::Run(it, it.steps)));
        questions.map(|question| Obligation { protocol: self, question }).collect()
    }

    /// Finds the assignments of an action to state that a claim reads, and returns the file of
    /// each.
    fn assigning_files<'p>(&self, action: &'p Action, claim: &Claim) -> Vec<&'p str> {
        let read = self.state_read_by(&claim.body);
        action.updates.iter().filter(|it| read.contains(&it.symbol)).map(|it| &*it.file).collect()
    }

    /// Returns whether an import has already proved that this action preserves this claim, with the
    /// relevant assignments coming from the same `files`.
    fn is_imported(&self, action: &str, claim: &str, files: &[&str]) -> bool {
        self.imports.iter().any(|import| {
            let action = import.actions.iter().find(|it| it.name == action);
            let claim = import.claims.iter().find(|it| it.name == claim);
            action.zip(claim).is_some_and(|it| import.assigning_files(it.0, it.1) == files)
        })
    }

    /// Returns the obligations of one action. An invariant needs none if it reads no state that the
    /// action assigns.
    pub(crate) fn consecutions<'p>(
        &'p self,
        action: &'p Action,
    ) -> impl Iterator<Item = Question<'p>> {
        let is_affected = |claim: &usize| {
            let claim = &self.claims[*claim];
            let files = self.assigning_files(action, claim);
            !files.is_empty() && !self.is_imported(&action.name, &claim.name, &files)
        };
        let invariants = self.claims_where(|it| it == ClaimKind::Invariant);
        invariants.filter(is_affected).map(move |claim| Question::Consecution(action, claim))
    }

    /// Returns the claims that a question assumes. For an instance, `using` is ignored and all
    /// invariants are assumed, so that a counterexample satisfies all of them. Lemmas and theorems
    /// are then omitted, because the invariants imply them.
    pub(crate) fn assumptions(
        &self,
        question: Question<'_>,
        is_instance: bool,
    ) -> impl Iterator<Item = &Claim> {
        let is_assumed = move |at: usize, claim: &Claim| match question {
            Question::Initiation(_)
            | Question::Substance(_)
            | Question::Consistency
            | Question::Run(..) => false,
            Question::Allowed(_) => true,
            Question::Consecution(_, goal) | Question::Consequence(goal) if !is_instance => {
                let is_preserved = at == goal && claim.kind == ClaimKind::Invariant;
                let Claim { using, file, .. } = &self.claims[goal];
                // An imported invariant may also assume the claims of later files, because its
                // `using` had no way to name them.
                let is_later = at > goal && claim.file != *file;
                let is_named = is_later || using.as_ref().is_none_or(|it| it.contains(&at));
                is_preserved || is_named && self.may_assume(goal, at)
            }
            Question::Consecution(..) | Question::Consequence(_) | Question::Enabled(_) => {
                claim.kind == ClaimKind::Invariant
            }
        };
        let claims = self.claims.iter().enumerate();
        claims
            .filter(move |(at, it)| it.kind == ClaimKind::Axiom || is_assumed(*at, it))
            .map(|it| it.1)
    }

    /// Describes the statement that a question is meant to establish.
    pub(crate) fn describe(&self, question: Question<'_>) -> String {
        let name = |claim: usize| &self.claims[claim].name;
        match question {
            Question::Initiation(goal) => format!("`{}` holds initially", name(goal)),
            Question::Consecution(action, goal) => {
                format!("`{}` preserves `{}`", action.name, name(goal))
            }
            Question::Consequence(goal) => format!("`{}` follows from the invariants", name(goal)),
            Question::Enabled(action) => format!("`{}` is enabled in some state", action.name),
            Question::Substance(goal) => format!("`{}` rules out some state", name(goal)),
            Question::Run(target, _) => format!("a run reaches `{}`", target.name),
            Question::Allowed(target) => format!("the invariants allow `{}`", target.name),
            Question::Consistency => "the axioms have a model".to_owned(),
        }
    }
}
