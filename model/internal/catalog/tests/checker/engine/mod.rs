//! Tests the engine against its reference, stateright, which must count the same states wherever it
//! can run the model. Also tests the features that stateright lacks: symmetry reduction in a
//! breadth-first search, finding shortest counterexamples directly, resource limits, and resuming
//! from a checkpoint.

mod orbits;
mod two_phase;

use orbits::{add_up, each_state};
use ringleader_checker::catalog::{self, Entry};
use ringleader_checker::engine::fingerprint::Width;
use ringleader_checker::engine::{
    self, Checkpoint, Ending, Explore, Limits, Outcome, Plain, Settings,
};
use ringleader_checker::group::GroupProtocol;
use ringleader_checker::packed::Packed;
use ringleader_checker::protocol::Bounded;
use ringleader_checker::quorum::QuorumProtocol;
use ringleader_checker::search::{Engine, Options, Verdict};
use ringleader_checker::world::World;
use ringleader_checker::{models, quorum_catalog};
use stateright::{Expectation, Model, Property};
use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;
use two_phase::TwoPhaseCommit;

fn explore(what: &impl Explore, settings: &Settings) -> Outcome {
    engine::explore(what, settings, &mut |_| ()).expect("no checkpoint, no error")
}

/// The size in states above which a model takes the engine seconds to check.
const PINNED_MAX: usize = 100_000;
/// The size in states above which a model takes single-threaded stateright seconds to check.
const ARBITER_MAX: usize = 70_000;
/// The size in states above which a model takes seconds to check without symmetry reduction.
const NAMED_MAX: usize = 10_000;

fn entry(name: &str) -> Entry {
    catalog::quick().into_iter().find(|entry| entry.name == name).expect("is in the catalog")
}

/// On every small model of every protocol, the engine and stateright agree on the verdict, the
/// number of states, the number of steps and the depth. For the smallest models, they also agree
/// without symmetry reduction.
#[test]
#[ignore = "slow"]
fn counts_what_stateright_counts() {
    let mut beside = 0;
    // The hand-written models have their own search, which their crate compares with stateright.
    let specs = ringleader_database_models::all();
    let is_world = |name: &str| specs.iter().all(|spec| spec.name != name);
    for entry in models::quick().into_iter().filter(|it| is_world(it.name())) {
        // Skip searches for traps, which count states differently, and models that must fail, whose
        // search ends early.
        let searches_traps = entry.properties().iter().all(|name| name.starts_with("PROGRESS"));
        if searches_traps || entry.expected().is_some() || entry.pinned() > PINNED_MAX {
            continue;
        }
        let check = |engine, symmetry| {
            // With several threads stateright's depth is an estimate.
            let threads = if engine == Engine::Stateright { 1 } else { 2 };
            let options = Options { engine, threads, symmetry, ..Options::default() };
            let report = entry.check(None, options, &mut |_| ());
            let holds = matches!(report.verdict, Verdict::Holds);
            assert!(holds, "{}: {:?}", entry.name(), report.verdict);
            (report.states, report.transitions, report.depth)
        };
        let ours = check(Engine::Own, true);
        assert_eq!(ours.0, entry.pinned(), "{}", entry.name());
        if entry.pinned() <= ARBITER_MAX {
            assert_eq!(ours, check(Engine::Stateright, true), "{}", entry.name());
            beside += 1;
        }
        if entry.pinned() <= NAMED_MAX {
            let named = check(Engine::Own, false);
            let reference = check(Engine::Stateright, false);
            assert_eq!(named, reference, "{} without symmetry", entry.name());
        }
    }
    assert!(beside >= 20, "only {beside} models are small");
}

