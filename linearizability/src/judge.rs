//! Turns a history into a verdict with evidence. After the check, a legal verdict is confirmed by
//! replaying its linearization, and an illegal one is shrunk to a small counterexample and
//! explained.

use std::time::{Duration, Instant};

use crate::checker::{Budget, Verdict, check};
use crate::erased::{self, Formatted, Typed};
use crate::explain::{explain, list};
use crate::format::Document;
use crate::model::{Model, ModelFormatter, Perform};
use crate::replay::{opening, replay_on};
use crate::report::{Explanation, Finding, Report};
use crate::shrink::shrink;

/// The time limit for shrinking a counterexample.
const SHRINK_TIME: Duration = Duration::from_secs(5);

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
) -> Report
where
    M::Action: Perform,
{
    let history = &document.operations;
    let start = Instant::now();
    let verdict = check(history, model, budget);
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
            let words = Formatted { typed: &typed, formatter };
            let explained =
                explain(&illegal.partition, &part, &document.faults, (&typed, &words), &limits);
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
    Report::on(history, finding, elapsed)
}
