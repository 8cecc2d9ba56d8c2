//! The built-in models.

pub mod bank;
pub mod cell;
pub mod counter;
pub mod key_value;
pub mod multi_register;
pub mod mutex;
pub mod nondeterministic;
pub mod preset;
pub mod queue;
pub mod set;
pub mod siblings;
mod trie;
pub mod unordered_queue;