/// From each state, a worker reaches exactly the states that the world's own steps reach, and
/// evaluates the properties in the same way. This is stronger than comparing counts. The models
/// cover slow disks with a crash, four nodes and clocks, background actions and transfers without
/// symmetry, and the other protocols.
#[test]
fn a_worker_takes_the_steps_that_the_world_defines() {
    for name in ["crash", "even", "conflicts", "lease", "evidence", "snapshot-slow", "transfer"] {
        compare_steps(&entry(name));
    }
    quorum_catalog::quick().iter().for_each(compare_steps);
}

/// Compares the worker's steps with the world's on up to `STATES_MAX` states. The search is
/// depth-first, so that it soon reaches states with late messages.
fn compare_steps<P: Bounded>(entry: &Entry<P>) {
    const STATES_MAX: usize = 5_000;
    let world = entry.world();
    let (mut worker, mut found) = (world.worker(Width::Narrow), engine::Found::default());
    let (mut known, mut open) = (HashSet::new(), Vec::new());
    world.start(&mut worker, &mut found);
    let mut defined = world.init_states();
    for _ in 0..STATES_MAX {
        for raw in found.take_raw() {
            let mut packed = Vec::new();
            let verdict = world.finish(&mut worker, &raw, &mut packed);
            let state = world.unpacked(&packed);
            for (bit, (name, _)) in world.property_names().iter().enumerate() {
                assert_eq!(
                    verdict >> bit & 1 != 0,
                    world.holds(&state, bit),
                    "{}: {name}",
                    entry.name
                );
            }
            let place = defined.iter().position(|it| *it == state);
            defined.swap_remove(place.unwrap_or_else(|| panic!("{}: no such step", entry.name)));
            if known.insert(state) {
                open.push(packed);
            }
        }
        assert_eq!(defined, [], "{}: the worker left these out", entry.name);
        let Some(packed) = open.pop() else { return };
        world.expand(&mut worker, &packed, &mut found);
        defined = world.next_states(&world.unpacked(&packed));
    }
}

/// The sizes of the orbits add up to the number of states that the engine and stateright count
/// without symmetry. The benchmark `orbits` checks this for the whole quick tier.
#[test]
#[ignore = "slow"]
fn orbits_add_up_to_the_states_without_symmetry() {
    for name in ["alone", "even", "crash", "evidence"] {
        add_up(&entry(name));
    }
    let has_more = |entry: &&Entry<QuorumProtocol>| add_up(entry) > entry.pinned;
    let count = quorum_catalog::quick().iter().filter(has_more).count();
    assert!(count >= 2, "only {count} models of the register have interchangeable nodes");
}

/// The known counts: 288, 8,832 and 296,448 states.
#[test]
fn two_phase_commit_has_the_known_number_of_states() {
    for (managers, states) in [(3, 288), (5, 8_832), (7, 296_448)] {
        let model = TwoPhaseCommit { managers };
        let plain = Plain::new(&model).expect("no property says eventually");
        let ours = explore(&plain, &Settings::default());
        assert!(matches!(ours.ending, Ending::Exhausted), "{:?}", ours.ending);
        assert_eq!((ours.states, ours.seen), (states, 0b111), "{managers} managers");
        let plain = Plain::with_representative(&model, two_phase::sorted).expect("as before");
        let orbits = each_state(&plain);
        assert_eq!(orbits.len() as u64, explore(&plain, &Settings::default()).states);
        let size = |packed: &Vec<u8>| {
            two_phase::orbit_size(&two_phase::State::unpack(packed).expect("just packed"))
        };
        assert_eq!(orbits.iter().map(size).sum::<u64>(), states, "{managers} managers");
    }
}

#[test]
#[ignore = "slow"]
fn two_phase_commit_of_eight_has_the_known_number_of_states() {
    let model = TwoPhaseCommit { managers: 8 };
    let plain = Plain::new(&model).expect("no property says eventually");
    assert_eq!(explore(&plain, &Settings::default()).states, 1_745_408);
}

