//! Optional state-space reductions for checking the invariants of a world.

use clap::ValueEnum;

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
