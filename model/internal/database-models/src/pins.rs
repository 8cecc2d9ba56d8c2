//! The pinned numbers of states of all of Ringleader's models, including those of the checker's own catalog.
//!
//! A pin detects an accidental change of a protocol or its model. All pins are in one file, so that
//! `cargo model check --repin` can rewrite them after a deliberate change.

use ringleader_engine::Spec;

/// The path of the file with the pins, relative to the root of the checkout.
pub const FILE: &str = "model/internal/database-models/pins.txt";

/// Returns the pinned number of states of the named model, or 0 if it has no pin.
///
/// # Panics
///
/// If the model's line in the file has no number.
#[must_use]
pub fn of(name: &str) -> usize {
    let mut lines = include_str!("../pins.txt").lines().filter_map(|it| it.split_once(' '));
    let Some((_, count)) = lines.find(|it| it.0 == name) else { return 0 };
    count
        .trim()
        .replace('_', "")
        .parse()
        .unwrap_or_else(|_| panic!("{FILE}: {count:?} is no number of states"))
}

/// Sets a model's number of states from its pin.
pub(crate) fn pinned(mut spec: Spec) -> Spec {
    spec.states = of(spec.name);
    spec
}