/// The number of states is the same with narrow or wide fingerprints, and with one thread or many.
#[test]
fn neither_threads_nor_the_width_of_fingerprints_change_anything() {
    let entry = entry("even");
    for threads in [1, 2, 5] {
        for width in [Width::Narrow, Width::Wide] {
            let settings = Settings { threads, width, ..Settings::default() };
            let outcome = explore(&entry.world(), &settings);
            assert_eq!(outcome.states, entry.pinned as u64, "{threads} threads, {width:?}");
        }
    }
}

/// A toy model that adds up the rolls of a die. Some sums violate its invariant.
struct Sums(u32);

impl Model for Sums {
    type State = Sum;
    type Action = u32;

    fn init_states(&self) -> Vec<Sum> {
        vec![Sum(0)]
    }

    fn actions(&self, state: &Sum, actions: &mut Vec<u32>) {
        if state.0 < 10_000 {
            actions.extend([1, 7, 100]);
        }
    }

    fn next_state(&self, state: &Sum, action: u32) -> Option<Sum> {
        Some(Sum(state.0 + action))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("not forbidden", |it: &Self, state: &Sum| state.0 != it.0),
            Property::sometimes("past the end", |_, state: &Sum| state.0 > 10_000),
        ]
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Sum(u32);

impl Packed for Sum {
    fn pack(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&self.0.to_le_bytes());
    }

    fn unpack(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(|bytes| Self(u32::from_le_bytes(bytes)))
    }
}

#[test]
fn the_first_counterexample_is_a_shortest_one() {
    for (forbidden, steps) in [(0, 0), (1, 1), (14, 2), (321, 6), (9_999, 114)] {
        for width in [Width::Narrow, Width::Wide] {
            let model = Sums(forbidden);
            let plain = Plain::new(&model).expect("no property says eventually");
            let outcome = explore(&plain, &Settings { width, ..Settings::default() });
            let Ending::Violated { property: 0, path } = outcome.ending else {
                panic!("{forbidden}: {:?}", outcome.ending)
            };
            assert_eq!(path.len(), steps, "{forbidden}");
            let sum = |packed: &[u8]| Sum::unpack(packed).expect("just packed").0;
            let taken: Vec<u32> = path.iter().map(|it| sum(&it.after) - sum(&it.packed)).collect();
            assert!(taken.iter().all(|it| [1, 7, 100].contains(it)), "{taken:?}");
            assert_eq!(taken.iter().sum::<u32>(), forbidden);
        }
    }
}

#[test]
fn what_never_happens_is_seen() {
    let model = Sums(20_000);
    let plain = Plain::new(&model).expect("no property says eventually");
    let outcome = explore(&plain, &Settings::default());
    assert!(matches!(outcome.ending, Ending::Exhausted));
    assert_eq!(outcome.seen, 0b11);
}

#[test]
fn eventually_is_refused() {
    struct Someday;
    impl Model for Someday {
        type State = Sum;
        type Action = u32;

        fn init_states(&self) -> Vec<Sum> {
            vec![Sum(0)]
        }

        fn actions(&self, _: &Sum, _: &mut Vec<u32>) {}

        fn next_state(&self, _: &Sum, _: u32) -> Option<Sum> {
            None
        }

        fn properties(&self) -> Vec<Property<Self>> {
            let expectation = Expectation::Eventually;
            vec![Property { expectation, name: "some day", condition: |_, _| false }]
        }
    }
    let refused = Plain::new(&Someday).err().expect("not decidable like this");
    assert_eq!(refused.property, "some day");
}

fn settings_with(path: &Path, identity: &str, limits: Limits) -> Settings {
    let (path, identity) = (path.to_owned(), identity.to_owned());
    let checkpoint = Some(Checkpoint { path, identity, every: Duration::from_mins(1) });
    Settings { limits, checkpoint, ..Settings::default() }
}

const NO_TIME: Limits = Limits { time: Some(Duration::ZERO), memory_bytes: None };

/// Returns a fresh world, as a new process would have.
fn world() -> World<GroupProtocol> {
    entry("pipelining").world()
}

