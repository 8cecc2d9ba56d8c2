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
    /// Give up after this long.
    pub time_limit: Option<Duration>,
    /// Give up with so many bytes resident. Our engine alone looks at it, and at what follows.
    pub memory_bytes_max: Option<usize>,
    /// How long fingerprints are.
    pub width: Width,
    /// Whether states that differ only in names are one, where the model says that they are.
    pub symmetry: bool,
    /// A file to go on from, and to write what is needed for that.
    pub checkpoint: Option<Checkpoint>,
}

/// The search engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// [`crate::search`]: the first counterexample is a shortest one.
    Own,
    /// Stateright's breadth-first search: the reference of counts.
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
    /// The settings for the built-in engine.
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

/// Where a search is.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// Different states so far.
    pub states: usize,
    /// The longest path so far.
    pub depth: usize,
}

/// What a search found.
#[derive(Debug)]
pub struct Report {
    /// Different states, one of each that differ only in names.
    pub states: usize,
    /// Steps between them.
    pub transitions: usize,
    /// The length of the longest shortest path. Stateright on several threads may say more.
    pub depth: usize,
    /// Wall time.
    pub elapsed: Duration,
    /// CPU time of the whole process meanwhile, on all threads, where the system tells.
    pub cpu: Option<Duration>,
    /// The outcome.
    pub verdict: Verdict,
    /// How often each kind of action was taken and each mark hit.
    pub coverage: Vec<(&'static str, u64)>,
    /// Most bytes of visited set and waiting states at one time, where that is known.
    pub bytes_max: Option<usize>,
    /// The odds that two states shared a fingerprint, so that one was missed; nothing where whole
    /// states are compared.
    pub collision_odds: Option<f64>,
}

/// How a search ended.
#[derive(Debug)]
pub enum Verdict {
    /// Every state within the bounds was visited; every property holds.
    Holds,
    /// A property fails.
    Violated {
        /// Its name.
        property: &'static str,
        /// A shortest way there.
        trace: Trace,
    },
    /// Every state was visited and nothing fails, but something that should happen never did: the
    /// model does not test what it claims to.
    Vacuous {
        /// What never happened, and the names of the properties that were not exercised.
        missing: Vec<&'static str>,
    },
    /// A limit was reached first.
    Incomplete {
        /// What ran out.
        out_of: Resource,
    },
    /// The search could not begin or not go on, or it is [undecided](Verdict::undecided).
    Unusable {
        /// What is wrong with its checkpoint, or what was not judged.
        why: String,
    },
}

/// Begins the reason of an undecided verdict. [`Verdict`] is released, so it cannot get a further variant.
const UNDECIDED: &str = "undecided: ";

impl Verdict {
    /// The verdict of a check that found no violation, but cannot vouch for the properties.
    #[must_use]
    pub fn undecided(why: &str) -> Self {
        Self::Unusable { why: format!("{UNDECIDED}{why}") }
    }

    /// What was not judged, if the verdict is [undecided](Self::undecided).
    #[must_use]
    pub fn why_undecided(&self) -> Option<&str> {
        let Self::Unusable { why } = self else { return None };
        why.strip_prefix(UNDECIDED)
    }

    /// Whether the verdict is undecided only because a depth limit has cut the search.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.why_undecided().is_some_and(|it| it.starts_with(CUT))
    }
}

impl Report {
    /// The report of a search that did not begin.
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

/// Stateright adds its limit to the time of day, which a longer one may overflow.
#[doc(hidden)]
pub const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);

/// CPU time since `before`.
#[doc(hidden)]
#[must_use]
pub fn cpu_since(before: Option<Duration>) -> Option<Duration> {
    Some(cpu_time()?.saturating_sub(before?))
}

/// CPU time of this process, all threads, in user mode and in the kernel; where the system tells.
#[doc(hidden)]
#[must_use]
pub fn cpu_time() -> Option<Duration> {
    /// How Linux counts here, whatever its clock does.
    const TICK: Duration = Duration::from_millis(10);
    let text = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The second field is a name in parentheses, and may hold anything. The times are the 14th and
    // the 15th.
    let (_, fields) = text.rsplit_once(')')?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<u32>);
    Some(TICK * ticks.sum::<Result<u32, _>>().ok()?)
}
