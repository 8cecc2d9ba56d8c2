//! Shows executions to a person: as a trace, or in the browser explorer.

pub(crate) mod counterexample;
pub(crate) mod explorer;
pub(crate) mod origin;
pub(crate) mod replay;
mod sequel;

pub use counterexample::narrate;
pub use replay::replay;
