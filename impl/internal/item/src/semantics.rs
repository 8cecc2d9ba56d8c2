//! Versions of the semantics of operations.
//!
//! Replaying a log must reproduce the results that were acknowledged. A fix that changes the result
//! of a write therefore applies only to commands of a later version, and earlier commands keep the
//! earlier behavior.

/// The version of the rules by which an operation is evaluated.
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
