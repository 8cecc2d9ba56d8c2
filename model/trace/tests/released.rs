//! Tests that traces written by earlier releases can still be read.

use ringleader_trace::Trace;

/// Release 28a16aad wrote the file.
#[test]
fn a_trace_of_version_1_is_read() {
    let trace = Trace::from_json(include_str!("v1.trace")).unwrap();
    assert_eq!((&*trace.model, &*trace.property, trace.nodes), ("no-token", "MONOTONIC-READS", 3));
    assert_eq!(trace.steps.len(), 8);
    assert!(trace.steps.iter().any(|step| step.from.is_some() && !step.notes.is_empty()));
}
