//! The result of a search with packed states.

use super::limits::Resource;
use std::time::Duration;

/// What the search of an [`Explore`](super::Explore) found.
#[derive(Debug)]
pub struct Exploration {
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
    pub end: End,
    /// One bit per property: whether some state satisfied its predicate.
    pub seen: u32,
    /// The raw coverage counters. [`Explore::coverage`](super::Explore::coverage) pairs them with
    /// their names.
    pub coverage: Vec<u64>,
    /// The peak size in bytes of the visited set and the frontier together.
    pub bytes_max: usize,
}

/// How a search ended.
#[derive(Debug)]
pub enum End {
    /// Every state was visited.
    Exhausted,
    /// A property fails.
    Violated {
        /// The index of the property.
        property: usize,
        /// A shortest path to the failing state.
        path: Vec<Step>,
    },
    /// Nothing is violated up to the depth limit, and there are deeper states.
    Cut,
    /// A limit was reached first.
    OutOf(Resource),
}

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The packed state before the step.
    pub packed: Vec<u8>,
    /// The packed state after the step.
    pub after: Vec<u8>,
}
