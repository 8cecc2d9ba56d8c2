//! The entry points of the two programs.

mod jepsen;
mod verify;

pub use jepsen::main as jepsen;
pub use verify::main as verify;
