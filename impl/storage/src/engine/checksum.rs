//! The checksum that is stored after each value in a tree.
//!
//! The checksum is the CRC-32C of the key and the value, seeded with the key's length instead of
//! zero. It therefore also detects a value that is stored under the wrong key, and a shifted
//! boundary between key and value.

/// The length of a checksum in bytes.
pub(crate) const LENGTH: usize = 4;

/// Returns the checksum of an entry, in little-endian byte order.
pub(crate) fn of(key: &[u8], value: &[u8]) -> [u8; LENGTH] {
    let start = u32::try_from(key.len()).unwrap_or(u32::MAX);
    crc32c::crc32c_append(crc32c::crc32c_append(start, key), value).to_le_bytes()
}

/// Writes the value and its checksum into `buffer`, and returns them.
pub(crate) fn append<'b>(key: &[u8], value: &[u8], buffer: &'b mut Vec<u8>) -> &'b [u8] {
    buffer.clear();
    buffer.extend_from_slice(value);
    buffer.extend_from_slice(&of(key, value));
    buffer
}

/// Returns the value without its checksum, or `None` if the checksum is wrong.
pub(crate) fn verify<'v>(key: &[u8], stored: &'v [u8]) -> Option<&'v [u8]> {
    let (value, checksum) = stored.split_last_chunk()?;
    (*checksum == of(key, value)).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        // With an empty key, the checksum equals the standard CRC-32C check value.
        assert_eq!(of(b"", b"123456789"), 0xE306_9283_u32.to_le_bytes());
        assert_eq!(append(b"a", b"xyz", &mut vec![9]), b"xyz\x54\xcb\xa3\x71");
    }

    #[test]
    fn a_change_to_the_key_or_the_value_is_detected() {
        let stored = append(b"key", b"value", &mut Vec::new()).to_vec();
        assert_eq!(verify(b"key", &stored), Some(&b"value"[..]));
        assert_eq!(verify(b"kez", &stored), None);
        assert_eq!(verify(b"keyv", &stored[1..]), None);
        assert_eq!(verify(b"key", &stored[..3]), None);
        for bit in 0..8 * stored.len() {
            let mut flipped = stored.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(verify(b"key", &flipped), None);
        }
    }
}
