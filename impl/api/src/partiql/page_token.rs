//! `NextToken`: where a `SELECT` goes on. It holds no state of a node, so any node accepts it.
//!
//! | bytes, before base64 | content |
//! |---|---|
//! | 4 | checksum of the statement and its parameters |
//! | 1 | position of the read among those of the statement |
//! | .. | the packed key of the last item that was looked at, if that read has begun |

use crate::ApiError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ringleader_item::{Item, PackedItem};

/// A position in the result of a statement.
#[derive(Default)]
pub(super) struct Position {
    pub(super) read: usize,
    pub(super) start: Option<Item>,
}

impl Position {
    pub(super) fn encode(&self, checksum: u32) -> String {
        let mut bytes = checksum.to_be_bytes().to_vec();
        bytes.push(u8::try_from(self.read).expect("a statement has at most 50 reads"));
        if let Some(start) = &self.start {
            bytes.extend_from_slice(PackedItem::pack(start).as_bytes());
        }
        STANDARD.encode(bytes)
    }

    /// The position that a token names in a statement of `reads` reads.
    pub(super) fn decode(token: &str, checksum: u32, reads: usize) -> Result<Self, ApiError> {
        let invalid = || ApiError::validation("Invalid NextToken");
        let bytes = STANDARD.decode(token).map_err(|_| invalid())?;
        let Some((of, [read, key @ ..])) = bytes.split_first_chunk() else { return Err(invalid()) };
        if u32::from_be_bytes(*of) != checksum || usize::from(*read) >= reads {
            return Err(ApiError::validation("NextToken does not match request"));
        }
        let start = (!key.is_empty()).then(|| PackedItem::from_bytes(key.to_vec()));
        let start = start.transpose().map_err(|_| invalid())?.map(|key| key.unpack());
        Ok(Self { read: usize::from(*read), start })
    }
}
