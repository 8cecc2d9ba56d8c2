//! Checks one [`Spec`]: invariants and step properties during the search, and then liveness on the
//! whole graph.
//!
//! If the search merged different states, or its counterexample does not replay, a second search
//! follows that also distinguishes states by their `Debug` output.

use super::Spec;
use super::checks::{HashTrust, Selection};
use super::findings::Findings;
use super::merges::difference;
use super::space::Values;
use super::typed::Mode;
use super::verdict::Finding;
use crate::search::limits::{self, Resource, Watch};
use crate::search::options::Options;
use crate::search::{CheckpointError, Progress, checkpoint, levels};
use ringleader_trace::Trace;
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the message for a counterexample that is not reported because it occurs only under
/// symmetry reduction.
#[must_use]
pub fn wrong_symmetry(property: &str) -> String {
    format!(
        "the symmetry is wrong: it shows a violation of {property} that no run without the symmetry has"
    )
}

/// What a search found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The number of distinct states.
    pub states: usize,
    /// The number of transitions between states.
    pub transitions: usize,
    /// The depth of the deepest state, measured in states along a shortest path.
    pub depth: usize,
    /// The verdict.
    pub ending: Ending,
    /// The coverage counts by name. First come the number of times each kind of action was taken
    /// and, if any, the number of steps that left the boundary. Then come the numbers of states
    /// that satisfy each `sometimes` property and each trigger.
    pub coverage: Vec<(&'static str, u64)>,
    /// What the verdict assumes or leaves out, besides the model's bounds.
    pub notes: Vec<String>,
}

/// How a search ended.
#[derive(Debug)]
#[non_exhaustive]
pub enum Ending {
    /// Every state was visited, and every property holds.
    Holds,
    /// A property fails.
    Violated {
        /// The name of the property.
        property: &'static str,
        /// A shortest path to a violating state or to a trap, or a [lasso](Trace::lasso).
        trace: Trace,
    },
    /// Nothing fails, but some `sometimes` properties hold in no state, or some properties were not exercised.
    Vacuous {
        /// The names of those properties.
        missing: Vec<&'static str>,
    },
    /// Nothing is violated up to [`Options::depth_max`], and there are deeper states.
    Cut {
        /// The depth limit.
        depth: usize,
    },
    /// The caller stopped the search.
    Stopped,
    /// No violation was found, but the search cannot confirm that the properties hold.
    Undecided {
        /// A description of what was not checked, and why.
        why: String,
    },
}

/// The error for saved bytes that are corrupt, or that come from a search of another model or with
/// other options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResumeError;

impl std::fmt::Display for ResumeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the saved search is damaged, or is of another model or other options")
    }
}

impl std::error::Error for ResumeError {}

/// A search that can be stopped, continued, and [saved](Search::save).
pub struct Search<'s> {
    first: Levels<'s>,
    /// The second search, which distinguishes states by `Debug`, if it has started.
    second: Option<Levels<'s>>,
}

type Levels<'s> = levels::Search<Values<'s>>;
/// A callback that receives the progress and the memory use in bytes, and returns false to stop the
/// search.
type Proceed<'p> = &'p mut dyn FnMut(Progress, usize) -> bool;

/// The result of [`Spec::search_within`].
pub(crate) struct Limited {
    pub(crate) outcome: Outcome,
    /// The resource that ran out, if a limit stopped the search.
    pub(crate) out_of: Option<Resource>,
    /// The wall time, including the time before the search was resumed from a checkpoint.
    pub(crate) elapsed: Duration,
    pub(crate) bytes_max: usize,
}

impl Spec {
    /// Explores the model. If `property` is given, checks only that property. `proceed` is called
    /// periodically with the number of states and the depth, and returns false to stop the search.
    pub fn check(
        &self,
        property: Option<&str>,
        threads: usize,
        proceed: &mut dyn FnMut(usize, usize) -> bool,
    ) -> Outcome {
        self.search(&Options { property, threads, ..Options::default() }).run(proceed)
    }

