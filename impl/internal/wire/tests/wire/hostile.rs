//! Tests the decoders with untrusted bytes. They must not panic, allocate beyond their limits, or
//! wait for bytes that cannot complete a valid frame.

use bytes::BytesMut;
use proptest::prelude::*;
use ringleader_core::group::{Entry, Message, Payload};
use ringleader_core::ids::{LogEnd, LogIndex, Term};
use ringleader_wire::frame::{self, Frame, FrameError, HEADER_LENGTH};
use ringleader_wire::limits::FRAME_PAYLOAD_LENGTH_MAX;
use ringleader_wire::{Command, codec, exchange, record};

fn vote() -> Vec<u8> {
    let mut bytes = Vec::new();
    frame::encode_into(&Frame::Message(Message::Vote { term: Term(4) }), &mut bytes);
    bytes
}

/// The frame types that are tested: those between nodes, and a client's request and answer.
const KINDS: [u8; 9] = [1, 2, 3, 4, 5, 6, 7, 16, 17];

/// Runs a decoder, and asserts that its peak allocation is at most 1 MiB plus 16 times the length
/// of the input.
fn bounded<T>(bytes: &[u8], decode: impl FnOnce(&mut BytesMut) -> T) -> T {
    let mut decoded = None;
    let used = allocation_counter::measure(|| decoded = Some(decode(&mut BytesMut::from(bytes))));
    let (length, peak) = (bytes.len() as u64, used.bytes_max);
    assert!(peak <= (1 << 20) + 16 * length, "{length} bytes allocated {peak}");
    decoded.expect("it was called")
}

/// Passes the bytes to every decoder, and returns the result of the decoder for frames between
/// nodes.
fn take(bytes: &[u8]) -> Result<Option<Frame>, FrameError> {
    let _ = bounded(bytes, exchange::take_request);
    let _ = bounded(bytes, exchange::take_answer);
    bounded(bytes, frame::take)
}

/// Wraps an arbitrary payload in a frame with a valid checksum.
fn framed(kind: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("payloads are short");
    let header = [[b'R', b'L', 1, kind], length.to_le_bytes()].concat();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&header), payload);
    [&header[..], &checksum.to_le_bytes(), payload].concat()
}

#[test]
fn no_kind_of_frame_is_left_out() {
    let is_known = |&kind: &u8| {
        let header = || BytesMut::from(&framed(kind, &[0])[..HEADER_LENGTH]);
        frame::take(&mut header()).is_ok()
            || exchange::take_request(&mut header()).is_ok()
            || exchange::take_answer(&mut header()).is_ok()
    };
    assert_eq!((0..=u8::MAX).filter(is_known).collect::<Vec<_>>(), KINDS);
}

#[test]
fn a_long_frame_gets_room_as_it_arrives() {
    for kind in KINDS {
        let bytes = framed(kind, &vec![0; FRAME_PAYLOAD_LENGTH_MAX]);
        for arrived in [HEADER_LENGTH, 1 << 10, 1 << 20, bytes.len()] {
            let _ = take(&bytes[..arrived]);
        }
    }
}

#[test]
fn a_false_length_anywhere_in_a_payload_stays_within_the_bound() {
    for kind in KINDS {
        for variant in 0..32 {
            for at in 0..64 {
                for claimed in [6_u64 << 20, 1 << 60] {
                    let mut payload = [0; 96];
                    payload[0] = variant;
                    payload[at..at + 8].copy_from_slice(&claimed.to_le_bytes());
                    let _ = take(&framed(kind, &payload));
                }
            }
        }
    }
}

#[test]
fn false_lengths_of_nested_sequences_and_strings_stay_within_the_bound() {
    let bytes = (6_u64 << 20).to_le_bytes().repeat(3);
    assert!(bounded(&bytes, |it| codec::decode::<Vec<Vec<String>>>(it, 100)).is_err());
}

