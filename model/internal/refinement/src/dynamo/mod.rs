//! Checks that the peers of Dynamo mode refine `protocols/dynamo.proof`, as extended by
//! `siblings.proof` for a table that keeps siblings and by `abd.proof` for a strong table.

mod mapping;
mod objects;

use crate::report::{Finding, Row, Verdict};
use crate::search::{Finite, Subject, explore, walk};
use anyhow::Result;
use mapping::{Abstraction, Edge};
use objects::Instance;
use ringleader_database_models::dynamo::{Scenario, Step, World, catalog};
use ringleader_database_models::pins;
use ringleader_engine::Model;
use ringleader_engine::search::random::Random;
use ringleader_proof::{Protocol, Structure};
use ringleader_protocols::dynamo::{Conflicts, Guarantee, REPLICAS_MAX, Table};
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub(crate) use mapping::SITUATIONS;

const SOURCE: &str = include_str!("../../protocols/dynamo.proof");

pub(crate) static QUORUMS: LazyLock<Protocol> = LazyLock::new(|| parse(SOURCE));
pub(crate) static SIBLINGS: LazyLock<Protocol> =
    LazyLock::new(|| parse(include_str!("../../protocols/siblings.proof")));
pub(crate) static ABD: LazyLock<Protocol> =
    LazyLock::new(|| parse(include_str!("../../protocols/abd.proof")));

fn parse(source: &str) -> Protocol {
    Protocol::parse_with(source, &[("dynamo", SOURCE)]).expect("the tests parse this source")
}

/// The maximum number of owners of the key in a walk.
pub(crate) const OWNERS_MAX: u8 = 6;
/// The number of steps that a walk proposes.
const LENGTH: usize = 400;

/// Returns the models that the proofs cover and that have at most `states` states, each with its
/// number of states.
pub(crate) fn models(states: usize) -> Vec<(String, (Scenario, usize))> {
    // The search of a model that is expected to fail ends early, so its states are not counted.
    let counted = catalog().into_iter().filter(|it| it.expected.is_none());
    let small = counted.filter(|it| (1..=states).contains(&pins::of(it.name)));
    small
        .filter_map(|it| {
            Some((format!("the model {}", it.name), (it.scenario.observed()?, pins::of(it.name))))
        })
        .collect()
}

pub(crate) fn check_edges((scenario, states): &(Scenario, usize)) -> Finding {
    // Add one for the extra state that comes before the choice of a setting.
    explore(&mut Peers::new(scenario.clone()), states + 1)
}

pub(crate) fn check_walk(seed: u64) -> Finding {
    let random = &mut Random::new(seed);
    let subject = &mut Peers::new(Scenario::random(random, OWNERS_MAX));
    let [syncs, crashes] = [[1, 1, 6], [15, 60, 200]].map(|it| it[random.below(3)]);
    walk(subject, (random, LENGTH), |subject, state, random| {
        let rarity = |step: &Move| match step {
            Move::Take(Step::Crash(_)) => crashes,
            Move::Take(Step::Sync(_)) => syncs,
            Move::Take(Step::Pending(..)) => 100,
            Move::Take(Step::Deliver { again: true, .. } | Step::Fire { .. }) => 10,
            Move::Start(_) | Move::Take(_) => 1,
        };
        let mut steps = subject.steps(state);
        steps.retain(|it| random.below(rarity(it)) == 0);
        (!steps.is_empty()).then(|| steps.swap_remove(random.below(steps.len())))
    })
}

/// A structure for the quorums of one setting. By symmetry, the only node sets that need to be
/// tried are the first `k` nodes and the last `k` nodes, for each `k`.
struct Setting {
    table: Table,
    /// The number of nodes: the owners and, in a sloppy quorum, the same number of fallback nodes.
    nodes: u64,
}

impl Structure for Setting {
    fn size(&self, sort: &str) -> u64 {
        match sort {
            "node" => self.nodes,
            "nodeset" => 2 * self.nodes,
            _ => 1,
        }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        let size = |set: u64| set / 2 + 1;
        u64::from(match (name, arguments) {
            ("member", &[node, set]) if set % 2 == 0 => node < size(set),
            ("member", &[node, set]) => node + size(set) >= self.nodes,
            ("read_quorum", &[set]) => size(set) >= self.table.r.into(),
            ("write_quorum", &[set]) => size(set) >= self.table.w.into(),
            _ => name == "includes",
        })
    }

    fn describe(&self, _sort: &str, set: u64) -> String {
        format!(
            "the {} {} nodes",
            if set.is_multiple_of(2) { "first" } else { "last" },
            set / 2 + 1
        )
    }
}

