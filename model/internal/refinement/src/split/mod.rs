//! Checks that the core's descriptors, registry and Raft groups refine `protocols/split.proof`, as the models of
//! partitions drive them.

mod instance;
mod mapping;

use crate::report::{Finding, Verdict};
use crate::search::{Finite, SHOWN_MAX, Subject, explore};
use anyhow::{Error, Result};
use mapping::Mapping;
use ringleader_database_models::partition::{Edge, Move, Observed, Run, Walk};
use ringleader_engine::search::fingerprint::Fingerprint;
use ringleader_engine::search::random::Random;
use ringleader_proof::Protocol;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::LazyLock;

pub(crate) use mapping::SITUATIONS;

pub(crate) static PROTOCOL: LazyLock<Protocol> = LazyLock::new(|| {
    Protocol::parse(include_str!("../../protocols/split.proof"))
        .expect("the tests parse this source")
});

pub(crate) const SPLITS_MAX: u64 = Walk::SPLITS_MAX;
/// The number of steps that a walk proposes.
const LENGTH: usize = 800;

/// Returns the models with at most `states` states, each with the name that a report uses for it.
pub(crate) fn models(states: usize) -> Vec<(String, Observed)> {
    let models = Observed::all().filter(|it| (1..=states).contains(&it.states));
    models.map(|it| (format!("the model {}", it.name), it)).collect()
}

pub(crate) fn check_edges(model: &Observed) -> Finding {
    let (run, script) = model.start();
    match Mapping::new(&script) {
        Ok(mapping) => {
            let initial = (run, Rc::new(mapping));
            explore(&mut Edges { model, initial, coverage: BTreeSet::new() }, model.states)
        }
        Err(error) => violation("The script before the first state is no run", &error),
    }
}

pub(crate) fn check_walk(seed: u64) -> Finding {
    // Describe the steps only if the walk fails, by running it again. A seed always gives the same
    // walk.
    walk(seed, |_, _| {}).unwrap_or_else(|error| {
        let mut lines = Vec::new();
        drop(walk(seed, |walk, step| {
            lines.push(format!("{:>6}  {}\n", lines.len() + 1, walk.describe(step)));
        }));
        let story = lines[lines.len().saturating_sub(SHOWN_MAX)..].concat();
        violation(&format!("{story}The last step is no step"), &error)
    })
}

fn violation(story: &str, error: &Error) -> Finding {
    Finding::failed(Verdict::Violated, format!("{story} of the proved protocol: {error:#}\n"))
}

/// Runs one walk. The state is changed in place, because copying it for each step would take most
/// of the time.
fn walk(seed: u64, mut before_step: impl FnMut(&Walk, &Move)) -> Result<Finding> {
    let random = &mut Random::new(seed);
    let (mut walk, script) = Walk::start(random);
    let (mut mapping, mut coverage, mut steps) = (Mapping::new(&script)?, BTreeSet::new(), 0);
    for _ in 0..LENGTH {
        let Some(step) = walk.choose(random) else { continue };
        before_step(&walk, &step);
        mapping.follow(&walk.take(&step), &mut coverage)?;
        steps += 1;
    }
    Ok(Finding::holds(steps, coverage))
}

struct Edges<'a> {
    model: &'a Observed,
    initial: (Run, Rc<Mapping>),
    coverage: BTreeSet<&'static str>,
}

impl Subject for Edges<'_> {
    type State = (Run, Rc<Mapping>);
    type Step = Edge;

    fn initial(&self) -> Self::State {
        self.initial.clone()
    }

    fn take(&mut self, (run, mapping): &Self::State, edge: &Edge) -> Result<Option<Self::State>> {
        let Some((next, facts)) = self.model.take(run, edge) else { return Ok(None) };
        let mut mapping = Rc::clone(mapping);
        if !facts.is_empty() {
            Rc::make_mut(&mut mapping).follow(&facts, &mut self.coverage)?;
        }
        Ok(Some((next, mapping)))
    }

    fn describe(&self, _: &Self::State, edge: &Edge) -> String {
        self.model.describe(edge)
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.coverage.clone()
    }
}

impl Finite for Edges<'_> {
    type Key = Fingerprint;

    fn steps(&self, (run, _): &Self::State) -> Vec<Edge> {
        self.model.edges(run)
    }

    fn key(&self, (run, _): &Self::State) -> Fingerprint {
        run.fingerprint()
    }
}
