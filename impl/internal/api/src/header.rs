//! The headers of every response.

/// The media type of requests and answers.
pub const CONTENT_TYPE: &str = "application/x-amz-json-1.0";
/// The prefix of the operation's name in `X-Amz-Target`.
pub const TARGET_PREFIX: &str = "DynamoDB_20120810.";
/// The number of random `u64` values needed for one request id.
pub const REQUEST_ID_SEED_LENGTH: usize = REQUEST_ID_LENGTH.div_ceil(CHARACTERS_PER_SEED);

/// The characters of a request id. AWS uses all 36 digits and letters, but 32 work just as well and
/// need no division.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHIJKLMNOPQRSTUV";
const REQUEST_ID_LENGTH: usize = 52;
/// The number of 5-bit characters that fit in a 64-bit seed.
const CHARACTERS_PER_SEED: usize = 12;

/// Builds a request id for `x-amzn-RequestId` from the caller's random numbers. It has 52 digits
/// and capital letters.
#[must_use]
pub fn request_id(random: [u64; REQUEST_ID_SEED_LENGTH]) -> [u8; REQUEST_ID_LENGTH] {
    let mut id = [0; REQUEST_ID_LENGTH];
    for (characters, mut bits) in id.chunks_mut(CHARACTERS_PER_SEED).zip(random) {
        for character in characters {
            let [low, ..] = bits.to_le_bytes();
            *character = ALPHABET[usize::from(low & 0x1F)];
            bits >>= 5;
        }
    }
    id
}

/// `x-amz-crc32`: the CRC-32 of the body as it is sent.
#[must_use]
pub fn body_checksum(body: &[u8]) -> u32 {
    crc32fast::hash(body)
}

/// Returns the value of `X-Amz-Target` for an operation of `DynamoDB` or of its Streams.
#[must_use]
pub fn target(operation: &str) -> String {
    let is_of_streams = crate::streams::OPERATIONS.contains(&operation);
    let prefix = if is_of_streams { crate::streams::TARGET_PREFIX } else { TARGET_PREFIX };
    format!("{prefix}{operation}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_id_uses_all_of_its_seed_and_its_alphabet() {
        assert_eq!(request_id([0; 5]), [b'0'; 52]);
        assert_eq!(request_id([u64::MAX; 5]), [b'V'; 52]);
        let ids = [[1, 0, 0, 0, 0], [0, 0, 0, 0, 1 << 15]].map(request_id);
        assert_eq!(ids.map(|id| id.iter().position(|it| *it == b'1')), [Some(0), Some(51)]);
    }

    #[test]
    fn the_checksum_is_the_common_crc32() {
        assert_eq!(body_checksum(b"123456789"), 0xCBF4_3926);
    }
}
