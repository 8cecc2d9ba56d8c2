//! The settings of a search, and what it reports.

use super::fingerprint::Width;
use std::path::PathBuf;
use std::time::Duration;

/// How a search is run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// How many threads explore.
    pub threads: usize,
    /// The width of state fingerprints.
    pub width: Width,
    /// The time and memory limits.
    pub limits: Limits,
    /// The checkpoint from which the search resumes and to which it saves its progress.
    pub checkpoint: Option<Checkpoint>,
}

impl Default for Settings {
    fn default() -> Self {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let limits = Limits::default();
        Self { threads, width: Width::Narrow, limits, checkpoint: None }
    }
}

/// The limits at which a search gives up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// The maximum running time in this process. Time spent before resuming from a checkpoint does
    /// not count.
    pub time: Option<Duration>,
    /// The maximum memory in bytes. Applies both to the resident size of the process and to the
    /// search's own tables.
    pub memory_bytes: Option<usize>,
}

/// A file from which a search can resume.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    /// The path of the file. If the file exists, the search resumes from it.
    pub path: PathBuf,
    /// A description of what is explored. A file with a different identity is rejected.
    pub identity: String,
    /// The interval between saves. The checkpoint is also saved whenever a limit ends the search.
    pub every: Duration,
}

/// The progress of a search.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The number of distinct states visited so far.
    pub states: u64,
    /// The number of successors generated so far, including those that were already visited.
    pub transitions: u64,
    /// The depth reached so far. An initial state has depth 1.
    pub depth: usize,
}

/// What a search found.
#[derive(Debug)]
pub struct Outcome {
    /// The number of distinct states.
    pub states: u64,
    /// The number of successors generated, including those that were already visited.
    pub transitions: u64,
    /// The depth of the deepest state, measured in states along a shortest path. The depth is 1 if
    /// the initial states have no successors.
    pub depth: usize,
    /// The wall time, including the time before the search was resumed from a checkpoint.
    pub elapsed: Duration,
    /// How the search ended.
    pub ending: Ending,
    /// One bit per property: whether some state satisfied its predicate.
    pub seen: u32,
    /// The raw coverage counters. [`Explore::coverage`](super::Explore::coverage) pairs them with
    /// their names.
    pub coverage: Vec<u64>,
    /// The peak size in bytes of the visited set and the frontier together.
    pub bytes_max: usize,
    /// The width of the fingerprints that were used.
    pub width: Width,
}

/// How a search ended.
#[derive(Debug)]
pub enum Ending {
    /// Every state was visited.
    Exhausted,
    /// A property fails.
    Violated {
        /// The index of the property.
        property: usize,
        /// A shortest path to the failing state.
        path: Vec<Step>,
    },
    /// The time ran out.
    OutOfTime,
    /// The memory ran out.
    OutOfMemory,
}

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The packed state before the step.
    pub packed: Vec<u8>,
    /// The packed state after the step.
    pub after: Vec<u8>,
}
