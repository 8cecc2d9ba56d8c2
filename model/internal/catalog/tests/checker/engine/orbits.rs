//! Counts the states of a world without symmetry in three ways: by adding up its orbits, with the
//! engine, and with stateright.

use ringleader_catalog::protocols::Entry;
use ringleader_engine::check::Options;
use ringleader_engine::search::fingerprint::Width;
use ringleader_engine::search::{self, Explore};
use ringleader_world::protocol::Bounded;
use stateright::{Checker, Model};
use std::collections::HashSet;

/// Asserts that the three counts agree, and returns the number of states without symmetry.
pub(crate) fn add_up<P: Bounded>(entry: &Entry<P>) -> usize {
    let world = entry.world();
    let representatives = each_state(&world);
    let orbits = representatives.iter().map(|packed| world.orbit_size(&world.unpacked(packed)));
    let sum = orbits.sum::<usize>();
    let all = search::explore(&entry.world_with_names(), &Options::default(), &mut |_| ());
    let all = all.expect("no checkpoint, no error");
    assert_eq!(all.states, sum as u64, "{}", entry.name);
    let reference = entry.world_with_names().checker().threads(2).spawn_bfs().join();
    assert_eq!(reference.unique_state_count(), sum, "{}", entry.name);
    // Stateright counts the initial state among the states that it generated.
    let steps = reference.state_count() as u64 - 1;
    assert_eq!(steps, all.transitions, "{}", entry.name);
    println!("{}: {} orbits, {sum} states, {steps} steps", entry.name, representatives.len());
    sum
}

/// Returns every state in packed form. The search compares whole states instead of fingerprints.
fn each_state<E: Explore>(model: &E) -> HashSet<Vec<u8>> {
    let mut worker = model.worker(Width::Narrow);
    let mut known = HashSet::new();
    let mut open = Vec::new();
    let mut found = search::Found::default();
    model.start(&mut worker, &mut found);
    loop {
        for raw in found.take_raw() {
            let mut packed = Vec::new();
            model.finish(&mut worker, &raw, &mut packed);
            if known.insert(packed.clone()) {
                open.push(packed);
            }
        }
        let Some(packed) = open.pop() else { return known };
        model.expand(&mut worker, &packed, &mut found);
    }
}
