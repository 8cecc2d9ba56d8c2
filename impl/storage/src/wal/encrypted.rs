//! The format of an encrypted record. It has the same length as the plain record, so encrypting a
//! log moves no record.
//!
//! ```text
//! offset  bytes  field (integers little endian)
//!      0      4  bits 0 to 29: the group's first block, modulo 2^30; bit 30: seal; bit 31: last of its group
//!      4      4  payload length
//!      8      8  salt, drawn for each write
//!     16      8  stream
//!     24     16  tag of bytes 0 .. 24 and the payload; the nonce is the record's position
//!     40      n  ciphertext
//! ```
//!
//! The tag replaces the checksum and the position of a plain record. It verifies both, so recovery
//! distinguishes a torn write from damage in the usual way.

use std::io;

use super::reader::in_memory;
use super::record::{self, Bad, HEADER, Kind, View, u32_at, u64_at};
use super::{BLOCK_LENGTH, Lsn};
use crate::encryption::{Cipher, Key, Purpose};

const SEAL: u32 = 1 << 30;
const LAST: u32 = 1 << 31;
const BLOCK_MASK: u32 = SEAL - 1;
const TAG_AT: usize = 24;

fn block(lsn: Lsn) -> u32 {
    u32::try_from((lsn.0 / BLOCK_LENGTH) & u64::from(BLOCK_MASK)).expect("it has 30 bits")
}

/// Encrypts the plain group at the start of `bytes`. Returns its length, and the kind of its last record.
pub(super) fn encrypt_group(key: &Key, start: Lsn, bytes: &mut [u8]) -> io::Result<(usize, Kind)> {
    let (mut salt, mut offset) = ([0; 8], 0);
    let cipher = key.new_cipher(Purpose::Log, &mut salt)?;
    loop {
        let view = record::decode(Lsn(start.0 + offset as u64), &bytes[offset..]);
        let view = view.map_err(|bad| io::Error::new(io::ErrorKind::InvalidData, bad))?;
        let (View { lsn, durable, stream, kind, last, .. }, length) = (view, view.payload.len());
        let (header, rest) = bytes[offset..].split_at_mut(HEADER);
        let flags = if kind == Kind::Seal { SEAL } else { 0 } | if last { LAST } else { 0 };
        header[..4].copy_from_slice(&(block(durable) | flags).to_le_bytes());
        header[8..16].copy_from_slice(&salt);
        header[16..24].copy_from_slice(&stream.to_le_bytes());
        let tag = cipher.encrypt(lsn.0, &header[..TAG_AT], &mut rest[..length]);
        header[TAG_AT..].copy_from_slice(&tag);
        offset += in_memory(record::span(length));
        if last {
            return Ok((offset, kind));
        }
    }
}

/// Decodes the records of a log, and decrypts them if there is a key.
#[derive(Debug)]
pub(super) struct Decoder {
    key: Option<Key>,
    /// The last salt and its cipher.
    cipher: Option<(u64, Box<Cipher>)>,
    payload: Vec<u8>,
}

impl Decoder {
    pub(super) fn new(key: Option<&Key>) -> Self {
        Self { key: key.cloned(), cipher: None, payload: Vec::new() }
    }

    /// Returns whether `bytes` start with a header that claims to belong at position `at`, without
    /// verifying the record.
    pub(super) fn claims(&self, at: Lsn, bytes: &[u8]) -> bool {
        match self.key {
            None => record::claims(at, bytes),
            Some(_) => bytes.len() >= HEADER && u32_at(bytes, 0) & BLOCK_MASK == block(at),
        }
    }

    /// Decodes a record like [`record::decode`], and decrypts it if there is a key.
    pub(super) fn decode<'a>(&'a mut self, at: Lsn, bytes: &'a [u8]) -> Result<View<'a>, Bad> {
        let Some(key) = &self.key else { return record::decode(at, bytes) };
        let (header, rest) = bytes.split_first_chunk().ok_or(Bad::Short(bytes.len()))?;
        if *header == [0; HEADER] {
            return Err(Bad::Empty);
        }
        let too_long = Bad::Length { length: u32_at(header, 4), room: rest.len() };
        rest.get(..record::claimed_length(header)).ok_or(too_long)?.clone_into(&mut self.payload);
        let (first, salt) = (u32_at(header, 0), u64_at(header, 8));
        self.cipher.take_if(|it| it.0 != salt);
        let derive = || (salt, Box::new(key.cipher(Purpose::Log, &salt.to_le_bytes())));
        let (_, cipher) = self.cipher.get_or_insert_with(derive);
        if !cipher.decrypt(at.0, &header[..TAG_AT], &mut self.payload, &header[TAG_AT..]) {
            return Err(Bad::Tag);
        }
        let blocks_back = u64::from(block(at).wrapping_sub(first) & BLOCK_MASK);
        let group = (at.0 / BLOCK_LENGTH).checked_sub(blocks_back).ok_or(Bad::Header)?;
        Ok(View {
            lsn: at,
            durable: Lsn(group * BLOCK_LENGTH),
            stream: u64_at(header, 16),
            kind: if first & SEAL == 0 { Kind::Payload } else { Kind::Seal },
            last: first & LAST != 0,
            payload: &self.payload,
        })
    }
}
