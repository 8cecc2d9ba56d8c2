//! What an append of 64 small puts costs on its way to a peer and into the log.
//!
//! ```text
//! cargo bench -p ringleader-wire --bench frames
//! ```

use bytes::BytesMut;
use criterion::{Criterion, Throughput};
use ringleader_core::group::{Entry, Message, Payload, Write};
use ringleader_core::ids::{LogEnd, LogIndex, Term};
use ringleader_wire::frame::{self, Frame};
use ringleader_wire::record;

fn main() {
    let (term, prev, commit) = (Term(1), LogEnd::default(), LogIndex::ZERO);
    let entries = vec![Entry { term, payload: Payload::Command(vec![7; 170].into()) }; 64];
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("append");
    group.throughput(Throughput::Elements(entries.len() as u64));
    let write = Write::Append { after: prev.index, entries: entries.clone() };
    let append = Frame::Message(Message::Append { term, prev, entries, commit });
    let mut bytes = Vec::new();
    frame::encode_into(&append, &mut bytes);
    group.bench_function("from a frame", |bench| {
        bench.iter(|| frame::take(&mut BytesMut::from(&bytes[..])).expect("it is a frame"));
    });
    group.bench_function("to a frame", |bench| {
        bench.iter(|| {
            bytes.clear();
            frame::encode_into(&append, &mut bytes);
        });
    });
    group.bench_function("to a record", |bench| bench.iter(|| record::encode(&write)));
    group.finish();
    criterion.final_summary();
}
