//! The edges of the checker's Raft models.

use super::mapping::{Mapping, Run};
use super::node;
use crate::report::Finding;
use crate::search::{Finite, Subject, explore};
use anyhow::Result;
use ringleader_checker::catalog::{self, Entry, ladder};
use ringleader_checker::group::GroupProtocol;
use ringleader_engine::Model;
use ringleader_world::{Action, State, World};
use std::collections::BTreeSet;

/// The safety models with at most so many states. The proved protocol has no loss of a disk.
pub(crate) fn models(states_max: usize) -> Vec<Entry> {
    let mut all: Vec<Entry> =
        [catalog::quick(), ladder::quick(), catalog::standard(), ladder::standard()]
            .into_iter()
            .flatten()
            .collect();
    all.retain(|it| {
        let is_of_liveness = || it.properties().iter().any(|name| name.starts_with("PROGRESS"));
        (1..=states_max).contains(&it.pinned)
            && !is_of_liveness()
            && it.world().protocol().mortal == 0
    });
    all.sort_by_key(|it| it.pinned);
    all
}

pub(crate) fn check(model: &Entry) -> Finding {
    let world = model.world();
    explore(&mut Edges { mapping: node::mapping_for(world.protocol()), world }, model.pinned)
}

struct Edges {
    world: World<GroupProtocol>,
    mapping: Mapping,
}

impl Subject for Edges {
    /// The replicas keep their names along a path, as the abstract state requires. Only the key uses symmetry.
    type State = (State, Run);
    type Step = Action;

    fn initial(&self) -> Self::State {
        (self.world.init_states().remove(0), self.mapping.initial())
    }

    fn take(&mut self, (state, run): &Self::State, action: &Action) -> Result<Option<Self::State>> {
        let Some(next) = self.world.successor(state, action) else { return Ok(None) };
        let (mut run, nodes) = (run.clone(), self.world.nodes_of(state));
        let environment = (self.world.protocol(), self.world.fsync_of(state, action));
        for (id, stimulus) in self.world.stimuli(state, action) {
            node::step(
                (&mut self.mapping, &mut run),
                environment,
                nodes[usize::from(id.0)],
                &stimulus,
            )?;
        }
        Ok(Some((next, run)))
    }

    fn describe(&self, (state, _): &Self::State, action: &Action) -> String {
        let stimuli = self.world.stimuli(state, action).into_iter();
        stimuli
            .map(|(id, it)| node::describe(self.world.protocol(), id, &it))
            .collect::<Vec<_>>()
            .join("; ")
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.mapping.coverage.clone()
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
