//! The encoding of messages, records and layouts: a format byte, then bincode with variable-length
//! integers.

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT: u8 = 1;

/// The longest encoded value.
pub(crate) const LENGTH_MAX: usize = 256 << 20;

const CONFIG: Configuration<LittleEndian, Varint, Limit<LENGTH_MAX>> =
    bincode::config::standard().with_limit();

/// Encodes a value.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    append(value, &mut bytes);
    bytes
}

pub(crate) fn append(value: &impl Serialize, bytes: &mut Vec<u8>) {
    bytes.push(FORMAT);
    bincode::serde::encode_into_std_write(value, bytes, CONFIG).expect("a vector takes any bytes");
}

/// Decodes a value that fills `bytes`.
#[must_use]
pub fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Option<T> {
    take(&mut bytes).filter(|_| bytes.is_empty())
}

/// Decodes a value from the front of `bytes`.
pub(crate) fn take<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let rest = bytes.strip_prefix(&[FORMAT])?;
    // The borrowing decoder checks a length against the input before anything is allocated.
    let (value, length) = bincode::serde::borrow_decode_from_slice(rest, CONFIG).ok()?;
    *bytes = &rest[length..];
    Some(value)
}
