//! The native protocol between a client and a node. A connection carries many requests at once, and
//! their answers may arrive in any order. The frames are those of [`crate::frame`]. A payload
//! consists of the request id as 8 little-endian bytes, followed by the encoded request or answer.
//!
//! The client sends first, so the first two bytes of a connection ([`crate::frame::MAGIC`])
//! distinguish this protocol from HTTP. No HTTP method begins with those bytes.

use crate::codec::{self, EncodeError};
use crate::frame::{self, FrameError, kind};
use crate::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use bytes::{Buf, Bytes, BytesMut};
use serde::Serialize;

/// A request or an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The request id, which the client chooses. It must be unique among the open requests on the
    /// connection.
    pub id: u64,
    /// The encoded request or answer.
    pub content: Bytes,
}

/// Appends a request.
///
/// # Errors
/// Fails if the request is longer than [`COMMAND_LENGTH_MAX`]. On an error, `bytes` is unchanged.
pub fn request_into<T: Serialize>(
    id: u64,
    request: &T,
    bytes: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    encode_into(kind::REQUEST, id, request, COMMAND_LENGTH_MAX, bytes)
}

/// Appends an answer.
///
/// # Errors
/// Fails if the answer is longer than [`ANSWER_LENGTH_MAX`]. On an error, `bytes` is unchanged.
pub fn answer_into<T: Serialize>(
    id: u64,
    answer: &T,
    bytes: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    encode_into(kind::ANSWER, id, answer, ANSWER_LENGTH_MAX, bytes)
}

fn encode_into<T: Serialize>(
    kind: u8,
    id: u64,
    content: &T,
    limit: usize,
    bytes: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    frame::append(kind, bytes, |bytes| {
        bytes.extend_from_slice(&id.to_le_bytes());
        codec::encode_into(content, limit, bytes)
    })
}

/// Removes the first request from the buffer and returns it, or returns `None` if it is incomplete.
///
/// # Errors
/// Fails if the bytes cannot be the start of a request. The connection is then unusable.
pub fn take_request(bytes: &mut BytesMut) -> Result<Option<Exchange>, FrameError> {
    take(kind::REQUEST, bytes)
}

/// Removes the first answer from the buffer and returns it, or returns `None` if it is incomplete.
///
/// # Errors
/// As for [`take_request`].
pub fn take_answer(bytes: &mut BytesMut) -> Result<Option<Exchange>, FrameError> {
    take(kind::ANSWER, bytes)
}

fn take(kind: u8, bytes: &mut BytesMut) -> Result<Option<Exchange>, FrameError> {
    let Some((_, mut content)) = frame::take_payload(bytes, kind..=kind)? else { return Ok(None) };
    let length = content.len();
    let id = content.try_get_u64_le().map_err(|_| FrameError::Unnamed { length })?;
    Ok(Some(Exchange { id, content }))
}

// The longest answer must fit in a frame together with its request id. Requests are no longer than
// answers.
const _: () = assert!(ANSWER_LENGTH_MAX + 8 <= crate::limits::FRAME_PAYLOAD_LENGTH_MAX);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_arrive_as_they_were_sent_however_they_are_cut() {
        let mut sent = Vec::new();
        request_into(7, &"put", &mut sent).expect("it is short");
        request_into(8, &"get", &mut sent).expect("it is short");
        for piece in 1..sent.len() {
            let (mut arrived, mut seen) = (BytesMut::new(), Vec::new());
            for bytes in sent.chunks(piece) {
                arrived.extend_from_slice(bytes);
                while let Some(request) = take_request(&mut arrived).expect("nothing is damaged") {
                    let text: String = codec::decode(&request.content, 100).expect("it is a text");
                    seen.push((request.id, text));
                }
            }
            assert_eq!(seen, [(7, "put".to_owned()), (8, "get".to_owned())], "pieces of {piece}");
        }
    }

    #[test]
    fn an_answer_is_no_request_and_a_request_has_a_number() {
        let mut bytes = Vec::new();
        answer_into(7, &"done", &mut bytes).expect("it is short");
        let found = take_request(&mut BytesMut::from(&bytes[..]));
        assert!(matches!(found, Err(FrameError::Type { found: 17 })), "{found:?}");
        let mut bytes = Vec::new();
        frame::append(kind::REQUEST, &mut bytes, |_| Ok(())).expect("nothing is short");
        let found = take_request(&mut BytesMut::from(&bytes[..]));
        assert!(matches!(found, Err(FrameError::Unnamed { length: 0 })), "{found:?}");
    }
}
