//! The outcome of a check that has failed.

/// The name under which a run fails if the checker of its history has given up.
pub const UNDECIDED: &str = "UNDECIDED";

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Its name.
    pub check: String,
    /// What was seen, in a sentence.
    pub detail: String,
}

impl Violation {
    pub fn new(check: &str, detail: String) -> Self {
        Self { check: check.to_owned(), detail }
    }
}
