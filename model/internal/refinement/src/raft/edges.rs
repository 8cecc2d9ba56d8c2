//! Checks the refinement on every edge (state transition) of the Raft models.

use super::mapping::{Mapping, Run};
use super::{node, production};
use crate::report::Finding;
use crate::search::{Finite, Subject, explore_within};
use anyhow::Result;
use ringleader_catalog::protocols::Entry;
use ringleader_catalog::protocols::group::GroupProtocol;
use ringleader_catalog::protocols::group::catalog::{self, features, ladder};
use ringleader_catalog::protocols::group::describe::describe_step;
use ringleader_database_models::production::Observed;
use ringleader_engine::Model;
use ringleader_engine::check::Listed;
use ringleader_world::{Action, State, World};
use std::collections::BTreeSet;

/// A model whose edges are checked.
pub(crate) enum RaftModel {
    OfChecker(Box<Entry>),
    WithServerOptions(Observed),
}

/// The factor by which a model with the server's options may exceed the limit on states. Such a
/// model has few edges per state.
pub(crate) const SERVER_OPTIONS_FACTOR: usize = 2;

/// The generated models are many, so their limit on states is lower by this factor.
const GENERATED_DIVISOR: usize = 10;

/// The typical ratio of a model's unreduced number of states to its pinned number. A refinement
/// check needs every edge, so it explores a model without reductions.
const REDUCTION_TYPICAL: usize = 4;
/// The highest plausible ratio of a model's unreduced number of states to its pinned number. A
/// model that exceeds it is assumed to be infinite.
const REDUCTION_MAX: usize = 50;

/// Returns the safety models with at most `states_max` states, with their names. Models with disk
/// loss are excluded, because the proved protocol does not cover it.
pub(crate) fn models(states_max: usize) -> Vec<(&'static str, RaftModel)> {
    let is_covered = |it: &Entry| {
        !it.spec().properties().iter().any(|name| name.starts_with("PROGRESS"))
            && it.world().protocol().mortal == 0
    };
    let mut generated = features::proved();
    generated.retain(|it| it.pinned <= states_max / GENERATED_DIVISOR);
    let tiers =
        [generated, catalog::quick(), ladder::quick(), catalog::standard(), ladder::standard()];
    let is_small = |states: usize| (1..=states_max).contains(&states);
    let size = |it: &Entry| it.pinned * if it.is_reduced() { REDUCTION_TYPICAL } else { 1 };
    let of_checker = tiers.into_iter().flatten().filter(|it| is_small(size(it)) && is_covered(it));
    let of_checker = of_checker.map(|it| (size(&it), it.name, RaftModel::OfChecker(it.into())));
    let others = Observed::catalog()
        .into_iter()
        .filter(|it| is_small(it.states.div_ceil(SERVER_OPTIONS_FACTOR)));
    let others = others.map(|it| (it.states, it.name, RaftModel::WithServerOptions(it)));
    let mut all: Vec<_> = of_checker.chain(others).collect();
    all.sort_by_key(|it| it.0);
    all.into_iter().map(|(_, name, model)| (name, model)).collect()
}

pub(crate) fn check(model: &RaftModel) -> Finding {
    match model {
        RaftModel::OfChecker(entry) => {
            let world = entry.world();
            let most = entry.pinned * if entry.is_reduced() { REDUCTION_MAX } else { 1 };
            explore_within(
                &mut Edges { mapping: node::mapping_for(world.protocol()), world },
                entry.pinned..=most,
            )
        }
        RaftModel::WithServerOptions(model) => production::check(model),
    }
}

struct Edges {
    world: World<GroupProtocol>,
    mapping: Mapping,
}

impl Subject for Edges {
    /// The world's state and the abstract state. The replicas keep their ids along a path, as the
    /// abstract state requires, so symmetry reduction applies only to the key.
    type State = (State, Run);
    type Step = Action;

    fn initial(&self) -> Self::State {
        (self.world.init_states().remove(0), self.mapping.initial())
    }

    fn take(&mut self, (state, run): &Self::State, action: &Action) -> Result<Option<Self::State>> {
        let Some(next) = self.world.successor(state, action) else { return Ok(None) };
        let (mut run, nodes) = (run.clone(), self.world.nodes_of(state));
        let environment = (self.world.protocol(), self.world.fsync_of(state, action));
        for (id, node_event) in self.world.node_events(state, action) {
            node::step(
                (&mut self.mapping, &mut run),
                environment,
                nodes[usize::from(id.0)],
                &node_event,
            )?;
        }
        Ok(Some((next, run)))
    }

    fn describe(&self, (state, _): &Self::State, action: &Action) -> String {
        let node_events = self.world.node_events(state, action).into_iter();
        node_events
            .map(|(id, it)| describe_step(self.world.protocol(), id, &it))
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.mapping.coverage()
    }
}

impl Finite for Edges {
    type Key = State;

    fn steps(&self, (state, _): &Self::State) -> Vec<Action> {
        let mut actions = Vec::new();
        self.world.actions(state, &mut actions);
        actions
    }

    fn key(&self, (state, _): &Self::State) -> State {
        self.world.representative(state).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Verdict;
    use crate::search::explore;

    #[test]
    fn the_default_bound_includes_every_model_with_the_servers_options() {
        let names: Vec<_> = models(40_000).into_iter().map(|it| it.0).collect();
        assert!(Observed::catalog().iter().all(|it| names.contains(&it.name)), "{names:?}");
    }

    /// The abstract protocol has no clocks. This test shows that the mapping still detects a wrong
    /// use of the real clocks.
    #[test]
    fn a_wait_that_is_too_short_for_the_drift_breaks_the_refinement() {
        let entry = catalog::quick().into_iter().find(|it| it.name == "wait-too-short").unwrap();
        let world = entry.world();
        let mut edges = Edges { mapping: node::mapping_for(world.protocol()), world };
        let finding = explore(&mut edges, 50_000);
        assert_eq!(finding.verdict, Verdict::Violated);
        assert!(finding.explanation.contains("`not_bound`"), "{}", finding.explanation);
    }
}
