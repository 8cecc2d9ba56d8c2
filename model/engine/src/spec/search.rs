//! The check of one [`Spec`]: invariants and steps during the search, then liveness on the whole graph.
//!
//! If the search has merged states that differ, or its counterexample does not replay, a second search follows. That one
//! tells states apart by their `Debug` forms too.

use super::Spec;
use super::checks::{HashTrust, Selection};
use super::ledger::Ledger;
use super::merges::difference;
use super::space::Values;
use super::typed::Mode;
use super::verdict::Finding;
use crate::search::fingerprint::Width;
use crate::search::limits::{self, Resource, Watch};
use crate::search::{self, CheckpointError, Progress, checkpoint, levels};
use ringleader_trace::Trace;
use std::collections::BTreeMap;
use std::time::Duration;

/// Begins the reason why a search with a depth limit is undecided.
pub(crate) const CUT: &str = "the search was cut at depth ";

/// Says that a search found no violation before its depth limit, and that there are deeper states.
#[doc(hidden)]
#[must_use]
pub fn cut_at(depth: usize) -> String {
    format!("{CUT}{depth}: nothing is violated up to there, and nothing beyond it was checked")
}

/// Why a counterexample is not reported.
#[doc(hidden)]
#[must_use]
pub fn wrong_symmetry(property: &str) -> String {
    format!(
        "the symmetry is wrong: it shows a violation of {property} that no run without the symmetry has"
    )
}

/// How a search is run.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Settings<'a> {
    /// Look for a violation of this property alone.
    pub property: Option<&'a str>,
    /// How many threads explore. The default is 1. With more, runs may report different counterexamples, each as
    /// short as any to its property.
    pub threads: usize,
    /// Whether to use the model's symmetry, if it has one. The default is true.
    pub symmetry: bool,
    /// How long fingerprints are. The default is 64 bits.
    pub width: Width,
    /// Visit no state beyond this depth. An initial state has the depth 1. If deeper states exist and nothing is
    /// violated, the search is undecided.
    pub depth_max: Option<usize>,
    /// Whether all states are told apart by their `Debug` forms as well as by their `Hash`.
    pub(crate) by_debug: bool,
    /// The properties that are not judged.
    pub(crate) ignored: &'a [&'static str],
    /// Whether `property` is a `sometimes` property, whose first example counts as its violation.
    pub(crate) is_example: bool,
}

impl Default for Settings<'_> {
    fn default() -> Self {
        Self {
            property: None,
            threads: 1,
            symmetry: true,
            width: Width::Narrow,
            depth_max: None,
            by_debug: false,
            ignored: &[],
            is_example: false,
        }
    }
}

/// What a search found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// Distinct states.
    pub states: usize,
    /// Steps between them.
    pub transitions: usize,
    /// The number of states on the longest shortest path.
    pub depth: usize,
    /// The verdict.
    pub ending: Ending,
    /// How often each kind of action was taken, and how many steps left the boundary if any did. Then,
    /// how many states satisfy each `sometimes` property, and the
    /// trigger of each property that has one.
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
        /// Its name.
        property: &'static str,
        /// A shortest path to a state that violates it or to a trap, or a [lasso](Trace::lasso).
        trace: Trace,
    },
    /// Nothing fails, but some `sometimes` properties hold in no state, or some properties were not exercised.
    Vacuous {
        /// Their names.
        missing: Vec<&'static str>,
    },
    /// The caller stopped the search.
    Stopped,
    /// No violation was found, but the search cannot vouch for the properties.
    Undecided {
        /// What was not judged, and why.
        why: String,
    },
}

/// The bytes are damaged, or were saved by a search of another model or with other settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResumeError;

impl std::fmt::Display for ResumeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the saved search is damaged, or is of another model or other settings")
    }
}

impl std::error::Error for ResumeError {}

/// A search that can be stopped, continued, and [saved](Search::save).
pub struct Search<'s> {
    first: Levels<'s>,
    /// The search that tells states apart by `Debug`, once that has begun.
    second: Option<Levels<'s>>,
}

type Levels<'s> = levels::Search<Values<'s>>;
/// Gets the progress and the bytes in use, and may stop a search.
type Proceed<'p> = &'p mut dyn FnMut(Progress, usize) -> bool;

