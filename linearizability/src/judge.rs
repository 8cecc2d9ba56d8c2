//! Turns a history into a verdict with evidence. After the check, a legal verdict is confirmed by
//! replaying its linearization, and an illegal one is shrunk to a small counterexample and
//! explained.

use std::time::{Duration, Instant};

use crate::checker::{Budget, Cost, Verdict, check_and_count};
use crate::erased::{self, Formatted, Typed};
use crate::explain::{Explanation, ModelFormatter, explain_in, list};
use crate::format::Document;
use crate::history::Operation;
use crate::model::Model;
use crate::replay::{Perform, opening, replay_on};
use crate::search::Shortage;
use crate::shrink::{Counterexample, shrink};

/// The time limit for shrinking a counterexample.
const SHRINK_TIME: Duration = Duration::from_secs(5);

/// A verdict, and what supports it.
#[derive(Clone, Debug)]
pub struct Judgement {
    /// Legal, illegal or undecided.
    pub finding: Finding,
    /// The number of operations in the history.
    pub operations: usize,
    /// The number of operations whose outcome is unknown.
    pub unknown: usize,
    /// The time taken to reach the verdict, not including the shrinking of a counterexample.
    pub elapsed: Duration,
    /// The resources that were used to reach the verdict.
    pub cost: Cost,
}

/// The outcome of a check, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The history is legal. Holds the positions of the operations in an order that explains all
    /// results, and that has been verified by replaying it.
    Legal(Vec<usize>),
    /// The history is illegal, as a counterexample shows.
    Illegal {
        /// The key on which the violation occurs.
        key: String,
        /// The line of the first operation on that key that cannot be linearized.
        first_line: usize,
        /// A small set of operations that is illegal by itself.
        counterexample: Counterexample,
        /// The operations of the counterexample as text, one per line.
        listing: String,
        /// An explanation of why the counterexample is illegal.
        explanation: Explanation,
    },
    /// The budget ran out.
    Undecided {
        /// A message that says which resource ran out, and where.
        reason: String,
    },
}

impl Finding {
    /// `legal`, `illegal` or `undecided`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Legal(_) => "legal",
            Self::Illegal { .. } => "illegal",
            Self::Undecided { .. } => "undecided",
        }
    }
}

impl Judgement {
    /// Creates an undecided judgment for a check that ran out of a resource after `elapsed`.
    #[must_use]
    pub fn given_up<A>(history: &[Operation<A>], elapsed: Duration, shortage: Shortage) -> Self {
        let unknown = history.iter().filter(|operation| !operation.is_known()).count();
        let finding = Finding::Undecided { reason: format!("{shortage} ran out") };
        Self { finding, operations: history.len(), unknown, elapsed, cost: Cost::default() }
    }
}

/// Decides a history and collects the evidence.
///
/// # Panics
/// Panics if the evidence is invalid: the linearization does not replay, or the counterexample is
/// legal. This indicates a bug in this crate, and is never the fault of the history.
#[must_use]
pub fn judge<M: Model>(
    document: &Document<M::Action>,
    model: &M,
    formatter: &impl ModelFormatter<M>,
    budget: &Budget,
) -> Judgement
where
    M::Action: Perform,
{
    let history = &document.operations;
    let start = Instant::now();
    let (verdict, cost) = check_and_count(history, model, budget);
    let elapsed = start.elapsed();
    let line = |position: usize| history[position].index;
    let finding = match verdict {
        Verdict::Legal(legal) => {
            let replayed = replay_on(opening(model, history), history, &legal.order);
            assert!(replayed.is_ok(), "the linearization does not replay: {replayed:?}");
            Finding::Legal(legal.order)
        }
        Verdict::Illegal(illegal) => {
            // The verdict is final. Spend at most half of the remaining time on shrinking the
            // counterexample.
            let left = || budget.time.map(|time| time.saturating_sub(start.elapsed()));
            let time = left().map_or(SHRINK_TIME, |left| (left / 2).min(SHRINK_TIME));
            let counterexample = shrink(history, &illegal.partition, model, time);
            let typed = Typed::new(history, model);
            let part = erased::part(&typed, &counterexample.positions, counterexample.cut);
            let limits = Budget { time: left(), ..Budget::unlimited() };
            let (partition, words) =
                (Some(&illegal.partition[..]), Formatted { typed: &typed, formatter });
            let explained =
                explain_in(partition, &part, &document.faults, (&typed, &words), &limits);
            assert!(
                explained.is_some() || budget.time.is_some(),
                "shrinking keeps the history illegal"
            );
            // Narrowing can give a write of unknown outcome the return time of its reader, so the
            // search may report the write as failing. In that case, use the failing operation of
            // the explanation.
            let first_line = match &explained {
                Some((_, failing)) if !history[illegal.position].is_known() => part[*failing].index,
                _ => line(illegal.position),
            };
            let key = formatter.key(&illegal.key);
            let (explanation, listing) = match explained {
                Some((explanation, _)) => (explanation, list(&typed.restore_all(&part), formatter)),
                None => (Explanation::short(&key, first_line), String::new()),
            };
            Finding::Illegal { key, first_line, counterexample, listing, explanation }
        }
        Verdict::Undecided(undecided) => Finding::Undecided {
            reason: format!(
                "{} ran out at the return of line {} (key {})",
                undecided.reason,
                line(undecided.position),
                formatter.key(&undecided.key)
            ),
        },
    };
    let unknown = history.iter().filter(|operation| !operation.is_known()).count();
    Judgement { finding, operations: history.len(), unknown, elapsed, cost }
}
