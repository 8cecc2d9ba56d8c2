//! Encodes and decodes values, using `bincode` with fixed-width little-endian integers, 8-byte
//! lengths and 4-byte variant indexes.
//!
//! The order of fields and variants is part of the format. A test pins it with golden vectors.

mod bounded;

use self::bounded::Bounded;
use crate::limits::FRAME_PAYLOAD_LENGTH_MAX;
use bincode::config::{Config, Configuration, Fixint, Limit, LittleEndian};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The `bincode` configuration. Fixed-width integers make an encoded length independent of the
/// values, and give each value only one encoding. The limit counts both the input that decoding
/// consumes *and* the memory that the input claims to need.
const CONFIG: Configuration<LittleEndian, Fixint, Limit<FRAME_PAYLOAD_LENGTH_MAX>> =
    bincode::config::legacy().with_limit::<FRAME_PAYLOAD_LENGTH_MAX>();

/// The initial capacity of an encoding buffer. Most values fit in it, whereas growing from an empty
/// buffer would take eight reallocations. It is not larger because glibc is much slower to allocate
/// blocks of more than 1,032 bytes.
const LENGTH_USUAL: usize = 1_000;

/// The error for a value that cannot be encoded within its length limit.
#[derive(Debug, thiserror::Error)]
#[error("{kind}")]
pub struct EncodeError {
    kind: EncodeErrorKind,
}

#[derive(Debug, thiserror::Error)]
enum EncodeErrorKind {
    #[error("{length} encoded bytes are more than the limit of {limit}")]
    TooLong { length: usize, limit: usize },
    #[error("a value cannot be encoded: {0}")]
    Unsupported(bincode::error::EncodeError),
}

/// The error for bytes that are not a valid encoding of the expected value.
#[derive(Debug, thiserror::Error)]
#[error("{kind}")]
pub struct DecodeError {
    kind: DecodeErrorKind,
}

#[derive(Debug, thiserror::Error)]
enum DecodeErrorKind {
    #[error("{length} bytes are more than the limit of {limit}")]
    TooLong { length: usize, limit: usize },
    #[error("{rest} bytes follow the value in its {length} bytes")]
    Trailing { length: usize, rest: usize },
    #[error("{length} bytes do not hold the value: {source}")]
    Malformed { length: usize, source: bincode::error::DecodeError },
    #[error("version {found} is not the supported {supported}")]
    Version { found: u8, supported: u8 },
    #[error("no bytes")]
    Empty,
}

impl DecodeError {
    pub(crate) fn version(found: u8, supported: u8) -> Self {
        Self { kind: DecodeErrorKind::Version { found, supported } }
    }

    pub(crate) fn empty() -> Self {
        Self { kind: DecodeErrorKind::Empty }
    }
}

/// Encodes a value in at most `limit` bytes.
///
/// # Errors
/// Fails if the encoding would be longer than `limit`, or if the type cannot be encoded, such as a
/// sequence of unknown length.
pub fn encode<T: Serialize>(value: &T, limit: usize) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = Vec::with_capacity(LENGTH_USUAL);
    encode_into(value, limit, &mut bytes)?;
    Ok(bytes)
}

/// Appends the encoded form of a value, at most `limit` bytes, to `bytes`.
///
/// # Errors
/// The same as for [`encode`]. On an error, `bytes` is unchanged.
pub(crate) fn encode_into<T: Serialize>(
    value: &T,
    limit: usize,
    bytes: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let start = bytes.len();
    let written = bincode::serde::encode_into_std_write(value, bytes, CONFIG)
        .map_err(EncodeErrorKind::Unsupported)
        .and_then(|length| {
            if length <= limit { Ok(()) } else { Err(EncodeErrorKind::TooLong { length, limit }) }
        });
    written.map_err(|kind| {
        bytes.truncate(start);
        EncodeError { kind }
    })
}

/// Decodes a value that must take up all of `bytes`.
///
/// This function does not limit nesting, so a recursive type must bound the depth in its own
/// `Deserialize`.
///
/// # Errors
/// Fails if the bytes are longer than `limit`, are not a value of this type, or continue after the
/// value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T, DecodeError> {
    decode_with(bytes, limit, CONFIG)
}

/// Returns the zero-based variant index of an encoded enum, without decoding the variant's
/// contents.
#[must_use]
pub fn variant(bytes: &[u8]) -> Option<u32> {
    bytes.first_chunk().copied().map(u32::from_le_bytes)
}

/// Like [`decode`], but for values that may be longer than a frame.
pub(crate) fn decode_long<T: DeserializeOwned, const LIMIT: usize>(
    bytes: &[u8],
) -> Result<T, DecodeError> {
    decode_with(bytes, LIMIT, bincode::config::legacy().with_limit::<LIMIT>())
}

fn decode_with<T: DeserializeOwned>(
    bytes: &[u8],
    limit: usize,
    config: impl Config,
) -> Result<T, DecodeError> {
    let length = bytes.len();
    if length > limit {
        return Err(DecodeError { kind: DecodeErrorKind::TooLong { length, limit } });
    }
    let (Bounded(value), taken) = bincode::serde::decode_from_slice(bytes, config)
        .map_err(|source| DecodeError { kind: DecodeErrorKind::Malformed { length, source } })?;
    if taken < length {
        let rest = length - taken;
        return Err(DecodeError { kind: DecodeErrorKind::Trailing { length, rest } });
    }
    Ok(value)
}
