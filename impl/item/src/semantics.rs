//! Versions of what an operation computes.
//!
//! Replaying a log must give the results that were acknowledged. So a correction of what a write
//! computes applies only to commands of a later version, and the earlier behaviour stays.

/// Which rules an operation is evaluated by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Semantics {
    /// The rules of the first release. `size` counts the bytes of a string, and an update that
    /// creates its item cannot read the key attributes.
    V1,
    /// The current rules.
    #[default]
    V2,
}