/// The result of [`Spec::search_within`].
pub(crate) struct Limited {
    pub(crate) outcome: Outcome,
    /// The limit that stopped the search.
    pub(crate) out_of: Option<Resource>,
    /// The wall time, including that of earlier processes.
    pub(crate) elapsed: Duration,
    pub(crate) bytes_max: usize,
}

impl Spec {
    /// Explores the model. With `property`, looks for a violation of that one alone. `proceed` is
    /// told the number of states and the depth now and then, and may stop the search.
    pub fn check(
        &self,
        property: Option<&str>,
        threads: usize,
        proceed: &mut dyn FnMut(usize, usize) -> bool,
    ) -> Outcome {
        self.search(Settings { property, threads, ..Settings::default() }).run(proceed)
    }

    /// A search that has visited the initial states.
    #[must_use]
    pub fn search(&self, settings: Settings<'_>) -> Search<'_> {
        let mut search =
            levels::Search::new(self.space(settings), settings.threads, settings.width);
        search.start();
        Search { first: search, second: None }
    }

    /// Searches within limits, from and to a checkpoint. A second search keeps the limits, but has no checkpoint.
    pub(crate) fn search_within(
        &self,
        settings: Settings<'_>,
        how: &search::Settings,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Limited, CheckpointError> {
        let mut watch = Watch::new(how.limits);
        let (first, mut out_of) = limits::run(self.space(settings), how, progress)?;
        let mut search = Search { first, second: None };
        let outcome = search.conclude(out_of.is_none(), &mut |now, bytes| {
            out_of = watch.look(now, bytes, progress);
            out_of.is_none()
        });
        let bytes_max = search.first.bytes_max + search.second.map_or(0, |it| it.bytes_max);
        Ok(Limited { outcome, out_of, elapsed: search.first.elapsed(), bytes_max })
    }

    fn space(&self, settings: Settings<'_>) -> Values<'_> {
        let selection = Selection::new(self, settings);
        let mode = selection.mode(self, settings);
        let depth_max = settings.depth_max.into_iter().chain(self.checks.depth_max).min();
        Values::new(self, selection, mode, depth_max)
    }
}

impl<'s> Search<'s> {
    /// Searches until there is a verdict, or until `proceed` returns false. It is told the number of states and
    /// the depth now and then. A search that was stopped continues with the next call.
    pub fn run(&mut self, proceed: &mut dyn FnMut(usize, usize) -> bool) -> Outcome {
        let proceed = &mut |now: Progress, _| proceed(whole(now.states), now.depth);
        let has_ended = self.first.run(proceed);
        self.conclude(has_ended, proceed)
    }

    /// The progress so far, for [`Self::resume`]. The format may change with any release.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        checkpoint::to_bytes(&self.first, &self.identity())
    }

    /// Replaces the progress by what [`Self::save`] returned. The rules of the model must not have changed since:
    /// of the states that were visited before, only a sample is judged again.
    ///
    /// # Errors
    ///
    /// If the bytes are damaged or belong to another search. This one is then unchanged.
    pub fn resume(&mut self, saved: &[u8]) -> Result<(), ResumeError> {
        let mut search = self.anew(self.first.space.mode);
        checkpoint::from_bytes(&mut search, &self.identity(), saved).ok_or(ResumeError)?;
        *self = Self { first: search, second: None };
        Ok(())
    }

    /// Identifies the model and the settings.
    fn identity(&self) -> String {
        let Values { spec, selection, mode, depth_max, .. } = &self.first.space;
        let properties = (selection.names(), selection.predicates());
        format!("{:?}", (spec.name, &spec.bounds, mode.symmetry, mode.width, depth_max, properties))
    }

    /// A search for the same properties that has visited nothing.
    fn anew(&self, mode: Mode) -> Levels<'s> {
        let Values { spec, selection, depth_max, .. } = &self.first.space;
        let space = Values::new(spec, selection.clone(), mode, *depth_max);
        levels::Search::new(space, self.first.threads(), mode.width)
    }

    /// Whether the search has met states that differ although they hash alike.
    pub(super) fn has_merged(&self) -> bool {
        !self.first.space.ledger().samples.merges.is_empty()
    }

    /// Turns the end of the first search into an outcome, with a second search if the first cannot be trusted.
    fn conclude(&mut self, has_ended: bool, proceed: Proceed<'_>) -> Outcome {
        if !has_ended {
            return outcome(&self.first, Ending::Stopped);
        }
        let (space, states) = (&self.first.space, whole(self.first.progress().states));
        // A `Hash` that leaves out a harmless counter can make the second search endless.
        let states_max = states.saturating_mul(10).max(200_000);
        let is_trusted = space.spec.checks.hash != HashTrust::Sampled && !space.mode.by_debug;
        let finding = space.finding(&space.ledger(), self.first.is_cut());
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
        // Without a sign of merged states, a counterexample that does not replay is the fault of the symmetry.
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
            // The count stays that of the first search, because a program may have pinned it.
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

/// The ending of a finished search that no other search will follow.
fn ending_of(search: &Levels<'_>) -> Ending {
    let space = &search.space;
    let finding = space.finding(&space.ledger(), search.is_cut());
    match finding {
        Finding::Other(ending) => ending,
        Finding::Violation(claim) => space
            .replay(&claim, space.mode.by_debug, usize::MAX)
            .unwrap_or_else(|| space.blame(claim.property)),
    }
}

/// The note of a search that has not compared all the states that share a fingerprint.
const SAMPLED: &str =
    "assumes that states with the same `Hash` are equal; a sample of them was compared";

/// The note of a search that has compared them all. A field can still be missing from both.
const COMPARED: &str =
    "assumes that states with the same `Hash` and the same `Debug` form are equal";

/// Adds a search's counts and notes to its ending.
fn outcome(search: &Levels<'_>, mut ending: Ending) -> Outcome {
    let (space, Progress { states, transitions, depth }) = (&search.space, search.progress());
    let (ledger, mut notes) = (space.ledger(), Vec::new());
    let has_passed = matches!(ending, Ending::Holds | Ending::Vacuous { .. });
    if let Some(depth) = space.depth_max.filter(|_| search.is_cut()) {
        let is_open =
            matches!(&ending, Ending::Undecided { why } if why.contains("the depth limit"));
        if space.spec.checks.depth_max == Some(depth) {
            notes.push(format!(
                "{CUT}{depth}, where the model's bounds end; nothing beyond it was checked"
            ));
        } else if has_passed || is_open {
            ending = Ending::Undecided { why: cut_at(depth) };
        }
    }
    if has_passed && ledger.idle > 0 {
        notes.push(format!(
            "states that are not final and have only steps that change nothing: {}; as in TLC, these are no deadlocks",
            ledger.idle
        ));
    }
    let assumption = match space.spec.checks.hash {
        HashTrust::Exact => None,
        _ if space.mode.by_debug => Some(COMPARED),
        HashTrust::Sampled => Some(if ledger.samples.is_partial { SAMPLED } else { COMPARED }),
        HashTrust::Assumed => Some("assumes that states with the same `Hash` are equivalent"),
    };
    notes.extend(assumption.filter(|_| has_passed).map(str::to_owned));
    Outcome {
        states: whole(states),
        transitions: whole(transitions),
        depth: depth + usize::from(search.has_deeper_states()),
        ending,
        coverage: space.coverage(&ledger),
        notes,
    }
}

impl Values<'_> {
    fn coverage(&self, ledger: &Ledger) -> Vec<(&'static str, u64)> {
        let mut kinds = BTreeMap::new();
        for (kind, count) in &ledger.kinds {
            *kinds.entry(kind.name()).or_default() += count;
        }
        let witnesses = &self.selection.witnesses;
        let total = |column| ledger.witnessed.iter().skip(column).step_by(witnesses.len()).sum();
        let witnesses = witnesses.iter().enumerate().map(|(column, it)| (it.name, total(column)));
        kinds.into_iter().chain(witnesses).collect()
    }

    /// If the search has merged states that differ, says in what, and whether a property or a step tells them apart.
    fn merged_states(&self) -> Option<(String, bool)> {
        let ledger = self.ledger();
        let state = |(from, action)| {
            Some(self.spec.follow(&ledger.path(from, Some(action)), Mode::PLAIN)?.pop()?.1)
        };
        let pairs = ledger
            .samples
            .merges
            .iter()
            .filter_map(|&[one, other]| Some([state(one)?, state(other)?]));
        let judged =
            pairs.map(|it| (self.spec.behave_differently(&self.selection, self.mode, &it), it));
        let (is_harmful, pair) = judged.min_by_key(|it| !it.0)?;
        Some((difference(&pair), is_harmful))
    }

    /// The ending of a search whose counterexample does not replay.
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

/// Counts are kept in 64 bits; no search visits more states than there are addresses.
fn whole(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}
