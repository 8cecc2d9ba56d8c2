//! Checks the refinement on every edge of the models in which Raft has all of the server's options.

use super::mapping::{Mapping, Run};
use super::turns::follow;
use crate::report::{Finding, Verdict};
use crate::search::{Finite, Subject, explore};
use anyhow::Result;
use ringleader_core::ids::LogEnd;
use ringleader_core::quorum::ReplicaSet;
use ringleader_database_models::production::{Observed, Position, Step};
use std::collections::BTreeSet;

const REPLICAS: u8 = 3;

pub(super) fn check(model: &Observed) -> Finding {
    let mut mapping = Mapping::new(REPLICAS, ReplicaSet::first(REPLICAS), LogEnd::default());
    let (mut first, (_, turns)) = (mapping.initial(), model.start());
    if let Err(error) = turns.into_iter().try_for_each(|it| follow(&mut mapping, &mut first, it)) {
        let text = format!("The first election is no run of the proved protocol: {error:#}\n");
        return Finding::failed(Verdict::Violated, text);
    }
    explore(&mut Edges { model, mapping, first }, model.states)
}

struct Edges<'a> {
    model: &'a Observed,
    mapping: Mapping,
    /// The abstract state after the election with which the model begins.
    first: Run,
}

impl Subject for Edges<'_> {
    type State = (Position, Run);
    type Step = Step;

    fn initial(&self) -> Self::State {
        (self.model.start().0, self.first.clone())
    }

    fn take(&mut self, (position, run): &Self::State, step: &Step) -> Result<Option<Self::State>> {
        let Some((next, turns)) = self.model.take(position, step) else { return Ok(None) };
        let mut run = run.clone();
        turns.into_iter().try_for_each(|it| follow(&mut self.mapping, &mut run, it))?;
        Ok(Some((next, run)))
    }

    fn describe(&self, _: &Self::State, step: &Step) -> String {
        self.model.describe(step)
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.mapping.coverage()
    }
}

impl Finite for Edges<'_> {
    type Key = [u64; 2];

    fn steps(&self, (position, _): &Self::State) -> Vec<Step> {
        self.model.steps(position)
    }

    fn key(&self, (position, _): &Self::State) -> [u64; 2] {
        position.fingerprint()
    }
}
