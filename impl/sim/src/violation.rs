//! The outcome of a check that has failed.

/// The name of the check that a run fails if a search gives up.
pub(crate) const UNDECIDED: &str = "UNDECIDED";

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the property.
    pub check: String,
    /// A sentence that describes what went wrong.
    pub detail: String,
}

impl Violation {
    pub(crate) fn new(check: &str, detail: String) -> Self {
        Self { check: check.to_owned(), detail }
    }
}
