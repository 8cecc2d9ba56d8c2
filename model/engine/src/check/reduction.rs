//! The reductions that a world's search for invariants takes on request.

use clap::ValueEnum;

/// A way to visit fewer states of a world, by leaving out orders of events.
///
/// A reduction only takes steps away, so each counterexample is also one of the whole world.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum)]
#[non_exhaustive]
pub enum Reduction {
    /// Only as many nodes have pending writes at one time as crashes may follow. Assumes that no violation needs more.
    DoomedNode,
    /// A step that only adds messages to the network comes before all others. Loses no state of the nodes.
    EagerSends,
}

impl Reduction {
    /// Its name on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::DoomedNode => "doomed-node",
            Self::EagerSends => "eager-sends",
        }
    }
}