#[test]
fn many_of_the_shortest_entries_stay_within_the_bound() {
    for payload in [Payload::NoOp, Payload::Command(Command::default())] {
        let (term, prev, commit) = (Term(1), LogEnd::default(), LogIndex(0));
        // Use one more than a power of two, which is the worst case because the vector has just
        // doubled.
        let entries = vec![Entry { term, payload }; (1 << 17) + 1];
        let append = Frame::Message(Message::Append { term, prev, entries, commit });
        let mut bytes = Vec::new();
        frame::encode_into(&append, &mut bytes);
        assert!(take(&bytes).unwrap().is_some());
    }
}

#[test]
fn a_frame_is_refused_as_soon_as_it_cannot_be_one() {
    let check = |bytes: &[u8], expected: &str| {
        assert_eq!(take(bytes).unwrap_err().to_string(), expected);
    };
    check(b"GE", "a frame starts with [47, 45] instead of [52, 4c]");
    let mut bytes = vote();
    bytes[2] = 9;
    check(&bytes, "frame version 9 is not one of the supported 1 to 4");
    let mut bytes = vote();
    bytes[3] = 77;
    check(&bytes, "frame type 77 is unknown");
    let mut bytes = vote();
    bytes[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
    check(
        &bytes[..HEADER_LENGTH],
        "a frame of 4294967295 bytes is longer than the limit of 7340032",
    );
}

#[test]
fn a_frame_that_has_not_arrived_whole_is_waited_for() {
    let bytes = vote();
    for length in 0..bytes.len() {
        assert!(matches!(take(&bytes[..length]), Ok(None)), "{length} bytes");
    }
}

#[test]
fn every_flipped_bit_is_noticed() {
    let bytes = vote();
    for bit in 0..bytes.len() * 8 {
        let mut changed = bytes.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        // A flipped bit that increases the length causes no error yet. The receiver then waits for
        // at most one frame of the maximum length.
        assert!(!matches!(take(&changed), Ok(Some(_))), "bit {bit}");
    }
}

#[test]
fn a_length_inside_the_payload_allocates_nothing() {
    // An append that claims 2^60 entries in a few bytes.
    let mut bytes = vec![1, 1, 0, 0, 0];
    bytes.extend_from_slice(&5_u64.to_le_bytes());
    bytes.extend_from_slice(&(1_u64 << 60).to_le_bytes());
    assert!(bounded(&bytes, |it| record::decode(it)).is_err());
}

#[test]
fn bytes_after_a_value_are_an_error() {
    let bytes = codec::encode(&7_u32, 100).unwrap();
    assert_eq!(codec::decode::<u32>(&bytes, 100).unwrap(), 7);
    let longer = [&bytes[..], &[0]].concat();
    let error = codec::decode::<u32>(&longer, 100).unwrap_err();
    assert_eq!(error.to_string(), "1 bytes follow the value in its 5 bytes");
    let error = codec::decode::<u32>(&bytes, 3).unwrap_err();
    assert_eq!(error.to_string(), "4 bytes are more than the limit of 3");
}

#[test]
fn a_value_over_its_limit_is_not_encoded() {
    let error = codec::encode(&vec![0_u8; 100], 50).unwrap_err();
    assert_eq!(error.to_string(), "108 encoded bytes are more than the limit of 50");
}

proptest! {
    #[test]
    fn no_bytes_make_a_decoder_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = record::decode(&bytes);
        let _ = record::decode_any(&bytes);
        let _ = take(&bytes);
        let _ = codec::decode::<Message<Command>>(&bytes, FRAME_PAYLOAD_LENGTH_MAX);
    }

    #[test]
    fn no_payload_with_a_good_checksum_makes_a_decoder_panic(
        kind in proptest::sample::select(&KINDS[..]),
        payload in proptest::collection::vec(prop_oneof![Just(0_u8), 0..5_u8, any::<u8>()], 0..120),
    ) {
        if let Ok(Some(frame)) = take(&framed(kind, &payload)) {
            let mut again = Vec::new();
            frame::encode_into(&frame, &mut again);
            prop_assert_eq!(take(&again).unwrap(), Some(frame));
        }
    }
}