/// Evaluates the axioms for each setting for which the API promises more than eventual consistency.
pub(crate) fn check_quorums(part: &str) -> Row {
    let (mut finding, mut count) = (Finding::default(), 0);
    let sizes =
        (1..=REPLICAS_MAX).flat_map(|n| (1..=n).flat_map(move |r| (1..=n).map(move |w| (n, r, w))));
    for (n, r, w) in sizes {
        for (conflicts, sloppy) in [Conflicts::Siblings, Conflicts::Strong]
            .into_iter()
            .flat_map(|it| [(it, false), (it, true)])
        {
            let table = Table::new("t", (n, r, w), conflicts);
            let mut quorums = table.quorums();
            quorums.sloppy = sloppy;
            if table.guarantee(quorums) == Guarantee::Eventual {
                continue;
            }
            count += 1;
            let nodes = u64::from(if sloppy { 2 * n } else { n });
            if let Err(error) = QUORUMS.check_axioms(&Setting { table, nodes }) {
                let place = format!("{conflicts:?} with N = {n} and {quorums:?}");
                finding.add(&place, Finding::failed(Verdict::Violated, format!("{error}\n")));
            }
        }
    }
    if count == 0 {
        finding = Finding::failed(Verdict::Void, "no setting is causal or strong\n".to_owned());
    }
    let detail = format!(
        "the axioms hold for the {count} causal and strong settings with N up to {REPLICAS_MAX}"
    );
    Row::of(part, finding, detail)
}

#[derive(Clone, Debug)]
enum Move {
    /// Chooses a setting, and runs the calls of the setup.
    Start(usize),
    Take(Step),
}

struct Peers {
    scenario: Scenario,
    /// The instance for each setting.
    instances: Vec<Instance>,
    coverage: BTreeSet<&'static str>,
}

impl Peers {
    fn new(scenario: Scenario) -> Self {
        let instances = scenario.settings().iter().map(|it| Instance::new(&scenario, it)).collect();
        Self { scenario, instances, coverage: BTreeSet::new() }
    }
}

impl Subject for Peers {
    /// The number of the setting, the world and its abstraction. `None` until a setting is chosen.
    type State = Option<(usize, World, Abstraction)>;
    type Step = Move;

    fn initial(&self) -> Self::State {
        None
    }

    fn take(&mut self, state: &Self::State, step: &Move) -> Result<Option<Self::State>> {
        let (setting, mut world, mut abstraction) = match (state, step) {
            (None, &Move::Start(setting)) => {
                let world = self.scenario.init_states().swap_remove(setting);
                (setting, world, Abstraction::new(&self.instances[setting]))
            }
            (Some((setting, world, abstraction)), Move::Take(step)) => {
                let Some(world) = self.scenario.next_state(world, step.clone()) else {
                    return Ok(None);
                };
                (*setting, world, abstraction.clone())
            }
            (None, Move::Take(_)) | (Some(_), Move::Start(_)) => return Ok(None),
        };
        let instance = &mut self.instances[setting];
        let mut edge =
            Edge { instance, abstraction: &mut abstraction, coverage: &mut self.coverage };
        world.take_events().iter().try_for_each(|it| edge.follow(it))?;
        Ok(Some(Some((setting, world, abstraction))))
    }

    fn describe(&self, _: &Self::State, step: &Move) -> String {
        match step {
            Move::Start(setting) => {
                let (table, quorums) = &self.scenario.settings()[*setting];
                format!(
                    "{:?} with N = {}, R = {}, W = {}",
                    table.conflicts, table.n, quorums.r, quorums.w
                )
            }
            Move::Take(step) => match step.place() {
                (to, Some(from)) => {
                    format!("node {from} to node {to}: {}", self.scenario.format_action(step))
                }
                (_, None) => self.scenario.format_action(step),
            },
        }
    }

    fn coverage(&self) -> BTreeSet<&'static str> {
        self.coverage.clone()
    }
}

impl Finite for Peers {
    type Key = Option<World>;

    fn steps(&self, state: &Self::State) -> Vec<Move> {
        let Some((_, world, _)) = state else {
            return (0..self.instances.len()).map(Move::Start).collect();
        };
        let mut steps = Vec::new();
        self.scenario.actions(world, &mut steps);
        steps.into_iter().map(Move::Take).collect()
    }

    fn key(&self, state: &Self::State) -> Option<World> {
        state.as_ref().map(|it| it.1.clone())
    }
}
