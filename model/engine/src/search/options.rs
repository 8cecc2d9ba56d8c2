//! [`Options`]: what a check looks for, and how it searches.

use super::fingerprint::Width;
use clap::ValueEnum;
use ringleader_trace::Trace;
use std::path::PathBuf;
use std::time::Duration;

/// What a check looks for, and how it searches. The default checks every property on all cores,
/// without limits.
#[derive(Clone, Debug)]
pub struct Options<'a> {
    /// The only property to check, or `None` to check all properties.
    pub property: Option<&'a str>,
    /// Whether `property` is a `sometimes` property. The first state that satisfies it is then
    /// reported as its violation.
    pub is_example: bool,
    /// The properties to skip, because an earlier check found them violated.
    pub ignored: Vec<&'static str>,
    /// The maximum depth of a visited state. An initial state has depth 1.
    pub depth_max: Option<usize>,
    /// Whether to merge states that differ only in names, if the model declares them symmetric.
    pub symmetry: bool,
    /// The assumptions to make without a complete check, even if the model does not ask for that.
    pub trusted: Vec<Assumption>,
    /// The assumptions to check completely, even if the model trusts them.
    pub distrusted: Vec<Assumption>,
    /// A trace, and a number of its steps. The search then begins in the state after those steps.
    pub from: Option<(&'a Trace, usize)>,
    /// The reductions to apply even if the model does not request them.
    pub added_reductions: Vec<Reduction>,
    /// The reductions to disable even if the model requests them.
    pub removed_reductions: Vec<Reduction>,
    /// The search engine.
    pub engine: Engine,
    /// How many threads explore. With several, two checks may report different counterexamples,
    /// but each is a shortest one for its property.
    pub threads: usize,
    /// The time after which the search gives up. Time spent before resuming from a checkpoint does
    /// not count.
    pub time_limit: Option<Duration>,
    /// The memory, in bytes, at which the search gives up. It applies both to the resident size of
    /// the process and to the search's own tables. Only the built-in engine uses this field and the
    /// fields below it.
    pub memory_bytes_max: Option<usize>,
    /// The width of state fingerprints.
    pub width: Width,
    /// The checkpoint file from which the search resumes and to which it saves its progress.
    pub checkpoint: Option<Checkpoint>,
}

impl Default for Options<'_> {
    fn default() -> Self {
        Self {
            property: None,
            is_example: false,
            ignored: Vec::new(),
            depth_max: None,
            symmetry: true,
            trusted: Vec::new(),
            distrusted: Vec::new(),
            from: None,
            added_reductions: Vec::new(),
            removed_reductions: Vec::new(),
            engine: Engine::Own,
            threads: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            time_limit: None,
            memory_bytes_max: None,
            width: Width::Narrow,
            checkpoint: None,
        }
    }
}

impl Options<'_> {
    /// Returns whether a search makes this assumption without a complete check. `declared` lists what its model trusts.
    #[must_use]
    pub fn trusts(&self, assumption: Assumption, declared: &[Assumption]) -> bool {
        (declared.contains(&assumption) || self.trusted.contains(&assumption))
            && !self.distrusted.contains(&assumption)
    }

    /// Returns the time limit to pass to stateright, which keeps one only on several threads. It
    /// is at most a century, because stateright adds it to the current time, which could overflow.
    #[must_use]
    pub fn time_limit_of_stateright(&self) -> Option<Duration> {
        const CENTURY: Duration = Duration::from_hours(100 * 365 * 24);
        self.time_limit.filter(|_| self.threads > 1).map(|it| it.min(CENTURY))
    }
}

/// Something that a search needs to be true of a model. A check tests it in every state, unless it is told to trust
/// it. Its report then says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Assumption {
    /// `Hash` and `PartialEq` leave out nothing that matters.
    Hash,
    /// Nothing tells symmetric states apart.
    Symmetry,
    /// `rebase` does not change how a node behaves.
    Rebase,
    /// The messages and the state that a `Protocol` forgets have no effect.
    Forgetting,
}

/// The search engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    /// The built-in engine: finds a shortest counterexample first; supports limits and checkpoints.
    Own,
    /// Stateright's checker, the reference for state counts. No memory limit; a time limit needs several threads.
    Stateright,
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

/// A way to visit fewer states of a world by skipping some orderings of events.
///
/// A reduction only removes steps, so every counterexample that it finds also exists in the
/// unreduced world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum)]
#[non_exhaustive]
pub enum Reduction {
    /// Limits the number of nodes with pending writes to the number of crashes that can still
    /// happen. Assumes that no violation requires more such nodes at once.
    DoomedNode,
    /// Takes any step that only adds messages to the network before all other steps. Every state of
    /// the nodes remains reachable.
    EagerSends,
}

impl Reduction {
    /// Returns the name used on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DoomedNode => "doomed-node",
            Self::EagerSends => "eager-sends",
        }
    }
}
