//! Records of version 3 as bytes. They have the wire form of their types: `bincode` with integers of
//! fixed width. The order of fields and variants is therefore part of the storage format.

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Damaged bytes cannot make decoding allocate more than this.
const DECODED_BYTES_MAX: usize = 256 << 20;

const CONFIG: Configuration<LittleEndian, Fixint, Limit<DECODED_BYTES_MAX>> =
    bincode::config::legacy().with_limit::<DECODED_BYTES_MAX>();

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    bincode::serde::encode_into_std_write(value, &mut bytes, CONFIG)
        .expect("a record has no sequence of unknown length");
    bytes
}

/// `None` if the bytes are not exactly one such record.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, length) = bincode::serde::decode_from_slice(bytes, CONFIG).ok()?;
    (length == bytes.len()).then_some(value)
}
