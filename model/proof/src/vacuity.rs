//! Recognizes a proof that holds only because its protocol says nothing or does nothing.

use crate::counterexample::{SIZE_MAX, Search};
use crate::obligation::Question;
use crate::prove::first_result;
use crate::smt::Encoder;
use crate::solver::{Answer, Solver};
use crate::syntax::{Action, Claim, ClaimKind, Expression, File, Operator, Protocol};
use anyhow::Result;
use std::time::Duration;

/// The time for one question about dead actions. A solver rarely refutes a quantified formula, so each action that is
/// alive may cost this once.
const TIME_LIMIT: Duration = Duration::from_millis(300);

/// Returns invariants of which each would show that an action is never enabled. They bear the action's name.
fn reasons_to_be_dead(action: &Action, file: &File) -> Vec<Claim> {
    let guards = || action.guards.iter().map(|it| it.formula.clone());
    let both = |left, right| Expression::Binary(Operator::And, Box::new([left, right]));
    // "The flag is never set" is often inductive where "the guards are never all true" is not.
    let flags =
        guards().filter(|it| action.guards.len() > 1 && matches!(it, Expression::Apply(..)));
    let never = |condition| Claim {
        kind: ClaimKind::Invariant,
        name: action.name.clone(),
        variables: action.parameters.clone(),
        body: Expression::Not(Box::new(condition)),
        measure: Vec::new(),
        using: None,
        file: file.clone(),
    };
    guards().reduce(both).into_iter().chain(flags).map(never).collect()
}

impl Protocol {
    /// Says why a proof whose obligations hold is vacuous, if it is.
    pub(crate) fn vacuity(&self, solver: &Solver) -> Result<Option<String>> {
        if self.results().is_empty() || self.actions.is_empty() {
            return Ok(Some(
                "the protocol needs an action, and an invariant or a theorem\n".to_owned(),
            ));
        }
        let enabled = self.actions.iter().map(Question::Enabled);
        // A theorem about constants alone has to follow from the axioms.
        let reads_state = |claim: &usize| !self.state_read_by(&self.claims[*claim].body).is_empty();
        let is_invariant = |claim: &usize| self.claims[*claim].kind == ClaimKind::Invariant;
        let results = self.result_indexes().filter(|it| is_invariant(it) || reads_state(it));
        let questions = [Question::Consistency].into_iter().chain(enabled);
        let questions: Vec<_> = questions.chain(results.map(Question::Substance)).collect();
        let missing = first_result(&questions, solver.threads, |&question| {
            let size = Search { protocol: self, solver, question }.least_size()?;
            Ok(size.is_none().then(|| self.describe(question)))
        })?;
        if let Some(claim) = missing {
            return Ok(Some(format!(
                "no instance with up to {SIZE_MAX} elements of each sort shows that {claim}\n"
            )));
        }
        let dead = self.dead_actions(solver)?;
        Ok((!dead.is_empty()).then(|| format!("no run ever enables `{}`\n", dead.join("`, `"))))
    }

    /// Returns the names of the actions that are disabled initially, and that no other action can enable.
    ///
    /// The invariants may allow a state that enables such an action, although no run reaches that state. This assumes
    /// every reason for an action to be dead, and drops each for which induction fails, until the rest is inductive
    /// (the Houdini algorithm). So every action in the result is dead, but a dead action may be missing.
    fn dead_actions(&self, solver: &Solver) -> Result<Vec<&str>> {
        let mut reasons: Vec<Claim> =
            self.actions.iter().flat_map(|it| reasons_to_be_dead(it, &self.file)).collect();
        loop {
            let is_dead = |name: &str| reasons.iter().any(|it| it.name == name);
            let mut extended = self.clone();
            extended.claims.extend(reasons.iter().cloned());
            let goals = self.claims.len()..extended.claims.len();
            let alive = self.actions.iter().filter(|it| !is_dead(&it.name));
            let mut questions: Vec<_> = goals.clone().map(Question::Initiation).collect();
            questions.extend(alive.flat_map(|it| extended.consecutions(it)));
            let mut kept = Vec::new();
            for (goal, reason) in goals.zip(&reasons) {
                let own: Vec<_> = questions.iter().filter(|it| it.goal() == Some(goal)).collect();
                let failure = first_result(&own, solver.threads, |&&question| {
                    let script = Encoder::script(&extended, question, None);
                    Ok((solver.ask(&script, 0, TIME_LIMIT)? != Answer::Unsatisfiable).then_some(()))
                })?;
                kept.extend(failure.is_none().then(|| reason.clone()));
            }
            if kept.len() == reasons.len() {
                return Ok(self.actions().filter(|it| is_dead(it)).collect());
            }
            reasons = kept;
        }
    }
}
