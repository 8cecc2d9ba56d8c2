//! A check with the options that the released [`Options`] and [`Report`] have no room for.

use super::{Options, Reduction, Report, Verdict};

/// What a check looks for, and how.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Query<'q> {
    /// The only property that is judged.
    pub property: Option<&'q str>,
    /// How the search is run.
    pub options: Options,
    /// No state beyond this depth is visited. An initial state has the depth 1.
    pub depth_max: Option<usize>,
    /// The properties that are not judged, because an earlier check has found them violated.
    pub ignored: Vec<&'static str>,
    /// Whether `property` is a `sometimes` property. The first state that satisfies it is reported as its violation.
    pub is_example: bool,
    /// Whether all states are told apart by their `Debug` forms as well as by their `Hash`.
    pub distrusts_hash: bool,
    /// The reductions that are taken although the model does not ask for them.
    pub added_reductions: Vec<Reduction>,
    /// The reductions that are not taken, even if the model asks for them.
    pub removed_reductions: Vec<Reduction>,
}

impl<'q> Query<'q> {
    /// The query of [`Listed::check`](super::Listed::check).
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

    /// Whether [`Listed::check`](super::Listed::check) can answer it.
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
