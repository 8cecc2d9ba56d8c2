//! The routes for operators and their tools.

mod flight;
pub(super) mod health;
pub(super) mod members;
pub(super) mod status;
