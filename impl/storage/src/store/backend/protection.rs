//! Protects each block of the B-tree's file, with either a checksum or authenticated encryption.

use std::io;

use crate::encryption::{Key, Purpose, SALT_LENGTH, TAG_LENGTH};

pub(super) const CHECK_LENGTH_MAX: usize = SALT_LENGTH + TAG_LENGTH;

/// Computes and verifies a block's *check*: its CRC-32 or, with a key, its salt and tag.
#[derive(Debug)]
pub(super) struct Protection(pub(super) Option<Key>);

impl Protection {
    pub(super) fn is_encrypted(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the length of a check. It divides the sector length, so a check is never torn by a
    /// crash.
    pub(super) fn check_length(&self) -> usize {
        if self.is_encrypted() { CHECK_LENGTH_MAX } else { size_of::<u32>() }
    }

    /// Turns the block at an offset into its stored form, and fills in its check.
    pub(super) fn protect(&self, at: u64, block: &mut [u8], check: &mut [u8]) -> io::Result<()> {
        if let Some(key) = &self.0 {
            let (salt, tag) = check.split_at_mut(SALT_LENGTH);
            tag.copy_from_slice(&key.new_cipher(Purpose::Page, salt)?.encrypt(at, &[], block));
        } else {
            check.copy_from_slice(&crc32fast::hash(block).to_le_bytes());
        }
        Ok(())
    }

    /// Verifies a stored block against its check, and decrypts it if it is encrypted. The error
    /// names the test that the block failed.
    pub(super) fn verify(
        &self,
        at: u64,
        block: &mut [u8],
        check: &[u8],
    ) -> Result<(), &'static str> {
        let (is_intact, test) = if let Some(key) = &self.0 {
            let (salt, tag) = check.split_at(SALT_LENGTH);
            (key.cipher(Purpose::Page, salt).decrypt(at, &[], block, tag), "authentication")
        } else {
            (*check == crc32fast::hash(block).to_le_bytes(), "its checksum")
        };
        if is_intact { Ok(()) } else { Err(test) }
    }
}
