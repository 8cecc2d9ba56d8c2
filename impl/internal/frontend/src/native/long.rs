//! Answers that are too long for one frame.

use super::Conversation;
use ringleader_api::native::NativeAnswer;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::PackedItem;
use ringleader_wire::limits::ANSWER_LENGTH_MAX;

/// The length of each part of a long answer.
const PART_LENGTH: usize = 1 << 20;

/// The longest JSON that fits in one frame, beside a session token.
const JSON_LENGTH_MAX: usize = ANSWER_LENGTH_MAX - (64 << 10);

/// Replaces an answer that does not fit in one frame by an error. Its status says whether the
/// request may have had an effect.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other answer can be long")]
pub(super) fn in_one_frame(answer: NativeAnswer, is_read: bool) -> NativeAnswer {
    let (length, had_no_effect) = match &answer {
        NativeAnswer::Json(body) => (body.len(), is_read),
        NativeAnswer::Failed { status, body } => (body.len(), is_read || *status < 500),
        _ => return answer,
    };
    if length <= JSON_LENGTH_MAX {
        return answer;
    }
    let kind = if had_no_effect { ErrorKind::Validation } else { ErrorKind::InternalServer };
    let message = format!(
        "The answer has {length} bytes, and one frame holds {JSON_LENGTH_MAX}; ask for less, or send AcceptParts first"
    );
    NativeAnswer::from(&ApiError::new(kind, message))
}

impl Conversation<'_> {
    /// Writes all but the last piece of a long answer, and returns the answer with that piece.
    /// Returns `None` if the answer is to be sent whole.
    pub(super) fn write_parts<Stored>(
        &mut self,
        id: u64,
        answer: &NativeAnswer<Stored>,
    ) -> Option<NativeAnswer<Stored>> {
        let (NativeAnswer::Json(body) | NativeAnswer::Failed { body, .. }) = answer else {
            return None;
        };
        if !self.accepts_parts || body.len() <= PART_LENGTH {
            return None;
        }
        let mut pieces = body.chunks(PART_LENGTH);
        let body = pieces.next_back()?.to_vec();
        for piece in pieces {
            self.write(id, &NativeAnswer::<PackedItem>::Part(piece.to_vec()));
        }
        Some(if let NativeAnswer::Failed { status, .. } = *answer {
            NativeAnswer::Failed { status, body }
        } else {
            NativeAnswer::Json(body)
        })
    }
}
