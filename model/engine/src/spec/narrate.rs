//! Converts a path of a [`Spec`] into a trace that shows what each step changed.

use super::asides::asides_of;
use super::checks::Demand;
use super::typed::{Culprit, JUDGING, Mode, Transition};
use super::{Spec, State, actors};
use crate::changes;
use crate::search::panics::{Panic, caught};
use ringleader_trace::{Step, Trace, VERSION};

/// The states of a run, starting with an initial state, each with the transition that led to it.
pub(super) type Path = Vec<(Transition, State)>;

impl Spec {
    /// Creates a trace of this model with the given steps.
    #[must_use]
    pub fn trace(&self, property: &str, steps: Vec<Step>) -> Trace {
        let (model, property) = (self.name.to_owned(), property.to_owned());
        Trace { version: VERSION, model, nodes: self.nodes, property, steps }
    }

    /// Replays a path given as indexes: the first selects the initial state, and each of the others
    /// selects an action. Returns `None` if one of the actions is not possible.
    pub(super) fn follow(&self, positions: &[u32], mode: Mode) -> Option<Path> {
        let (start, actions) = positions.split_first()?;
        let mut path = vec![self.model.initial(mode).into_iter().find(|it| it.0.action == *start)?];
        for &action in actions {
            let state = &path[path.len() - 1].1;
            let next = match action {
                JUDGING => self.judging(state),
                _ => {
                    self.model.successors(state, mode).into_iter().find(|it| it.0.action == action)
                }
            };
            path.push(next?);
        }
        Some(path)
    }

    /// Returns a pseudo-step that stands for evaluating the properties, if a property panics in
    /// `state`.
    pub(super) fn judging(&self, state: &State) -> Option<(Transition, State)> {
        let panics = self.panic_in_properties(state).map(|_| Culprit::Property);
        panics.is_some().then(|| {
            (Transition { panics, ..Transition::new(JUDGING, state.start) }, state.clone())
        })
    }

    fn panic_in_properties(&self, state: &State) -> Option<Panic> {
        let (own, checks) = (self.model.properties.iter().map(|it| it.2), &self.checks);
        let liveness = checks.liveness.iter().filter(|it| it.demand != Demand::Implements);
        let all = own
            .chain(liveness.flat_map(|it| it.from.into_iter().chain([it.to])))
            .chain(checks.triggers.iter().map(|it| it.1))
            .chain(checks.deadlock);
        caught(|| all.for_each(|predicate| _ = self.model.holds(state, predicate))).err()
    }

    /// Converts a path into a trace.
    pub(super) fn narrate(&self, property: &str, path: &[(Transition, State)]) -> Trace {
        let liveness = self.checks.liveness.iter().find(|it| it.name == property);
        let owed = liveness.filter(|it| it.demand == Demand::Implements).map(|it| it.to);
        let rule = self.checks.rules.iter().position(|it| *it == property).or(owed);
        let mut steps: Vec<Step> = Vec::new();
        for ((_, state), (transition, next)) in path.iter().zip(&path[1..]) {
            let mut step = self.model.step(state, transition.action, false);
            let take = || self.model.inner.take(&*state.value, transition.action);
            step.notes.extend(asides_of(|| drop(caught(take))));
            if transition.panics.is_some() {
                step.notes.extend(self.panic_of(state, transition).iter().flat_map(Panic::notes));
            } else {
                step.notes.extend(self.changes(state, next, step.node));
                step.notes
                    .extend(rule.into_iter().flat_map(|it| self.abstract_changes(it, state, next)));
            }
            steps.push(step);
        }
        if let Some((rule, last)) = owed.zip(steps.last_mut()) {
            last.notes.extend(self.describe_owed(rule, &path[path.len() - 1].1));
        }
        self.trace(property, steps)
    }

    fn panic_of(&self, state: &State, transition: &Transition) -> Option<Panic> {
        match transition.action {
            JUDGING => self.panic_in_properties(state),
            action => self.model.panic_of(state, action, Mode::FULL),
        }
    }

    fn changes(&self, state: &State, next: &State, node: u8) -> Vec<String> {
        if self.checks.is_described {
            return self.model.note(state, next).into_iter().collect();
        }
        let changes = changes::between(&format!("{state:?}"), &format!("{next:?}"));
        if self.checks.has_actors {
            changes.into_iter().filter_map(|it| actors::rewrite(it, node)).collect()
        } else {
            changes
        }
    }

    /// Describes what a step changes in the abstract model of the refinement `rule`.
    fn abstract_changes(&self, rule: usize, state: &State, next: &State) -> Vec<String> {
        let [before, after] = [state, next].map(|it| self.model.inner.project(&*it.value, rule));
        let changes = before.zip(after).map(|(before, after)| changes::between(&before, &after));
        changes.into_iter().flatten().map(|it| format!("abstractly, {it}")).collect()
    }

    /// Describes a state in a few lines.
    pub(super) fn describe(&self, state: &State) -> Vec<String> {
        let described = self.model.inner.describe(&*state.value);
        described.map_or_else(|| changes::parts(&format!("{state:?}")), |it| vec![it])
    }
}
