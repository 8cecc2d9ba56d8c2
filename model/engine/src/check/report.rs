//! The options of a check, and its report.

use super::Resource;
use crate::search::fingerprint::Width;
use crate::search::{Checkpoint, Limits, Settings};
use crate::spec::CUT;
use ringleader_trace::Trace;
use std::time::Duration;

/// How a search is run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The search engine.
    pub engine: Engine,
    /// How many threads explore.
    pub threads: usize,
    /// The time after which the search gives up.
    pub time_limit: Option<Duration>,
    /// The resident memory, in bytes, at which the search gives up. Only the built-in engine uses
    /// this field and the fields below it.
    pub memory_bytes_max: Option<usize>,
    /// The width of state fingerprints.
    pub width: Width,
    /// Whether to merge states that differ only in names, if the model declares them symmetric.
    pub symmetry: bool,
    /// The checkpoint file from which the search resumes and to which it saves its progress.
    pub checkpoint: Option<Checkpoint>,
}

/// The search engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// The built-in engine, [`crate::search`]. The first counterexample that it finds is a shortest
    /// one.
    Own,
    /// Stateright's breadth-first search, which serves as the reference for state counts.
    Stateright,
}

impl Default for Options {
    fn default() -> Self {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self {
            engine: Engine::Own,
            threads,
            time_limit: None,
            memory_bytes_max: None,
            width: Width::Narrow,
            symmetry: true,
            checkpoint: None,
        }
    }
}

impl Options {
    /// Returns the settings for the built-in engine.
    #[must_use]
    pub fn settings(&self) -> Settings {
        let limits = Limits { time: self.time_limit, memory_bytes: self.memory_bytes_max };
        Settings {
            threads: self.threads,
            width: self.width,
            limits,
            checkpoint: self.checkpoint.clone(),
        }
    }
}

/// The progress of a search.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of distinct states visited so far.
    pub states: usize,
    /// The length of the longest path so far.
    pub depth: usize,
}

/// What a search found.
#[derive(Debug)]
pub struct Report {
    /// The number of distinct states. States that differ only in names count as one.
    pub states: usize,
    /// The number of transitions between states.
    pub transitions: usize,
    /// The greatest distance of any state from the initial states. Stateright may report a larger
    /// value when it runs on several threads.
    pub depth: usize,
    /// Wall time.
    pub elapsed: Duration,
    /// The CPU time that all threads of the process used during the search, if the operating system
    /// reports it.
    pub cpu: Option<Duration>,
    /// The outcome.
    pub verdict: Verdict,
    /// How often each kind of action was taken and each coverage mark was hit.
    pub coverage: Vec<(&'static str, u64)>,
    /// The peak size in bytes of the visited set and the frontier together, if known.
    pub bytes_max: Option<usize>,
    /// The probability that two states had the same fingerprint, so that one was missed. `None` if
    /// whole states are compared.
    pub collision_odds: Option<f64>,
}

/// How a search ended.
#[derive(Debug)]
pub enum Verdict {
    /// Every state within the bounds was visited; every property holds.
    Holds,
    /// A property fails.
    Violated {
        /// The name of the property.
        property: &'static str,
        /// A shortest counterexample.
        trace: Trace,
    },
    /// Every state was visited and nothing fails, but something that should happen never did: the
    /// model does not test what it claims to.
    Vacuous {
        /// The events that never happened, and the names of the properties that were not exercised.
        missing: Vec<&'static str>,
    },
    /// A limit was reached first.
    Incomplete {
        /// The resource that ran out.
        out_of: Resource,
    },
    /// The search could not start or continue, or its result is [undecided](Verdict::undecided).
    Unusable {
        /// The reason: a problem with the checkpoint, or a description of what was not checked.
        why: String,
    },
}

/// The prefix of `why` that marks an undecided verdict. [`Verdict`] is part of the released API, so
/// it cannot get a new variant.
const UNDECIDED: &str = "undecided: ";

impl Verdict {
    /// Returns the verdict for a check that found no violation but cannot confirm that the
    /// properties hold.
    #[must_use]
    pub fn undecided(why: &str) -> Self {
        Self::Unusable { why: format!("{UNDECIDED}{why}") }
    }

    /// Returns what was left unchecked, if the verdict is [undecided](Self::undecided).
    #[must_use]
    pub fn why_undecided(&self) -> Option<&str> {
        let Self::Unusable { why } = self else { return None };
        why.strip_prefix(UNDECIDED)
    }

    /// Returns whether the verdict is undecided only because the search reached a depth limit.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.why_undecided().is_some_and(|it| it.starts_with(CUT))
    }
}

impl Report {
    /// Returns the report for a search that never started.
    #[must_use]
    pub fn empty(verdict: Verdict) -> Self {
        Self {
            states: 0,
            transitions: 0,
            depth: 0,
            elapsed: Duration::ZERO,
            cpu: None,
            verdict,
            coverage: Vec::new(),
            bytes_max: None,
            collision_odds: None,
        }
    }
}

/// The longest time limit to pass to stateright. Stateright adds the limit to the current time, so
/// a longer limit could overflow.
#[doc(hidden)]
pub const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// Returns the CPU time used since `before`.
#[doc(hidden)]
#[must_use]
pub fn cpu_since(before: Option<Duration>) -> Option<Duration> {
    Some(cpu_time()?.saturating_sub(before?))
}

/// Returns the user and kernel CPU time of all threads of this process, if the operating system
/// reports it.
#[doc(hidden)]
#[must_use]
pub fn cpu_time() -> Option<Duration> {
    /// The unit of the times in `/proc/self/stat`, regardless of the kernel's timer frequency.
    const TICK: Duration = Duration::from_millis(10);
    let text = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is the process name in parentheses, and may contain any character. The CPU
    // times are fields 14 and 15.
    let (_, fields) = text.rsplit_once(')')?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u32>);
    Some(TICK * ticks.sum::<Result<u32, _>>().ok()?)
}
