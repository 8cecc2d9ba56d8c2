//! Writes the sentences of an explanation. Each sentence is either true of the whole history, or
//! says that it refers only to the excerpt (the counterexample).

use std::time::Duration;

use super::states::{self, Possible};
use super::{abbreviate, because, enumerate};
use crate::checker::Budget;
use crate::erased::{Checked, ErasedFormatter, ErasedModel, ErasedOperation, INITIAL};

/// The limits for finding the possible states: the steps for each search, the total time, and the
/// number of operations.
const STEPS_FOR_STATES: u64 = 1 << 20;
const TIME_FOR_STATES: Duration = Duration::from_millis(500);
const OPERATIONS_FOR_STATES: usize = 50_000;

/// The maximum number of characters that a sentence shows of a state.
const STATE_WIDTH: usize = 200;

/// All operations of the failing key, and the failing one among them.
pub(super) struct Whole {
    pub(super) operations: Vec<ErasedOperation>,
    pub(super) failing: ErasedOperation,
}

pub(super) struct Prose<'a> {
    pub(super) part: &'a [ErasedOperation],
    pub(super) failing: &'a ErasedOperation,
    pub(super) whole: Whole,
    pub(super) model: &'a dyn ErasedModel,
    pub(super) formatter: &'a dyn ErasedFormatter,
}

impl<'a> Prose<'a> {
    pub(super) fn name(&self, it: &ErasedOperation) -> String {
        format!("{} by process {} (line {})", self.formatter.action(it), it.process, it.index)
    }

    fn others(&self) -> impl Iterator<Item = &'a ErasedOperation> + Clone + use<'a> {
        let failing = self.failing;
        self.part.iter().filter(move |it| !std::ptr::eq(*it, failing))
    }

    /// Returns the whole explanation, with one sentence per line.
    pub(super) fn sentences(&self, budget: &Budget) -> String {
        let (name, invoked) = (self.name(self.failing), self.failing.invoked);
        let returned = self.failing.returned.unwrap_or(invoked);
        let mut sentences = vec![format!("{name} ran from {invoked} to {returned}.")];
        if self.formatter.lists_states() {
            self.states(budget, &mut sentences);
        }
        let mentioned = self.sources(&mut sentences);
        self.order(&mentioned, &mut sentences);
        let mut seen = std::collections::BTreeSet::new();
        sentences.retain(|sentence| seen.insert(sentence.clone()));
        sentences.join("\n") + "\n"
    }

    fn states(&self, budget: &Budget, sentences: &mut Vec<String>) {
        let time = budget.time.map_or(TIME_FOR_STATES, |time| (time / 4).min(TIME_FOR_STATES));
        let budget = Budget { time: Some(time), ..Budget::steps(STEPS_FOR_STATES) };
        let in_whole = Some(&self.whole)
            .filter(|whole| whole.operations.len() <= OPERATIONS_FOR_STATES)
            .and_then(|whole| {
                states::during(&whole.operations, &whole.failing, self.model, &budget)
            })
            .map(|possible| ("By the whole history up to its return", possible));
        let in_part = || {
            let possible = states::during(self.part, self.failing, self.model, &budget)?;
            Some(("By this excerpt alone", possible))
        };
        let Some((scope, Possible { states, is_complete })) = in_whole.or_else(in_part) else {
            return;
        };
        let words = |states: &mut dyn Iterator<Item = &u32>| {
            let mut words: Vec<_> =
                states.map(|it| abbreviate(&self.formatter.state(*it), STATE_WIDTH)).collect();
            words.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
            words
        };
        let key = self.formatter.key(self.failing.action);
        let all = words(&mut states.iter());
        let held = if is_complete {
            format!("only {}", enumerate(all, "or"))
        } else {
            format!("{} and others", all.join(", "))
        };
        sentences.push(format!("{scope}, key {key} can have held {held} during that time."));
        let is_accepted = |state: &&u32| self.model.step(**state, self.failing.action).is_some();
        let accepted = words(&mut states.iter().filter(is_accepted));
        if !accepted.is_empty() {
            let accepted = enumerate(accepted, "or");
            sentences.push(format!(
                "It could take effect on {accepted}, but then no order explains the other operations."
            ));
        }
    }

