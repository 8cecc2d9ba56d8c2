//! Answers `reachable` queries by bounded model checking: the solver chooses each action of a run.

use crate::instance::SIZE_MAX;
use crate::obligation::Question;
use crate::prove::{FIRST_ATTEMPT, Verdict};
use crate::search::Search;
use crate::smt::Encoder;
use crate::solver::{Satisfiability, Solver};
use crate::syntax::{Action, ClaimKind, Protocol, Target};
use anyhow::Result;

impl Target {
    /// Returns the actions that a run may take at this step.
    pub(crate) fn choices<'p>(&self, protocol: &'p Protocol, step: usize) -> &'p [Action] {
        match self.actions.get(step) {
            Some(&action) => &protocol.actions[action..=action],
            None => &protocol.actions,
        }
    }
}

impl Protocol {
    /// Explains why no state satisfies a target. The cause may be that the axioms contradict each
    /// other, which rules out every state.
    fn explain_unreachable(&self, solver: &Solver, name: &str) -> Result<(Verdict, String)> {
        if !self.claims.iter().any(|it| it.kind == ClaimKind::Axiom) {
            return Ok((
                Verdict::Fails,
                format!("no run reaches `{name}`, because the invariants rule it out\n"),
            ));
        }
        let script = Encoder::script(self, Question::Consistency, None);
        Ok(if solver.ask(&script, 0, FIRST_ATTEMPT)? == Satisfiability::Unsatisfiable {
            (
                Verdict::Vacuous,
                format!("no run reaches `{name}`, because the axioms contradict each other\n"),
            )
        } else {
            (
                Verdict::Fails,
                format!(
                    "no run reaches `{name}`, because the axioms and the invariants rule it out\n"
                ),
            )
        })
    }

    /// Searches for a run that reaches a target. If `shows_run` is true, the explanation shows the
    /// run that was found.
    pub(crate) fn reach(
        &self,
        solver: &Solver,
        target: &Target,
        shows_run: bool,
    ) -> Result<(Verdict, String)> {
        let name = &target.name;
        let search =
            |steps| Search { protocol: self, solver, question: Question::Run(target, steps) };
        let mut found = search(target.steps).small()?;
        if found.is_none() {
            let script = Encoder::script(self, Question::Allowed(target), None);
            if solver.ask(&script, 0, FIRST_ATTEMPT)? == Satisfiability::Unsatisfiable {
                return self.explain_unreachable(solver, name);
            }
            found = search(target.steps).large()?;
        }
        let Some(mut instance) = found else {
            if solver.is_out_of_time() {
                return Ok((
                    Verdict::Unknown,
                    format!("the time ran out before a run reached `{name}`\n"),
                ));
            }
            let runs = if target.actions.is_empty() {
                format!("up to {} steps", target.steps)
            } else {
                "these actions".to_owned()
            };
            let text = format!(
                "no run of {runs} with up to {SIZE_MAX} elements of each sort was found that reaches `{name}`\n"
            );
            return Ok((Verdict::Unknown, text));
        };
        if !shows_run {
            return Ok((Verdict::Holds, String::new()));
        }
        let mut steps = target.steps;
        for fewer in (0..steps).filter(|_| target.actions.is_empty()) {
            if let Some(shorter) = search(fewer).first([instance.clone()])? {
                (instance, steps) = (shorter, fewer);
                break;
            }
        }
        let shown = search(steps).show(instance)?.unwrap_or_default();
        Ok((Verdict::Holds, format!("a run that reaches `{name}`:\n{shown}")))
    }
}
