//! `NextToken`, the position at which a `SELECT` continues. It refers to no state on a node, so any
//! node accepts it.
//!
//! | bytes, before base64 | content |
//! |---|---|
//! | 4 | checksum of the statement and its parameters |
//! | 1 or 2 | index of the read among the statement's reads; if the first byte's high bit is set, a second byte follows |
//! | .. | the packed key of the last item examined, if that read has begun |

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
        match u16::try_from(self.read).expect("a statement has few reads").to_be_bytes() {
            [0, low @ ..0x80] => bytes.push(low),
            [high, low] => bytes.extend([high | 0x80, low]),
        }
        if let Some(start) = &self.start {
            bytes.extend_from_slice(PackedItem::pack(start).as_bytes());
        }
        STANDARD.encode(bytes)
    }

    /// Decodes a token for a statement that has this checksum and `reads` reads.
    pub(super) fn decode(token: &str, checksum: u32, reads: usize) -> Result<Self, ApiError> {
        let invalid = || ApiError::validation("Invalid NextToken");
        let bytes = STANDARD.decode(token).map_err(|_| invalid())?;
        let (of, read, key) = match bytes.split_first_chunk() {
            Some((of, [low @ ..0x80, key @ ..])) => (of, u16::from(*low), key),
            Some((of, [high, low, key @ ..])) => (of, u16::from_be_bytes([high & 0x7F, *low]), key),
            Some(_) | None => return Err(invalid()),
        };
        if u32::from_be_bytes(*of) != checksum || usize::from(read) >= reads {
            return Err(ApiError::validation("NextToken does not match request"));
        }
        let start = (!key.is_empty()).then(|| PackedItem::from_bytes(key.to_vec()));
        let start = start.transpose().map_err(|_| invalid())?.map(|key| key.unpack());
        Ok(Self { read: usize::from(read), start })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_any_read() {
        for read in [0, 127, 128, 255, 256, 4_999] {
            let token = Position { read, start: None }.encode(7);
            assert_eq!(Position::decode(&token, 7, 5_000).unwrap().read, read);
        }
        assert_eq!(Position { read: 49, start: None }.encode(7), "AAAABzE=", "as in every release");
    }
}
