//! A context as the text that clients hold: URL-safe Base64 of the context, the time at which it was
//! issued, and a checksum that also covers the table and the key.

use crate::codec;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringleader_protocols::dynamo::{Context, Key};

fn checksum(key: &Key, payload: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&key.table.to_le_bytes());
    hasher.update(&key.name);
    hasher.update(payload);
    hasher.finalize().to_le_bytes()
}

/// The text of a context that is issued at `now`, in microseconds since 1970.
#[must_use]
pub fn encode(key: &Key, context: &Context, now: u64) -> String {
    let mut bytes = codec::encode(&(now / 1_000_000, context));
    bytes.extend(checksum(key, &bytes));
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A context and the time of its issue, rounded down to a second. `None` if the text is damaged or
/// belongs to another key.
#[must_use]
pub fn decode(key: &Key, text: &[u8]) -> Option<(Context, u64)> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (payload, _) =
        bytes.split_last_chunk().filter(|(payload, sum)| **sum == checksum(key, payload))?;
    let (seconds, context): (u64, Context) = codec::decode(payload)?;
    context.is_valid().then_some((context, seconds.saturating_mul(1_000_000)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::causality::Dot;
    use ringleader_protocols::dynamo::{Blob, Object};

    #[test]
    fn a_token_is_valid_only_unchanged_and_for_its_key() {
        let key = crate::key(1, b"cart");
        let context = Object::written(Dot::new(7, 1, 3), Blob::new("milk")).context();
        let text = encode(&key, &context, 5_400_000).into_bytes();
        assert_eq!(decode(&key, &text), Some((context, 5_000_000)));
        assert_eq!(decode(&crate::key(2, b"cart"), &text), None);
        assert_eq!(decode(&crate::key(1, b"card"), &text), None);
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed[at] = if text[at] == b'A' { b'B' } else { b'A' };
            assert_eq!(decode(&key, &changed), None);
            assert_eq!(decode(&key, &text[..at]), None);
        }
    }
}
