//! Checks of one world: `safety` looks for a state that violates an invariant, and [`liveness`]
//! for a state from which progress is impossible. [`swarm`] takes long random runs, and [`walk`]
//! samples executions for replay on another implementation.

pub(crate) mod audit;
pub(crate) mod confirm;
mod forgetting;
pub(crate) mod kept;
pub mod liveness;
pub(crate) mod panics;
pub(crate) mod safety;
pub(crate) mod shorten;
pub mod swarm;
pub mod walk;
