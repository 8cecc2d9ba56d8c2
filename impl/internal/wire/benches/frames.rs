//! Measures the cost of encoding an append of 64 small puts as a frame and as a log record, and of
//! decoding the frame.
//!
//! ```text
//! cargo bench -p ringleader-wire --bench frames
//! ```

use bytes::BytesMut;
use ringleader_core::group::{Entry, Message, Payload, Write};
use ringleader_core::ids::{LogEnd, LogIndex, Term};
use ringleader_wire::frame::{self, Frame};
use ringleader_wire::record;
use std::hint::black_box;
use std::time::Instant;

const ENTRIES: u8 = 64;
const SAMPLES: usize = 21;
const ROUNDS_PER_SAMPLE: u32 = 10_000;

fn main() {
    let (term, prev, commit) = (Term(1), LogEnd::default(), LogIndex::ZERO);
    let entry = Entry { term, payload: Payload::Command(vec![7; 170].into()) };
    let entries = vec![entry; ENTRIES.into()];
    let write = Write::Append { after: prev.index, entries: entries.clone() };
    let append = Frame::Message(Message::Append { term, prev, entries, commit });
    let mut bytes = Vec::new();
    frame::encode_into(&append, &mut bytes);
    measure("from a frame", || frame::take(&mut BytesMut::from(&bytes[..])).expect("a frame"));
    measure("to a frame", || {
        bytes.clear();
        frame::encode_into(&append, black_box(&mut bytes));
    });
    measure("to a record", || record::encode(black_box(&write)));
}

/// Prints the minimum and the median time that the work takes per entry.
fn measure<T>(name: &str, mut work: impl FnMut() -> T) {
    let mut samples = [(); SAMPLES].map(|()| {
        let start = Instant::now();
        for _ in 0..ROUNDS_PER_SAMPLE {
            black_box(work());
        }
        start.elapsed().as_secs_f64() * 1e9 / f64::from(ROUNDS_PER_SAMPLE * u32::from(ENTRIES))
    });
    samples.sort_by(f64::total_cmp);
    println!("{name}: ns per entry: min {:.1}, median {:.1}", samples[0], samples[SAMPLES / 2]);
}
