//! The events of a scenario that the refinement check observes, and the random scenarios for its
//! walks.

use super::scenario::{Call, Kind, Scenario, call, setting};
use ringleader_core::causality::Dot;
use ringleader_engine::search::random::Random;
use ringleader_protocols::dynamo::{
    Conflicts, Input, Message, Object, Output, Quorums, Record, Table, Timer,
};

/// The number of calls in a random scenario. `TIMERS_MAX` is the same for timers.
const CALLS_MAX: usize = 8;
const TIMERS_MAX: usize = 16;

/// Something that happens within a step of the world.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A peer has handled an input.
    Step {
        node: u8,
        input: Input,
        /// The node's replica of the key before the step.
        old: Object,
        /// The last dot that the node has issued, after the step.
        issued: Option<Dot>,
        outputs: Vec<Output>,
    },
    /// The node's durable replica has changed to this record, which is what a crash would now
    /// leave.
    Disk(u8, Record),
    /// A message is sent, possibly after waiting for the disk.
    Send { from: u8, to: u8, message: Message },
}

impl Scenario {
    /// Returns this scenario with event recording turned on, or `None` if the proofs do not cover
    /// it. They cover strict quorums with fixed owners, in a table that is strong or keeps
    /// siblings, without tombstone collection or tight limits.
    #[must_use]
    pub fn observed(self) -> Option<Self> {
        let is_covered = !self.is_tight
            && self.settings.iter().all(|(table, quorums)| {
                !quorums.sloppy
                    && matches!(table.conflicts, Conflicts::Siblings | Conflicts::Strong)
            });
        (is_covered && self.script.is_empty()).then_some(Self { is_observed: true, ..self })
    }

    /// Returns a random observed scenario with at most `owners_max` owners and R + W > N. The
    /// scenario is far too large to search exhaustively.
    #[must_use]
    pub fn random(random: &mut Random, owners_max: u8) -> Self {
        let mut below = |bound: u8| u8::try_from(random.below(bound.into())).unwrap_or_default();
        let n = 2 + below(owners_max - 1);
        let r = 1 + below(n);
        let w = n.min(n + 1 - r + below(4) / 3);
        let conflicts = if below(3) == 0 { Conflicts::Strong } else { Conflicts::Siblings };
        // Often use few coordinators, because requests interfere most when they share one.
        let (nodes, coordinators) = (n + 1, [1, 2, n + 1][usize::from(below(3))]);
        let calls = (0..CALLS_MAX).map(|_| {
            let kind =
                [Kind::Put, Kind::Put, Kind::Get, Kind::Get, Kind::Delete][usize::from(below(5))];
            Call { with_context: below(3) > 0, ..call(below(3).into(), kind, below(coordinators)) }
        });
        let calls: Vec<Call> = calls.collect();
        let timers = (0..TIMERS_MAX).map(|_| match below(4) {
            0 => (below(coordinators), Timer::Handoff),
            1 => (below(n), Timer::Repair(below(n).into())),
            _ => (below(coordinators), Timer::Retry),
        });
        Self {
            timers: timers.collect(),
            crashes: 4,
            duplicates: 4,
            pending_reads: below(2),
            is_observed: true,
            ..Self::new(nodes, setting((n, r, w), conflicts, false), &calls)
        }
    }

    /// Returns the table and the quorums of each initial state.
    #[must_use]
    pub fn settings(&self) -> &[(Table, Quorums)] {
        &self.settings
    }

    /// Returns the client of each call, and whether the call is a put. A put writes `v` followed by
    /// the number of its call.
    pub fn calls(&self) -> impl Iterator<Item = (usize, bool)> {
        self.calls.iter().map(|it| (it.client, it.kind == Kind::Put))
    }
}
