//! An empty crate that depends on every third-party crate of the workspace.
//!
//! Cargo selects a dependency's features for the packages that a command names. It compiles the dependency again,
//! and everything above it, whenever the selection changes. This crate makes all daily commands select the same
//! features:
//!
//! - The aliases build with `--workspace`, which includes this crate's selection. They do not compile this crate, or
//!   the dependencies that only tests need.
//! - Other packages name this crate as a development dependency, so that `cargo test -p NAME` makes the same selection.
//!
//! Published packages and their users never depend on this crate.
