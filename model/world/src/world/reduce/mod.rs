//! State-space reductions. The following reductions merge states that behave alike:
//!
//! * [`symmetry`]: states that differ only in the names of replicas.
//! * [`obsolete_sends`]: messages that wait for an fsync and can no longer have an effect.
//! * [`obsolete_votes`]: votes in terms in which no candidate can ask any more.
//!
//! Obsolete messages that are already in flight are dropped by `network`.
//!
//! The following reductions skip some orderings of events, and a model must request them:
//!
//! * [`doomed_node`]: few nodes have pending writes at one time.
//! * [`eager_sends`]: a step that only adds messages comes first.

pub(super) mod doomed_node;
pub(super) mod eager_sends;
mod obsolete_sends;
pub(super) mod obsolete_votes;
pub(crate) mod permutation;
pub(super) mod symmetry;
