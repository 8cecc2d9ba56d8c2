//! Superseded interfaces, which programs written against earlier releases use. The server uses none of them.

mod adapters;
pub mod catalogue;

pub use adapters::check_batch;