    /// Starts a search, and returns it once it has visited the initial states. The caller
    /// decides when this search stops and where it is saved, so the options' engine, limits of time
    /// and memory, and checkpoint do not apply.
    #[must_use]
    pub fn search(&self, options: &Options<'_>) -> Search<'_> {
        let mut search = levels::Search::new(self.space(options), options.threads, options.width);
        search.start();
        Search { first: search, second: None }
    }

    /// Searches within the options' limits, resuming from and saving to their checkpoint. If a second
    /// search is needed, it observes the same limits but is not checkpointed.
    pub(crate) fn search_within(
        &self,
        options: &Options<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Limited, CheckpointError> {
        let mut watch = Watch::new(options);
        let (first, mut out_of) = limits::run(self.space(options), options, progress)?;
        let mut search = Search { first, second: None };
        let outcome = search.conclude(out_of.is_none(), &mut |now, bytes| {
            out_of = watch.look(now, bytes, progress);
            out_of.is_none()
        });
        let bytes_max = search.first.bytes_max + search.second.map_or(0, |it| it.bytes_max);
        Ok(Limited { outcome, out_of, elapsed: search.first.elapsed(), bytes_max })
    }

    fn space(&self, options: &Options<'_>) -> Values<'_> {
        let selection = Selection::new(self, options);
        let mode = selection.mode(self, options);
        let depth_max = options.depth_max.into_iter().chain(self.checks.depth_max).min();
        Values::new(self, selection, mode, depth_max)
    }
}

impl<'s> Search<'s> {
    /// Searches until there is a verdict, or until `proceed` returns false. `proceed` is called
    /// periodically with the number of states and the depth. A stopped search continues with the
    /// next call.
    pub fn run(&mut self, proceed: &mut dyn FnMut(usize, usize) -> bool) -> Outcome {
        let proceed = &mut |now: Progress, _| proceed(whole(now.states), now.depth);
        let has_ended = self.first.run(proceed);
        self.conclude(has_ended, proceed)
    }

    /// Serializes the progress so far, for [`Self::resume`]. The format may change with any
    /// release.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        checkpoint::to_bytes(&self.first, &self.identity())
    }

    /// Restores the progress that [`Self::save`] returned. The model's rules must not have changed
    /// in the meantime, because only a sample of the previously visited states is checked again.
    ///
    /// # Errors
    ///
    /// If the bytes are corrupt or belong to another search. `self` is then unchanged.
    pub fn resume(&mut self, saved: &[u8]) -> Result<(), ResumeError> {
        let mut search = self.anew(self.first.space.mode);
        checkpoint::from_bytes(&mut search, &self.identity(), saved).ok_or(ResumeError)?;
        *self = Self { first: search, second: None };
        Ok(())
    }

    /// Identifies the model and the options.
    fn identity(&self) -> String {
        let Values { spec, selection, mode, depth_max, .. } = &self.first.space;
        let properties = (selection.names(), selection.predicates());
        format!("{:?}", (spec.name, &spec.bounds, mode.symmetry, mode.width, depth_max, properties))
    }

    /// Creates an empty search for the same properties.
    fn anew(&self, mode: Mode) -> Levels<'s> {
        let Values { spec, selection, depth_max, .. } = &self.first.space;
        let space = Values::new(spec, selection.clone(), mode, *depth_max);
        levels::Search::new(space, self.first.threads(), mode.width)
    }

    /// Returns whether the search has found different states with equal hashes.
    pub(super) fn has_merged(&self) -> bool {
        !self.first.space.findings().samples.merges.is_empty()
    }

    /// Converts the result of the first search into an outcome. Runs a second search if the first
    /// cannot be trusted.
    fn conclude(&mut self, has_ended: bool, proceed: Proceed<'_>) -> Outcome {
        if !has_ended {
            return outcome(&self.first, Ending::Stopped);
        }
        let (space, states) = (&self.first.space, whole(self.first.progress().states));
        // Cap the second search, which can be endless if `Hash` omits a harmless counter.
        let states_max = states.saturating_mul(10).max(200_000);
        let is_trusted = space.spec.checks.hash != HashTrust::Sampled && !space.mode.by_debug;
        let finding = space.finding(&space.findings(), self.first.is_cut());
        let (ending, unconfirmed) = match finding {
            Finding::Other(ending) => (Some(ending), None),
            Finding::Violation(claim) => match space.replay(&claim, !is_trusted, states_max) {
                Some(violated) => return outcome(&self.first, violated),
                None => (space.replay(&claim, false, states_max), Some(claim.property)),
            },
        };
        let (difference, is_harmful) = space.merged_states().unzip();
        let is_wrong = ending.is_none() || is_harmful == Some(true);
        let Some(ending) = ending.or_else(|| unconfirmed.map(|it| space.blame(it))) else {
            unreachable!("a finding is an ending or a claim")
        };
        if unconfirmed.is_none() && difference.is_none() {
            return outcome(&self.first, ending);
        }
        // If no merged states were detected, a counterexample that does not replay must come from a
        // wrong symmetry.
        let blames_symmetry = is_wrong && space.mode.symmetry && difference.is_none();
        let symmetry = space.mode.symmetry && !blames_symmetry;
        let mode = Mode { by_debug: !is_trusted, symmetry, ..space.mode };
        let second = self.second.take().unwrap_or_else(|| {
            let mut second = self.anew(mode);
            second.start();
            second
        });
        let second = self.second.insert(second);
        let mut is_capped = false;
        let has_ended = second.run(&mut |now, bytes| {
            is_capped = !is_wrong && whole(now.states) > states_max;
            !is_capped && proceed(now, bytes)
        });
        let (mut outcome, remedy) = match has_ended.then(|| ending_of(second)) {
            None if is_capped => (
                outcome(&self.first, ending),
                format!(
                    "that made no difference in the first {states_max} states, and the verdict assumes that it never does"
                ),
            ),
            None => return outcome(second, Ending::Stopped),
            Some(Ending::Holds | Ending::Vacuous { .. }) if blames_symmetry => {
                return outcome(second, ending);
            }
            // Report the state count of the first search, because a program may have pinned it.
            Some(Ending::Holds) if !is_wrong && matches!(ending, Ending::Holds) => (
                outcome(&self.first, ending),
                "a second search that tells them apart by `Debug` has the same verdict".to_owned(),
            ),
            Some(ending) => {
                (outcome(second, ending), "so this search told them apart by `Debug`".to_owned())
            }
        };
        if let Some(difference) = difference {
            outcome.notes.retain(|it| it != SAMPLED && it != COMPARED);
            outcome
                .notes
                .push(format!("`Hash` merges states that differ ({difference}); {remedy}"));
        }
        outcome
    }
}

/// Returns the ending of a finished search, when no further search will follow.
fn ending_of(search: &Levels<'_>) -> Ending {
    let space = &search.space;
    let finding = space.finding(&space.findings(), search.is_cut());
    match finding {
        Finding::Other(ending) => ending,
        Finding::Violation(claim) => space
            .replay(&claim, space.mode.by_debug, usize::MAX)
            .unwrap_or_else(|| space.blame(claim.property)),
    }
}

/// The note for a search that compared only a sample of the states that share a fingerprint.
const SAMPLED: &str =
    "assumes that states with the same `Hash` are equal; a sample of them was compared";

/// The note for a search that compared all states that share a fingerprint. A field can still be
/// missing from both `Hash` and `Debug`.
const COMPARED: &str =
    "assumes that states with the same `Hash` and the same `Debug` form are equal";

/// Adds a search's counts and notes to its ending.
fn outcome(search: &Levels<'_>, mut ending: Ending) -> Outcome {
    let (space, Progress { states, transitions, depth }) = (&search.space, search.progress());
    let (findings, mut notes) = (space.findings(), Vec::new());
    let has_passed = matches!(ending, Ending::Holds | Ending::Vacuous { .. });
    if let Some(depth) = space.depth_max.filter(|_| search.is_cut()) {
        if space.spec.checks.depth_max == Some(depth) {
            notes.push(format!(
                "the search was cut at depth {depth}, where the model's bounds end; nothing beyond it was checked"
            ));
        } else if has_passed {
            ending = Ending::Cut { depth };
        }
    }
    if has_passed && findings.idle > 0 {
        notes.push(format!(
            "states that are not final and have only steps that change nothing: {}; as in TLC, these are no deadlocks",
            findings.idle
        ));
    }
    let assumption = match space.spec.checks.hash {
        HashTrust::Exact => None,
        _ if space.mode.by_debug => Some(COMPARED),
        HashTrust::Sampled => Some(if findings.samples.is_partial { SAMPLED } else { COMPARED }),
        HashTrust::Assumed => Some("assumes that states with the same `Hash` are equivalent"),
    };
    notes.extend(assumption.filter(|_| has_passed).map(str::to_owned));
    Outcome {
        states: whole(states),
        transitions: whole(transitions),
        depth: depth + usize::from(search.has_deeper_states()),
        ending,
        coverage: space.coverage(&findings),
        notes,
    }
}

impl Values<'_> {
    fn coverage(&self, findings: &Findings) -> Vec<(&'static str, u64)> {
        let mut kinds = BTreeMap::new();
        for (kind, count) in &findings.kinds {
            *kinds.entry(kind.name()).or_default() += count;
        }
        let witnesses = &self.selection.witnesses;
        let total = |column| findings.witnessed.iter().skip(column).step_by(witnesses.len()).sum();
        let witnesses = witnesses.iter().enumerate().map(|(column, it)| (it.name, total(column)));
        kinds.into_iter().chain(witnesses).collect()
    }

    /// If the search merged different states, returns a description of their difference and whether
    /// a property or a step distinguishes them.
    fn merged_states(&self) -> Option<(String, bool)> {
        let findings = self.findings();
        let state = |(from, action)| {
            Some(self.spec.follow(&findings.path(from, Some(action)), Mode::PLAIN)?.pop()?.1)
        };
        let pairs = findings
            .samples
            .merges
            .iter()
            .filter_map(|&[one, other]| Some([state(one)?, state(other)?]));
        let judged =
            pairs.map(|it| (self.spec.behave_differently(&self.selection, self.mode, &it), it));
        let (is_harmful, pair) = judged.min_by_key(|it| !it.0)?;
        Some((difference(&pair), is_harmful))
    }

    /// Returns the undecided ending for a search whose counterexample does not replay.
    fn blame(&self, property: &str) -> Ending {
        let why = if self.mode.symmetry {
            wrong_symmetry(property)
        } else {
            format!(
                "the counterexample to {property} does not replay: the model is not deterministic, or its `Hash` merges \
                 states that behave differently"
            )
        };
        Ending::Undecided { why }
    }
}

/// Converts a 64-bit count to `usize`. The count fits, because no search visits more states than
/// there are addresses.
fn whole(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}
