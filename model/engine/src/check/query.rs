//! Additional options and results of a check. They cannot be added to [`Options`] and [`Report`],
//! because those types are part of the released API.

use super::{Options, Reduction, Report, Verdict};

/// What a check looks for, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Query<'q> {
    /// The only property to check, or `None` to check all properties.
    pub property: Option<&'q str>,
    /// How the search is run.
    pub options: Options,
    /// The maximum depth of a visited state. An initial state has depth 1.
    pub depth_max: Option<usize>,
    /// The properties to skip, because an earlier check found them violated.
    pub ignored: Vec<&'static str>,
    /// Whether `property` is a `sometimes` property. The first state that satisfies it is reported as its violation.
    pub is_example: bool,
    /// Whether states are distinguished by their `Debug` output as well as by their `Hash`.
    pub distrusts_hash: bool,
    /// The reductions to apply even if the model does not request them.
    pub added_reductions: Vec<Reduction>,
    /// The reductions to disable even if the model requests them.
    pub removed_reductions: Vec<Reduction>,
}

impl<'q> Query<'q> {
    /// Creates the query that corresponds to a call of [`Listed::check`](super::Listed::check).
    #[must_use]
    pub fn new(property: Option<&'q str>, options: Options) -> Self {
        Self {
            property,
            options,
            depth_max: None,
            ignored: Vec::new(),
            is_example: false,
            distrusts_hash: false,
            added_reductions: Vec::new(),
            removed_reductions: Vec::new(),
        }
    }

    /// Returns whether the query uses only options that [`Listed::check`](super::Listed::check)
    /// supports.
    pub(super) fn is_plain(&self) -> bool {
        self.depth_max.is_none()
            && self.ignored.is_empty()
            && !self.is_example
            && !self.distrusts_hash
    }
}

/// What a check found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Answer {
    /// The verdict and the counts.
    pub report: Report,
    /// What the verdict assumes or leaves out, besides the model's bounds.
    pub notes: Vec<String>,
}

impl From<Report> for Answer {
    fn from(report: Report) -> Self {
        Self { report, notes: Vec::new() }
    }
}

impl From<Verdict> for Answer {
    fn from(verdict: Verdict) -> Self {
        Report::empty(verdict).into()
    }
}
