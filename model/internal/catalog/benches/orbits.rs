//! Checks symmetry reduction on every quick model that is explored exhaustively: the sizes of the
//! orbits must add up to the number of states that the engine and stateright count without
//! symmetry. This is a benchmark rather than a test because it takes many minutes and gigabytes of
//! memory.
//!
//! ```text
//! cargo bench -p ringleader-catalog --bench orbits
//! ```

#[path = "../tests/checker/engine/orbits.rs"]
mod orbits;

use ringleader_catalog::models;
use ringleader_catalog::protocols::group::catalog::{self, ladder};
use ringleader_catalog::protocols::{Entry, quorum};
use ringleader_world::protocol::Bounded;

/// Checks the orbits of each model that is expected to hold, and returns the number of models
/// checked.
fn add_up_each<P: Bounded>(entries: &[Entry<P>]) -> usize {
    let holding = entries.iter().filter(|it| it.expected.is_none());
    let sums: Vec<usize> = holding.map(orbits::add_up).collect();
    sums.len()
}

fn main() {
    let compared = add_up_each(&quorum::catalog::quick())
        + add_up_each(&catalog::quick())
        + add_up_each(&ladder::quick());
    let holding = models::quick().into_iter().filter(|it| it.expected().is_none());
    let specs = ringleader_database_models::all();
    let worlds = holding.filter(|it| specs.iter().all(|spec| spec.name != it.name()));
    assert_eq!(compared, worlds.count(), "a catalog is left out");
    println!("{compared} models: all three agree");
}
