//! Shows executions to a person: as a [`counterexample`] trace, or in the browser [`explorer`].

pub mod counterexample;
pub mod explorer;
pub(crate) mod replay;
