//! The methods of [`Builder`] that require a model to refine another model.

use super::checks::{Demand, Liveness};
use super::typed::{EachStep, Rule};
use super::{Builder, Fairness};
use stateright::{Expectation, Model};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

impl<M> Builder<M>
where
    M: Model<State: Hash + Debug + Send + Sync, Action: Debug> + Send + Sync + 'static,
{
    /// Requires that this model refines `other` under the refinement mapping `map`. Each initial
    /// state must map to an initial state of `other`. Each step must map to a step of `other`, or
    /// leave the mapped state unchanged.
    ///
    /// Every invariant of `other` then holds for the mapped states. Liveness does not carry over in
    /// the same way, because a model that does nothing refines every other model. Each `eventually`
    /// property `P` of `other` is therefore checked on the mapped states, under the name `NAME/P`.
    pub fn refines<A>(
        self,
        name: &'static str,
        other: A,
        map: impl Fn(&M, &M::State) -> A::State + Send + Sync + 'static,
    ) -> Self
    where
        A: Model<State: PartialEq + Debug> + Send + Sync + 'static,
    {
        self.add_refinement(name, &Arc::new((other, map)))
    }

    /// Like [`Self::refines`], but also requires that every fair run maps to a run of `other` that
    /// is fair under `fairness`. That second property is called `NAME/FAIRNESS`. Together, the two
    /// properties correspond to `Spec => Other!Spec` in TLA+, so every liveness property that
    /// `other` has under this fairness holds for the mapped states.
    pub fn refines_fairly<A>(
        self,
        name: &'static str,
        other: A,
        map: impl Fn(&M, &M::State) -> A::State + Send + Sync + 'static,
        fairness: impl Fn(&A::Action) -> Fairness + Send + Sync + 'static,
    ) -> Self
    where
        A: Model<State: PartialEq + Debug, Action: Debug> + Send + Sync + 'static,
    {
        let (shared, rule) = (Arc::new((other, map)), self.typed.rules.len());
        let mut builder = self.add_refinement(name, &shared);
        let list =
            move |model: &M, state: &M::State, next: Option<&M::State>, each: EachStep<'_>| {
                let (other, map) = &*shared;
                let (before, wanted) = (map(model, state), next.map(|it| map(model, it)));
                // A step consumes its action, so the actions are listed twice.
                let (mut actions, mut copies) = (Vec::new(), Vec::new());
                other.actions(&before, &mut actions);
                other.actions(&before, &mut copies);
                for (action, copy) in actions.into_iter().zip(&copies) {
                    let after = other.next_state(&before, action).filter(|it| *it != before);
                    if after.is_some() && (wanted.is_none() || after == wanted) {
                        each(fairness(copy), copy);
                    }
                }
            };
        builder.typed.rules[rule].abstract_steps = Some(Box::new(list));
        let name = part_of(builder.name(name), FAIRNESS);
        let demand = Demand::Implements;
        builder.checks.liveness.push(Liveness {
            name,
            demand,
            from: None,
            to: rule,
            needs_pending: false,
        });
        builder
    }

    fn add_refinement<A, F>(mut self, name: &'static str, shared: &Arc<(A, F)>) -> Self
    where
        A: Model<State: PartialEq + Debug> + Send + Sync + 'static,
        F: Fn(&M, &M::State) -> A::State + Send + Sync + 'static,
    {
        let name = self.name(name);
        let [for_steps, for_start, for_notes] = [(); 3].map(|()| Arc::clone(shared));
        self.checks.rules.push(name);
        self.typed.rules.push(Rule {
            judge: Box::new(move |model, before, _, after| {
                let (other, map) = &*for_steps;
                let (before, after) = (map(model, before), map(model, after));
                (before != after).then(|| other.next_states(&before).contains(&after))
            }),
            initially: Some(Box::new(move |model, state| {
                for_start.0.init_states().contains(&for_start.1(model, state))
            })),
            project: Some(Box::new(move |model, state| format!("{:?}", for_notes.1(model, state)))),
            abstract_steps: None,
        });
        for property in
            shared.0.properties().into_iter().filter(|it| it.expectation == Expectation::Eventually)
        {
            let (shared, holds) = (Arc::clone(shared), property.condition);
            let to = self
                .typed
                .register(Box::new(move |model, state| holds(&shared.0, &shared.1(model, state))));
            let (name, demand) = (part_of(name, property.name), Demand::Eventually);
            self.checks.liveness.push(Liveness {
                name,
                demand,
                from: None,
                to,
                needs_pending: false,
            });
        }
        self
    }
}

/// The name suffix of the property that [`Builder::refines_fairly`] adds.
const FAIRNESS: &str = "FAIRNESS";

/// Returns the name of a refinement's liveness property. Reports hold `&'static str`, so the name
/// is leaked.
fn part_of(refinement: &str, part: &str) -> &'static str {
    format!("{refinement}/{part}").leak()
}

/// Returns the names of the liveness properties that a refinement of `other` adds. Includes the
/// fairness property if `is_fair` is set.
#[must_use]
pub fn liveness_of_refinement<A: Model>(name: &str, other: &A, is_fair: bool) -> Vec<&'static str> {
    let own = other.properties().into_iter().filter(|it| it.expectation == Expectation::Eventually);
    own.map(|it| it.name).chain(is_fair.then_some(FAIRNESS)).map(|it| part_of(name, it)).collect()
}
