//! The encoding of version 3 records. It is the wire form of their types: `bincode` with
//! fixed-width integers. The order of fields and variants is therefore part of the storage format.

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use ringleader_item::PackedItem;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A limit on the memory that decoding may allocate, as a guard against damaged bytes.
const DECODED_BYTES_MAX: usize = 256 << 20;

const CONFIG: Configuration<LittleEndian, Fixint, Limit<DECODED_BYTES_MAX>> =
    bincode::config::legacy().with_limit::<DECODED_BYTES_MAX>();

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_with_items(value, [])
}

/// Encodes a record that holds these items. Room for them is made at once, because growing would
/// copy them again.
pub(crate) fn encode_with_items<T: Serialize, const N: usize>(
    value: &T,
    items: [Option<&PackedItem>; N],
) -> Vec<u8> {
    let room: usize = items.into_iter().flatten().map(|it| it.as_bytes().len() + 64).sum();
    let mut bytes = Vec::with_capacity(64 + room);
    bincode::serde::encode_into_std_write(value, &mut bytes, CONFIG)
        .expect("a record has no sequence of unknown length");
    bytes
}

/// Decodes a record. Returns `None` unless the bytes are exactly one record of this type.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, length) = bincode::serde::decode_from_slice(bytes, CONFIG).ok()?;
    (length == bytes.len()).then_some(value)
}
