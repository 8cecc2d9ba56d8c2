//! The requests that the tables handle, and their results: a [`Command`] yields an [`TableAnswer`], and
//! a [`Read`] yields a [`Found`].
//!
//! These types are the same at every feature level, and have no encoding of their own.
//! [`wire`](crate::wire) converts them to and from the versioned formats used in logs and messages.

pub(crate) mod backup;
pub(crate) mod changes;
pub(crate) mod check;
mod command;
pub(crate) mod global;
pub(crate) mod partition;
mod read;
pub(crate) mod two_phase;

pub use command::{Command, Operation, Session, TableAnswer, Version, Written};
pub use read::{Found, Read};

/// Decodes a `Vec<u8>` in one step instead of byte by byte. The encoded form is the same.
fn bytes_at_once<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    serde_bytes::deserialize(from).map(std::borrow::Cow::<[u8]>::into_owned)
}
