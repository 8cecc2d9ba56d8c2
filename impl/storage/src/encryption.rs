//! The keys and the cipher for encryption at rest. This module is not part of the stable interface.
//!
//! A [`Key`] never encrypts data directly. Each write derives its own AES-256-GCM key from the
//! `Key` and a fresh salt, using HKDF-SHA-256, and uses its position in the file as the nonce.
//! There is thus no counter that a crash, a copied directory or a recycled segment could reset.

use std::{fmt, io};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, Tag};
use ring::hkdf::{HKDF_SHA256, Prk};
use ring::hmac::{self, HMAC_SHA256};

pub(crate) const SALT_LENGTH: usize = 16;
pub(crate) const TAG_LENGTH: usize = 16;

/// The first bytes of an envelope, which is a small file encrypted as a whole. The last byte is the
/// format version.
const MAGIC: &[u8; 8] = b"RLCRYPT1";

/// A function that fills a buffer with cryptographically secure random bytes.
pub type Randomness = fn(&mut [u8]) -> io::Result<()>;

/// The purpose of a derived key, which keeps the keys derived from one secret distinct. The numbers
/// are part of the storage format.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    Id = 0,
    Log = 1,
    Page = 2,
    Envelope = 3,
    EnvelopeSalt = 4,
}

/// Identifies a key without revealing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId([u8; 8]);

impl KeyId {
    /// Returns the id of the key that an envelope was sealed with, or `None` if the bytes are not
    /// an envelope.
    #[must_use]
    pub fn of_envelope(envelope: &[u8]) -> Option<Self> {
        envelope.strip_prefix(MAGIC)?.first_chunk().copied().map(Self)
    }

    /// Returns the id in its stored form.
    #[must_use]
    pub fn bytes(self) -> [u8; 8] {
        self.0
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// A master key or a data key.
#[derive(Clone)]
pub struct Key {
    secret: Prk,
    randomness: Randomness,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

impl Key {
    /// Creates a key from its secret bytes. Salts are drawn from `randomness`.
    #[must_use]
    pub fn new(secret: &[u8; 32], randomness: Randomness) -> Self {
        Self { secret: Prk::new_less_safe(HKDF_SHA256, secret), randomness }
    }

    /// Returns the key's id.
    #[must_use]
    pub fn id(&self) -> KeyId {
        KeyId(self.digest(Purpose::Id, &[]))
    }

    /// Encrypts a small file as a whole, and returns the *envelope*: the magic bytes, the key's id,
    /// a salt, the tag and the ciphertext. The salt is a keyed hash of the name and the content, so
    /// a repeated write stores the same bytes.
    #[must_use]
    pub fn seal(&self, name: &str, content: &[u8]) -> Vec<u8> {
        let hashed = [&(name.len() as u64).to_le_bytes(), name.as_bytes(), content];
        let salt: [u8; SALT_LENGTH] = self.digest(Purpose::EnvelopeSalt, &hashed);
        let mut envelope = [&MAGIC[..], &self.id().0, &salt, &[0; TAG_LENGTH], content].concat();
        let start = envelope.len() - content.len();
        let cipher = self.cipher(Purpose::Envelope, &salt);
        let tag = cipher.encrypt(0, name.as_bytes(), &mut envelope[start..]);
        envelope[start - TAG_LENGTH..start].copy_from_slice(&tag);
        envelope
    }

    /// Decrypts an envelope. Returns `None` unless this key sealed the envelope under this name and
    /// the envelope is unmodified.
    #[must_use]
    pub fn open(&self, name: &str, envelope: &[u8]) -> Option<Vec<u8>> {
        let rest = envelope.strip_prefix(MAGIC)?.strip_prefix(&self.id().0)?;
        let (salt, rest) = rest.split_at_checked(SALT_LENGTH)?;
        let (tag, ciphertext) = rest.split_at_checked(TAG_LENGTH)?;
        let (cipher, mut content) = (self.cipher(Purpose::Envelope, salt), ciphertext.to_vec());
        cipher.decrypt(0, name.as_bytes(), &mut content, tag).then_some(content)
    }

    /// Fills `salt` with random bytes, and returns the cipher that is derived from it.
    pub(crate) fn new_cipher(&self, purpose: Purpose, salt: &mut [u8]) -> io::Result<Cipher> {
        (self.randomness)(salt).map(|()| self.cipher(purpose, salt))
    }

    pub(crate) fn cipher(&self, purpose: Purpose, salt: &[u8]) -> Cipher {
        let info = [&[purpose as u8], salt];
        let derived = self.secret.expand(&info, &AES_256_GCM).expect("HKDF yields 32 bytes");
        Cipher(LessSafeKey::new(derived.into()))
    }

    fn digest<const N: usize>(&self, purpose: Purpose, parts: &[&[u8]]) -> [u8; N] {
        let info: [&[u8]; 1] = [&[purpose as u8]];
        let derived = self.secret.expand(&info, HMAC_SHA256).expect("HKDF yields 32 bytes");
        let mut context = hmac::Context::with_key(&derived.into());
        for part in parts {
            context.update(part);
        }
        *context.sign().as_ref().first_chunk().expect("at most 32 bytes are taken")
    }
}

/// The cipher of one write. It must encrypt each position at most once.
#[derive(Debug)]
pub(crate) struct Cipher(LessSafeKey);

fn nonce(position: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[..8].copy_from_slice(&position.to_le_bytes());
    Nonce::assume_unique_for_key(bytes)
}

impl Cipher {
    /// Encrypts in place. The tag also covers `header`.
    pub(crate) fn encrypt(
        &self,
        position: u64,
        header: &[u8],
        bytes: &mut [u8],
    ) -> [u8; TAG_LENGTH] {
        let tag = self.0.seal_in_place_separate_tag(nonce(position), Aad::from(header), bytes);
        tag.expect("no write has 64 GiB").as_ref().try_into().expect("a tag has 16 bytes")
    }

    /// Decrypts in place, and returns whether the tag matches.
    #[must_use]
    pub(crate) fn decrypt(
        &self,
        position: u64,
        header: &[u8],
        bytes: &mut [u8],
        tag: &[u8],
    ) -> bool {
        let (nonce, header) = (nonce(position), Aad::from(header));
        Tag::try_from(tag)
            .and_then(|tag| self.0.open_in_place_separate_tag(nonce, header, tag, bytes, 0..))
            .is_ok()
    }
}
