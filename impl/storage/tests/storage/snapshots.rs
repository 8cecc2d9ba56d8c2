//! Snapshot transfer between engines (`ENGINE-4`).

use std::ops::Bound;
use std::sync::Arc;

use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::engine::{
    Change, Engine, Flushing, MemoryEngine, PartError, Snapshot, StageError, TreeEngine, TreeError,
    TreeOptions,
};

const INLINE: TreeOptions = TreeOptions {
    delta_bytes_max: 2_000,
    folding: Flushing::Inline,
    fold_keys_max: 5,
    cache_bytes: 1 << 20,
};

const BESIDE: TreeOptions = TreeOptions { folding: Flushing::Background, ..INLINE };

fn shared(disk: &SimulatedDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

fn open(disk: &Arc<dyn Disk>, options: TreeOptions) -> Result<TreeEngine, TreeError> {
    TreeEngine::open_on(disk, "tree", options)
}

fn everything<E: Engine>(engine: &E) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    let visit = &mut |key: &[u8], value: &[u8]| {
        found.push((key.to_vec(), value.to_vec()));
        true
    };
    engine.scan((Bound::Unbounded, Bound::Unbounded), visit).unwrap();
    found
}

/// Returns the changes of entry `index`, which puts one key and deletes another.
fn changes(index: u64) -> Vec<Change> {
    let key = |number: u64| format!("key {:03}", number % 40).into_bytes();
    vec![
        Change::Put { key: key(index * 7), value: vec![index.to_le_bytes()[0]; 30] },
        Change::Delete { key: key(index * 11) },
    ]
}

fn apply<E: Engine>(engine: &mut E, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        engine.apply(index, &changes(index)).unwrap();
    }
}

fn oracle(upto: u64) -> MemoryEngine {
    let mut oracle = MemoryEngine::new();
    apply(&mut oracle, 1..=upto);
    oracle
}

/// Returns all parts of a snapshot.
fn parts(snapshot: &impl Snapshot<Error: std::fmt::Debug>, bytes_max: usize) -> Vec<Vec<u8>> {
    let (mut parts, mut after) = (Vec::new(), None);
    loop {
        let part = snapshot.part(after.as_deref(), bytes_max).unwrap();
        parts.push(part.bytes);
        if part.is_last {
            return parts;
        }
        after = part.last_key;
    }
}

fn stage<E: Engine>(engine: &mut E, parts: &[Vec<u8>]) -> Result<(), StageError<E::Error>> {
    for (number, part) in (0..).zip(parts) {
        engine.stage(number, part)?;
    }
    Ok(())
}

/// Returns the snapshot parts of the state after the first `upto` entries.
fn state_of(upto: u64) -> Vec<Vec<u8>> {
    let mut source = oracle(upto);
    source.checkpoint().unwrap();
    parts(&source.snapshot().unwrap(), 200)
}

#[test]
fn a_snapshot_stays_as_it_is_while_its_engine_goes_on() {
    for options in [INLINE, BESIDE] {
        let mut engine = open(&shared(&SimulatedDisk::new()), options).unwrap();
        apply(&mut engine, 1..=60);
        assert_eq!(engine.checkpoint().unwrap(), 60);
        let snapshot = engine.snapshot().unwrap();
        assert_eq!(snapshot.index(), 60);
        apply(&mut engine, 61..=500);
        engine.checkpoint().unwrap();
        for bytes_max in [1, 100, 1 << 20] {
            let mut other = MemoryEngine::new();
            stage(&mut other, &parts(&snapshot, bytes_max)).unwrap();
            other.finish_staging(60).unwrap();
            other.install(60).unwrap();
            assert_eq!((other.applied(), everything(&other)), (60, everything(&oracle(60))));
        }
        assert_eq!(engine.snapshot().unwrap().index(), 500);
    }
}

#[test]
fn an_installed_state_goes_on_like_any_other() {
    for options in [INLINE, BESIDE] {
        let disk = shared(&SimulatedDisk::new());
        let mut engine = open(&disk, options).unwrap();
        apply(&mut engine, 1..=30);
        stage(&mut engine, &state_of(200)).unwrap();
        engine.finish_staging(200).unwrap();
        // The snapshot is only staged, so the old state is unchanged and can even apply more
        // entries.
        assert_eq!(everything(&engine), everything(&oracle(30)));
        apply(&mut engine, 31..=90);
        engine.install(200).unwrap();
        assert_eq!(engine.checkpointed().unwrap(), 200);
        assert_eq!((engine.applied(), everything(&engine)), (200, everything(&oracle(200))));
        apply(&mut engine, 201..=300);
        assert_eq!(engine.checkpoint().unwrap(), 300);
        drop(engine);
        let engine = open(&disk, options).unwrap();
        assert_eq!((engine.applied(), everything(&engine)), (300, everything(&oracle(300))));
    }
}

#[test]
fn an_empty_state_can_be_installed() {
    let mut engine = open(&shared(&SimulatedDisk::new()), INLINE).unwrap();
    apply(&mut engine, 1..=3);
    let source = open(&shared(&SimulatedDisk::new()), INLINE).unwrap();
    stage(&mut engine, &parts(&source.snapshot().unwrap(), 100)).unwrap();
    engine.finish_staging(9).unwrap();
    engine.install(9).unwrap();
    assert_eq!((engine.applied(), everything(&engine)), (9, Vec::new()));
}

#[test]
fn what_is_no_part_of_a_snapshot_is_refused() {
    let mut engine = open(&shared(&SimulatedDisk::new()), INLINE).unwrap();
    let state = state_of(100);
    assert!(matches!(
        engine.stage(1, &state[0]),
        Err(StageError::Engine(TreeError::NotStaged { found: None, .. }))
    ));
    engine.stage(0, &state[0]).unwrap();
    assert!(matches!(
        engine.stage(1, &state[0]),
        Err(StageError::Part(PartError::Order { at: 1 }))
    ));
    assert!(matches!(engine.stage(0, b"\x02"), Err(StageError::Part(PartError::Version { .. }))));
    assert!(matches!(engine.stage(0, b"\x01abc"), Err(StageError::Part(PartError::Cut { .. }))));
    // A snapshot that is incomplete, or that has a different index, is not installed.
    stage(&mut engine, &state).unwrap();
    assert!(matches!(engine.install(100), Err(TreeError::NotStaged { index: 100, .. })));
    stage(&mut engine, &state).unwrap();
    engine.finish_staging(100).unwrap();
    let error = engine.install(101).unwrap_err();
    assert_eq!(error.to_string(), "no snapshot up to entry 101 is staged (one up to entry 100 is)");
}
