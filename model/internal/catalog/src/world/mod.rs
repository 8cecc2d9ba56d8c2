//! The client histories of a register, and the guarantees that they may have.

pub mod guarantees;
pub mod history;
