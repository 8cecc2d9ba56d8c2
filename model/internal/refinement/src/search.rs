//! Runs real code, either on every edge of a model or on random walks, and checks each step against
//! the abstract protocol.

use crate::report::{Finding, Verdict};
use anyhow::{Error, Result};
use ringleader_engine::search::random::Random;
use rustc_hash::FxHashSet;
use std::collections::{BTreeSet, VecDeque};
use std::hash::Hash;
use std::ops::RangeInclusive;

/// The maximum number of steps before a violation that the report shows.
pub(crate) const SHOWN_MAX: usize = 30;

/// Real code in an environment, together with the abstract state that it maps to.
pub(crate) trait Subject {
    type State;
    type Step;

    fn initial(&self) -> Self::State;

    /// Takes a step, or returns `None` if the step is not enabled. Fails if no abstract actions
    /// account for the step.
    fn take(&mut self, state: &Self::State, step: &Self::Step) -> Result<Option<Self::State>>;

    fn describe(&self, state: &Self::State, step: &Self::Step) -> String;

    /// Returns the abstract actions taken and the situations reached in the steps so far.
    fn coverage(&self) -> BTreeSet<&'static str>;
}

/// A subject with finitely many states.
pub(crate) trait Finite: Subject {
    type Key: Hash + Eq;

    fn steps(&self, state: &Self::State) -> Vec<Self::Step>;

    /// Returns the model's own state, which identifies a state in the search. It omits the history
    /// that the abstract state has.
    fn key(&self, state: &Self::State) -> Self::Key;
}

/// Checks every edge of a model that has `expected` states. Each state is visited once, with the
/// abstract history of a shortest path to it.
pub(crate) fn explore<S: Finite>(subject: &mut S, expected: usize) -> Finding {
    explore_within(subject, expected..=expected)
}

/// Like [`explore`], for a model whose number of states is known only to lie in a range.
pub(crate) fn explore_within<S: Finite>(
    subject: &mut S,
    expected: RangeInclusive<usize>,
) -> Finding {
    let initial = subject.initial();
    let mut seen = FxHashSet::from_iter([subject.key(&initial)]);
    // For each state but the first: the number of its predecessor, and the step from there.
    let mut origins: Vec<(usize, S::Step)> = Vec::new();
    let (mut open, mut edges) = (VecDeque::from([(0, initial)]), 0);
    // A changed protocol may have infinitely many states.
    let states_max = 20 * expected.end() + 10_000;
    while let Some((number, state)) = open.pop_front() {
        if seen.len() > states_max {
            let pinned = expected.end();
            return Finding::failed(
                Verdict::Void,
                format!("gave up after {states_max} states, with at most {pinned} pinned\n"),
            );
        }
        for step in subject.steps(&state) {
            match subject.take(&state, &step) {
                Ok(None) => {}
                Ok(Some(next)) => {
                    edges += 1;
                    if seen.insert(subject.key(&next)) {
                        origins.push((number, step));
                        open.push_back((origins.len(), next));
                    }
                }
                Err(error) => {
                    let origin = |number: usize| number.checked_sub(1).map(|it| &origins[it]);
                    let earlier = std::iter::successors(origin(number), |it| origin(it.0));
                    let mut path: Vec<_> =
                        [&step].into_iter().chain(earlier.map(|it| &it.1)).collect();
                    path.reverse();
                    return violation(subject, &path, &error);
                }
            }
        }
    }
    let mut finding = Finding::holds(edges, subject.coverage());
    if !expected.contains(&seen.len()) {
        let (least, most) = expected.into_inner();
        let expected = if least == most { least.to_string() } else { format!("{least} to {most}") };
        finding.verdict = Verdict::Changed;
        finding.explanation = format!(
            "found {} states, but the model is pinned at {expected}\n\
             If you meant to change the protocol, run `cargo model check --repin`.\n",
            seen.len()
        );
    }
    finding
}

/// Takes one walk of at most `length` steps, which `choose` proposes.
pub(crate) fn walk<S: Subject>(
    subject: &mut S,
    (random, length): (&mut Random, usize),
    mut choose: impl FnMut(&S, &S::State, &mut Random) -> Option<S::Step>,
) -> Finding {
    let (mut state, mut path) = (subject.initial(), Vec::new());
    for _ in 0..length {
        let Some(step) = choose(subject, &state, random) else { continue };
        match subject.take(&state, &step) {
            Ok(None) => {}
            Ok(Some(next)) => {
                state = next;
                path.push(step);
            }
            Err(error) => {
                return violation(subject, &path.iter().chain([&step]).collect::<Vec<_>>(), &error);
            }
        }
    }
    Finding::holds(path.len(), subject.coverage())
}

/// Replays a path whose last step has failed, and returns a finding that describes the end of that
/// path.
fn violation<S: Subject>(subject: &mut S, path: &[&S::Step], error: &Error) -> Finding {
    let (mut state, mut lines) = (subject.initial(), Vec::new());
    for (number, step) in (1..).zip(path) {
        if number + SHOWN_MAX > path.len() {
            lines.push(format!("{number:>6}  {}\n", subject.describe(&state, step)));
        }
        if let Ok(Some(next)) = subject.take(&state, step) {
            state = next;
        }
    }
    let story = lines.concat();
    Finding::failed(
        Verdict::Violated,
        format!("{story}The last step is no step of the proved protocol: {error:#}\n"),
    )
}
