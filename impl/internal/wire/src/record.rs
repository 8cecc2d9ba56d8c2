//! The records of a replica's log. Most records are *writes*. From time to time there is also a
//! *base*, which holds the combined result of all writes so far, and from which recovery starts
//! once the log has been trimmed.
//!
//! ```text
//! offset  0      1 ..
//! bytes   kind   the encoded write (kind 1) or base (kind 2)
//! ```

use crate::Command;
use crate::codec::{self, DecodeError};
use crate::limits::{APPEND_OVERHEAD, ENTRY_OVERHEAD, RECORD_LENGTH_MAX};
use ringleader_core::group::{Durable, Entry, Payload, Write};

/// The first byte of a write.
pub const WRITE: u8 = 1;

/// The first byte of a base.
pub const BASE: u8 = 2;

/// The content of a log record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Logged {
    /// A write.
    Write(Write<Command>),
    /// The combined result of all earlier writes. The commands of its entries are omitted, because
    /// they are either in those writes or already applied.
    Base(Durable<Command>),
}

/// Encodes a write for the log.
///
/// # Panics
/// Panics if the record is longer than [`RECORD_LENGTH_MAX`]. The caller must keep the entries of
/// an append below [`crate::limits::ENTRIES_LENGTH_MAX`].
#[must_use]
pub fn encode(write: &Write<Command>) -> Vec<u8> {
    let entries = if let Write::Append { entries, .. } = write { entries.as_slice() } else { &[] };
    let mut bytes = Vec::with_capacity(1 + APPEND_OVERHEAD + length_of(entries));
    bytes.push(WRITE);
    codec::encode_into(write, RECORD_LENGTH_MAX - 1, &mut bytes)
        .expect("appends are built within the limit");
    bytes
}

/// An upper bound on the encoded length of a configuration.
const MEMBERS_LENGTH: usize = 16;

/// Returns an upper bound on the encoded length of entries, in a record or in an append.
#[must_use]
pub fn length_of(entries: &[Entry<Command>]) -> usize {
    entries.iter().map(entry_length).sum()
}

/// Returns an upper bound on the encoded length of one entry.
#[must_use]
pub fn entry_length(entry: &Entry<Command>) -> usize {
    match &entry.payload {
        Payload::NoOp => ENTRY_OVERHEAD,
        Payload::Members(_) => ENTRY_OVERHEAD + MEMBERS_LENGTH,
        Payload::Command(command) => ENTRY_OVERHEAD + command.len(),
    }
}

/// Encodes a base: the combined result of all writes so far, without the commands.
///
/// # Panics
/// Panics if the record is longer than [`RECORD_LENGTH_MAX`]. That does not happen in practice,
/// because a log has only a few runs of terms and a bounded number of unapplied entries.
#[must_use]
pub fn encode_base(durable: Durable<Command>) -> Vec<u8> {
    let Durable { term, vote, log } = durable;
    let base = Durable { term, vote, log: log.map(&mut |_| Command::default()) };
    let mut bytes = vec![BASE];
    codec::encode_into(&base, RECORD_LENGTH_MAX - 1, &mut bytes)
        .expect("what is not applied is bounded");
    bytes
}

/// Decodes a record of the log.
///
/// # Errors
/// Fails if the record's kind is unknown, or its bytes are not valid for that kind.
pub fn decode_any(bytes: &[u8]) -> Result<Logged, DecodeError> {
    match bytes.split_first() {
        Some((&WRITE, write)) => codec::decode(write, RECORD_LENGTH_MAX - 1).map(Logged::Write),
        Some((&BASE, base)) => codec::decode(base, RECORD_LENGTH_MAX - 1).map(Logged::Base),
        Some((&found, _)) => Err(DecodeError::version(found, BASE)),
        None => Err(DecodeError::empty()),
    }
}

/// Decodes a write.
///
/// # Errors
/// Fails if the bytes are not a valid write.
pub fn decode(bytes: &[u8]) -> Result<Write<Command>, DecodeError> {
    match bytes.split_first() {
        Some((&WRITE, write)) => codec::decode(write, RECORD_LENGTH_MAX - 1),
        Some((&found, _)) => Err(DecodeError::version(found, WRITE)),
        None => Err(DecodeError::empty()),
    }
}
