//! The random walks of the partition models, judged by those models' own properties.

use super::journal::Journal;
use super::properties::{self, INVARIANTS};
use super::walk::{Move, Walk};
use super::world::CONTROL;
use crate::seeded::{Run, Series};
use ringleader_engine::Spec;
use ringleader_engine::search::random::Random;
use ringleader_protocols::host::Origin;

const SPLIT_THRICE: &str = "a partition has split three times";
const SKIPPED: &str = "a child has a replica that was created empty";

pub(super) fn spec() -> Spec {
    let series = Series {
        name: "split-random",
        subject: "split",
        question: "whether long runs with all features keep every key's value, and recover",
        bounds: "4 nodes, up to 8 splits, any moves, requests and faults, unrestricted network",
        nodes: CONTROL + 1,
        runs: 1_500,
    };
    series.spec::<Sample>()
}

#[derive(Clone)]
struct Sample {
    walk: Walk,
    steps_left: usize,
}

impl Run for Sample {
    /// `None` stands for the end of the faults.
    type Step = Option<Move>;
    const CLAIMS: &[&'static str] = &[
        "OWNER-1",
        "OWNER-2",
        "LINEARIZABLE",
        "REDIRECT-1",
        "SPLIT-1",
        "SPLIT-2",
        "REGISTRY-1",
        "COMMIT-3",
        "MATCH-1",
        "SNAPSHOT-8",
        "PROGRESS-3",
    ];
    const SITUATIONS: &[&'static str] = &[SPLIT_THRICE, SKIPPED];

    fn start(random: &mut Random) -> Self {
        let walk = Walk::new(random, Journal::default());
        Self { walk, steps_left: [60, 150, 300, 600][random.below(4)] }
    }

    fn choose(&self, random: &mut Random) -> Option<Option<Move>> {
        let tries = if self.steps_left > 1 { 100 } else { 0 };
        (self.steps_left > 0).then(|| (0..tries).find_map(|_| self.walk.choose(random)))
    }

    fn take(&mut self, step: &Option<Move>) {
        self.steps_left -= 1;
        if let Some(step) = step {
            self.walk.take(step);
        } else {
            self.steps_left = 0;
            self.walk.recover();
            let state = &mut self.walk.state;
            let may_be_stuck = !properties::has_quorums(state);
            state.require("PROGRESS-3", may_be_stuck || properties::is_served(state));
        }
        for (property, holds) in INVARIANTS {
            let holds = holds(&self.walk.state);
            self.walk.state.require(property, holds);
        }
    }

    fn violated(&self) -> Option<&'static str> {
        self.walk.state.first_violated()
    }

    fn has_reached(&self, situation: &str) -> bool {
        let nodes = &self.walk.state.nodes;
        if situation == SPLIT_THRICE {
            return nodes.control.parents.len() >= 3;
        }
        let mut replicas = nodes.all.iter().flat_map(|it| &it.replicas);
        replicas.any(|(group, it)| {
            nodes.control.parents.contains_key(group)
                && matches!(it.record.origin, Origin::Empty(_))
        })
    }

    fn describe(&self) -> String {
        super::describe(&self.walk.scenario)
    }

    fn narrate(&self, step: &Option<Move>) -> ringleader_trace::Step {
        let mut after = self.clone();
        let (what, is_last) = match step {
            Some(step) => (self.walk.describe(step), false),
            None => ("the faults end".to_owned(), true),
        };
        // A step that panics is told as far as it gets.
        drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| after.take(step))));
        let before = self.walk.state.nodes.in_words();
        let mut notes = after.walk.state.nodes.in_words();
        notes.retain(|it| is_last || !before.contains(it));
        let node = step.as_ref().and_then(Move::node).unwrap_or(CONTROL);
        ringleader_trace::Step { node, from: None, what, notes }
    }
}
