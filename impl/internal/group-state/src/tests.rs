//! Tests of the adapter on an in-memory engine.

mod versions;

use crate::cluster::raise;
use crate::entry::encoded;
use crate::{ReadAnswer, TableState};
use ringleader_core::ids::LogIndex;
use ringleader_core::machine::StateMachine;
use ringleader_replica::{ReplicatedState, StateSnapshot};
use ringleader_storage::engine::MemoryEngine;
use ringleader_table::Tables;
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity};
use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use ringleader_wire::{Command, codec};

fn state() -> TableState<MemoryEngine> {
    TableState::new(Tables::open(MemoryEngine::new()).unwrap(), 1 << 10)
}

fn identity(id: u8, level: u32) -> Identity {
    Identity::new(Some(ClusterId::from_bytes([id; 16])), FeatureLevel::new(level))
}

#[test]
fn a_replica_stops_at_an_entry_that_it_cannot_decode() {
    let unknown_variant = vec![0x7f, 0, 0, 0];
    let unknown_tag = vec![0xf0, 1, 2];
    let cut_raise = vec![0x81, 1];
    for entry in [unknown_variant, unknown_tag, cut_raise, Vec::new()].map(Command::from) {
        let asked = state().apply(LogIndex(7), &entry).unwrap_err();
        let unasked = state().apply_unasked(LogIndex(7), &entry).unwrap_err();
        for error in [asked, unasked].map(|it| it.to_string()) {
            assert!(error.starts_with("log entry 7 cannot be applied by this release"), "{error}");
        }
    }
}

#[test]
fn a_replica_stops_at_a_level_that_it_does_not_support() {
    let error = state().apply(LogIndex(1), &raise(identity(1, 99))).unwrap_err();
    assert!(error.to_string().contains("it raises the level to 99"), "{error}");
}

#[test]
fn the_first_cluster_id_stays_and_the_level_never_falls() {
    let mut state = state();
    assert_eq!(state.identity().unwrap(), Identity::new(None, FeatureLevel::new(1)));
    state.apply(LogIndex(1), &raise(identity(1, 2))).unwrap();
    state.apply(LogIndex(2), &raise(identity(2, 1))).unwrap();
    // After a restart the replica applies the entries above its checkpoint again.
    state.apply(LogIndex(1), &raise(identity(1, 2))).unwrap();
    assert_eq!((state.identity().unwrap(), state.applied()), (identity(1, 2), LogIndex(2)));
}

#[test]
fn a_snapshot_carries_the_identity() {
    let (mut leader, mut learner) = (state(), state());
    leader.apply(LogIndex(1), &raise(identity(1, 2))).unwrap();
    leader.checkpoint().unwrap();
    let (part, is_last) = leader.snapshot().unwrap().next_part().unwrap();
    assert!(is_last);
    learner.stage(0, &part).unwrap();
    learner.finish_staging(LogIndex(1)).unwrap();
    learner.install(LogIndex(1)).unwrap();
    assert_eq!(learner.identity().unwrap(), identity(1, 2));
}

#[test]
fn an_answer_that_is_too_long_is_replaced() {
    let substitute = encoded(&vec![0_u8; ANSWER_LENGTH_MAX], &vec![7]);
    assert_eq!(codec::decode::<Vec<u8>>(substitute.as_bytes(), 100).unwrap(), [7]);
}

#[test]
fn a_query_from_a_newer_release_is_refused_without_stopping() {
    let answer = state().read(&vec![0xf0].into()).unwrap();
    let answer: ReadAnswer = codec::decode(answer.as_bytes(), 100).unwrap();
    assert_eq!(answer, ReadAnswer::NotUnderstood);
}
