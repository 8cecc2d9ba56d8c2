//! Checks of one world: [`safety`] looks for a state that violates an invariant, and [`liveness`]
//! for a state from which progress is impossible. [`walk`] samples executions for replay on
//! another implementation. [`specs`] does the same for models that are not worlds.

pub mod liveness;
pub mod safety;
pub mod specs;
pub mod walk;