/// A search that is stopped after every level and resumed in a new process ends with the same
/// counts. The models cover instantaneous disks, slow disks with a crash, nodes that change without
/// taking a step of their own, and clocks.
#[test]
#[ignore = "slow"]
fn a_search_that_was_interrupted_counts_the_same() {
    ["pipelining", "crash", "lease-members"].into_iter().for_each(interrupt);
}

fn interrupt(name: &str) {
    let whole = explore(&entry(name).world(), &Settings::default());
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("search");
    let settings = settings_with(&path, name, NO_TIME);
    let mut processes = 0;
    let last = loop {
        processes += 1;
        let outcome = explore(&entry(name).world(), &settings);
        if matches!(outcome.ending, Ending::Exhausted) {
            break outcome;
        }
        assert!(matches!(outcome.ending, Ending::OutOfTime), "{:?}", outcome.ending);
        assert!(outcome.states <= whole.states && path.exists());
    };
    assert!(processes > 10, "{processes} processes");
    let counts = |it: &Outcome| (it.states, it.transitions, it.depth, it.seen, it.coverage.clone());
    assert_eq!(counts(&last), counts(&whole));
    assert!(!path.exists(), "there is nothing to go on with");
}

#[test]
fn a_file_of_another_search_or_a_damaged_one_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("search");
    for _ in 0..4 {
        explore(&world(), &settings_with(&path, "pipelining", NO_TIME));
    }
    let good = std::fs::read(&path).expect("was written");
    let refused = |bytes: &[u8], identity: &str, says: &str| {
        std::fs::write(&path, bytes).expect("writable");
        let settings = settings_with(&path, identity, NO_TIME);
        let error = engine::explore(&world(), &settings, &mut |_| ()).err();
        let error = error.unwrap_or_else(|| panic!("accepted, should say {says}")).to_string();
        assert!(error.contains(says), "{error}");
    };
    refused(&good, "another", "is of another search\n  saved:  pipelining, 64 bits");
    refused(&[&[good[0] ^ 1], &good[1..]].concat(), "pipelining", "it is not a checkpoint");
    refused(&[&good[..8], &[9], &good[9..]].concat(), "pipelining", "version 9");
    for length in (0..good.len()).step_by(good.len() / 97) {
        refused(&good[..length], "pipelining", "damaged");
    }
    for at in (50..good.len()).step_by(good.len() / 97) {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        refused(&bad, "pipelining", "damaged");
    }
    std::fs::write(&path, &good).expect("writable");
    let settings = settings_with(&path, "pipelining", Limits::default());
    let resumed = explore(&world(), &settings);
    assert_eq!(resumed.states, entry("pipelining").pinned as u64);
}

/// A checkpoint is refused if its journal was written for another protocol.
#[test]
fn a_file_of_another_protocol_is_refused_even_under_the_same_name() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("search");
    for _ in 0..4 {
        explore(&world(), &settings_with(&path, "same", NO_TIME));
    }
    let settings = settings_with(&path, "same", NO_TIME);
    let error = engine::explore(&entry("reads").world(), &settings, &mut |_| ()).err();
    let error = error.expect("another protocol").to_string();
    assert!(error.contains("the journal is of another model"), "{error}");
}

#[test]
fn too_little_memory_ends_a_search() {
    let limits = Limits { memory_bytes: Some(1), ..Limits::default() };
    let outcome = explore(&world(), &Settings { limits, ..Settings::default() });
    assert!(matches!(outcome.ending, Ending::OutOfMemory), "{:?}", outcome.ending);
    assert!(outcome.states < entry("pipelining").pinned as u64);
}

/// Measures the peak memory of the visited set and the frontier.
#[test]
fn a_state_costs_few_bytes() {
    let entry = entry("pipelining");
    let outcome = explore(&entry.world(), &Settings::default());
    let bytes = outcome.bytes_max as u64 / outcome.states;
    assert!((8..24).contains(&bytes), "{bytes} bytes a state");
}
