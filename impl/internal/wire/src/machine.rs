//! Messages and writes of any machine other than the replication group, in their serde form.
//!
//! A message is sent in a [`crate::frame::Frame::Machine`]. A write is a log record with a distinct
//! first byte, so that a group's log cannot be mistaken for the log of another machine.

use crate::Command;
use crate::codec::{self, DecodeError, EncodeError};
use crate::limits::MACHINE_VALUE_LENGTH_MAX;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The first byte of a write. It is the next value after those that [`crate::record`] uses.
const WRITE: u8 = 3;

/// Encodes a message.
///
/// # Errors
/// Fails if the message cannot be encoded within [`MACHINE_VALUE_LENGTH_MAX`].
pub fn encode_message<T: Serialize>(message: &T) -> Result<Command, EncodeError> {
    codec::encode(message, MACHINE_VALUE_LENGTH_MAX).map(Command::from)
}

/// Decodes a message.
///
/// # Errors
/// Fails if the bytes are not a message of this type.
pub fn decode_message<T: DeserializeOwned>(message: &Command) -> Result<T, DecodeError> {
    codec::decode(message.as_bytes(), MACHINE_VALUE_LENGTH_MAX)
}

/// Encodes a write for the log.
///
/// # Errors
/// Fails if the write cannot be encoded within [`MACHINE_VALUE_LENGTH_MAX`].
pub fn encode_write<T: Serialize>(write: &T) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = vec![WRITE];
    codec::encode_into(write, MACHINE_VALUE_LENGTH_MAX, &mut bytes)?;
    Ok(bytes)
}

/// Decodes a write.
///
/// # Errors
/// Fails if the bytes are not a write of this type.
pub fn decode_write<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        Some((&WRITE, write)) => codec::decode(write, MACHINE_VALUE_LENGTH_MAX),
        Some((&found, _)) => Err(DecodeError::version(found, WRITE)),
        None => Err(DecodeError::empty()),
    }
}