    /// Adds sentences about which writes could have supplied the value that the failing operation
    /// saw, and which operations overwrote it. Returns the overwriting operations.
    fn sources(&self, sentences: &mut Vec<String>) -> Vec<&'a ErasedOperation> {
        let Self { failing, formatter, model, .. } = *self;
        let is_source = |it: &ErasedOperation| formatter.is_source(failing.action, it.action);
        let sources: Vec<_> =
            self.others().filter(|it| is_source(it) && !failing.precedes(it)).collect();
        let Some(value) = formatter.needed(failing.action) else {
            if !sources.is_empty() {
                let names = enumerate(sources.iter().map(|it| self.name(it)), "or");
                sentences.push(format!("What it saw can come from {names}."));
            }
            return Vec::new();
        };
        let overwrites = self.others().filter(|it| {
            formatter.written(it.action).is_some() && !is_source(it) && it.precedes(failing)
        });
        let is_initial = model.step(INITIAL, failing.action).is_some();
        let mut origins: Vec<String> = sources.iter().map(|it| self.name(it)).collect();
        origins.extend(is_initial.then(|| "the initial state".to_owned()));
        if origins.is_empty() {
            sentences.push(self.unwritten(&value));
            return Vec::new();
        }
        sentences.push(format!("{value} can only come from {}.", enumerate(origins, "or")));

        // Pair each possible origin with the first overwriting operation that is known to come
        // after it.
        let rest: Vec<_> = self.others().cloned().collect();
        let has_order =
            matches!(model.check(&rest, &Budget::steps(STEPS_FOR_STATES)), Checked::Legal(_));
        let (mut left, mut initial_left, mut mentioned) = (sources, is_initial, Vec::new());
        for other in overwrites.clone() {
            let lines = |sources: Vec<&ErasedOperation>| {
                let plural = if sources.len() > 1 { "s" } else { "" };
                let lines = enumerate(sources.iter().map(|it| it.index.to_string()), "and");
                (!sources.is_empty()).then(|| format!("the write{plural} of line{plural} {lines}"))
            };
            let in_time = lines(left.extract_if(.., |it| it.precedes(other)).collect());
            let is_before = |it: &mut &ErasedOperation| {
                // Trying all orders is expensive, so test the cheap conditions first.
                has_order
                    && !other.precedes(it)
                    && !overwrites.clone().any(|later| it.precedes(later))
                    && because::always_before(self.part, it, other, failing, model)
            };
            let in_order = lines(left.extract_if(.., is_before).collect());
            let overwritten: Vec<String> = [
                std::mem::take(&mut initial_left).then(|| "the initial state".to_owned()),
                in_time.map(|it| {
                    format!("{it}, which had returned when it was invoked at {}", other.invoked)
                }),
                in_order.map(|it| {
                    format!("{it} in every order that explains the rest of this excerpt")
                }),
            ]
            .into_iter()
            .flatten()
            .collect();
            if !overwritten.is_empty() {
                sentences.push(format!(
                    "{} comes after {}.",
                    self.name(other),
                    overwritten.join(", and after ")
                ));
                sentences.push(format!(
                    "Line {} returned at {}, so it had overwritten that before line {} was invoked.",
                    other.index,
                    other.returned.unwrap_or(other.invoked),
                    failing.index
                ));
                mentioned.push(other);
            }
        }
        mentioned
    }

    /// Returns a sentence that says that no write can be the source of `value`.
    fn unwritten(&self, value: &str) -> String {
        let Whole { operations, failing } = &self.whole;
        let others = || operations.iter().filter(|it| it.action != failing.action);
        if let Some(later) = others().find(|it| self.formatter.is_source(failing.action, it.action))
        {
            return format!(
                "{value} is first written by {}, which was invoked only at {}.",
                self.name(later),
                later.invoked
            );
        }
        let bare = |text: &str| text.trim_matches(['"', ':', '#']).to_owned();
        let mut written = others().filter_map(|it| self.formatter.written(it.action));
        let alike = written.find(|it| bare(it) == bare(value));
        let alike = alike.map_or_default(|it| format!(" ({it} was)"));
        format!("{value} was never written{alike}; operations that failed do not count.")
    }

    /// Adds sentences about how the operations that are not yet `mentioned` relate in time to the
    /// failing one.
    fn order(&self, mentioned: &[&ErasedOperation], sentences: &mut Vec<String>) {
        let failing = self.failing;
        for other in self
            .others()
            .filter(|it| !mentioned.iter().any(|mentioned| std::ptr::eq(*mentioned, *it)))
        {
            // Skip an operation if a later one also precedes the failing operation. The sentence
            // about the later one implies the order.
            if self.others().any(|between| other.precedes(between) && between.precedes(failing)) {
                continue;
            }
            let relation = match other.returned {
                Some(returned) if other.precedes(failing) => {
                    format!("returned at {returned}, so it comes before line {}", failing.index)
                }
                _ if failing.precedes(other) => {
                    format!("was invoked after line {} returned", failing.index)
                }
                Some(_) => format!("was concurrent with line {}", failing.index),
                None => format!("had no known outcome when line {} returned", failing.index),
            };
            sentences.push(format!("{} {relation}.", self.name(other)));
        }
    }
}
