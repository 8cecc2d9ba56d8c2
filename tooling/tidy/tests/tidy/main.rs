//! Repository rules that no compiler checks: dependencies between crates, the shared build, the form of source files,
//! and the links, commands and paths in the documentation.
//!
//! These tests need only the checkout. Each rule is a function that returns a list of complaints.
//! It runs on the checkout, and on bad examples to show that it can fail.

mod build;
mod checkout;
mod commands;
mod documents;
mod imports;
mod layers;
mod mutants;
mod packages;
mod remedies;
mod source;
mod words;

/// Fails with everything there is to complain about, not with the first of it.
fn assert_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

/// Fails unless there is exactly one complaint and it says `about`.
fn assert_one(complaints: &[String], about: &str) {
    assert_eq!(complaints.len(), 1, "expected one complaint about {about:?}: {complaints:#?}");
    assert!(complaints[0].contains(about), "expected {about:?} in {:?}", complaints[0]);
}
