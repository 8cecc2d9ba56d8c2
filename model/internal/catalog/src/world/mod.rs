//! The environment of a protocol, from [`ringleader_world`], and the client histories of a register.

pub mod guarantees;
pub mod history;

pub use ringleader_world::{ACTION_KINDS, Action, Bounds, Envelope, NODES_MAX, State, World};
pub use ringleader_world::{clock, either, explore, node, protocol};
