//! The rules that prune the search, each of which can be switched off.

/// The set of rules that a search uses. All are enabled by default. See the module `search` for
/// their definitions.
///
/// The verdict does not depend on the rules. A search without some rule is slower, and serves as a
/// cross-check of that rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Rules {
    /// Rule 1: a write that does not change the state is met.
    pub eager_writes: bool,
    /// Rule 2: a constant write hides pending total operations.
    pub hiding: bool,
    /// Rule 3: drop a configuration that a kept one dominates. Without this rule, only duplicates
    /// are dropped.
    pub dominance: bool,
    /// Rule 4: among equal operations, use the one with the earliest return first, and unknown ones
    /// last.
    pub earliest_first: bool,
    /// Rule 5: no constant write after an idle step.
    pub idle_steps: bool,
    /// Rule 6: prefer an unknown compare-and-set to an unknown write.
    pub weakest_first: bool,
    /// Rule 7: no step that changes nothing.
    pub no_loops: bool,
    /// Let the model simplify the operations before the search, with
    /// [`Model::narrow`](crate::Model::narrow) and [`Model::foresee`](crate::Model::foresee), or
    /// decide them by itself.
    pub narrow: bool,
    /// Merge the states that the model declares indistinguishable, with
    /// [`Model::quotient`](crate::Model::quotient).
    pub quotient: bool,
    /// Rule 9: try a total action only where [`Model::guide`](crate::Model::guide) leads to it.
    pub guide: bool,
    /// Start with the exact search, and continue it for as long as it is cheap. Without this, the
    /// narrow, backtracking search starts immediately with tiny thresholds, so that a small history
    /// is searched in the same way as a large one.
    pub exact_first: bool,
}

impl Rules {
    /// All rules.
    pub const ALL: Self = Self {
        eager_writes: true,
        hiding: true,
        dominance: true,
        earliest_first: true,
        idle_steps: true,
        weakest_first: true,
        no_loops: true,
        narrow: true,
        quotient: true,
        guide: true,
        exact_first: true,
    };

    /// No rule: plain just-in-time linearization.
    pub const NONE: Self = Self {
        eager_writes: false,
        hiding: false,
        dominance: false,
        earliest_first: false,
        idle_steps: false,
        weakest_first: false,
        no_loops: false,
        narrow: false,
        quotient: false,
        guide: false,
        exact_first: true,
    };
}

impl Default for Rules {
    fn default() -> Self {
        Self::ALL
    }
}
