//! The file of master keys for encryption at rest, and the source of new keys.

use super::files;
use ringleader_node::system::fill_random;
use ringleader_storage::encryption::{Key, KeyId};
use std::io;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 64 << 10;

/// The current master key, followed by earlier ones that may still decrypt.
#[derive(Clone, Debug)]
pub struct MasterKeys {
    path: PathBuf,
    keys: Vec<Key>,
}

/// The reason why an encrypted envelope cannot be opened. The message is worded to follow the name
/// of the envelope's file.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("is encrypted with the master key {0}, and encryption_key_file {1}")]
    WrongKey(KeyId, String),
    #[error("is damaged: it fails authentication")]
    Damaged,
}

/// Returns the random bytes for a new key.
pub fn new_secret() -> io::Result<[u8; 32]> {
    let mut secret = [0; 32];
    fill_random(&mut secret).map(|()| secret)
}

pub fn data_key(secret: &[u8; 32]) -> Key {
    Key::new(secret, fill_random)
}

/// Parses a key file. Error messages never quote the file's text, which is secret.
fn parse(bytes: &[u8]) -> Result<Vec<Key>, String> {
    let text = crate::decode_text(bytes).map_err(|it| it.to_string())?;
    let lines = (1..).zip(text.lines().map(str::trim));
    let key = |(number, line): (u32, &str)| {
        if !line.bytes().all(|it| it.is_ascii_hexdigit()) {
            return Err(format!("line {number} has a character that is no hexadecimal digit"));
        }
        if line.len() != 64 {
            return Err(format!("line {number} has {} digits", line.len()));
        }
        let byte = |at| u8::from_str_radix(&line[2 * at..][..2], 16).expect("they are digits");
        Ok(Key::new(&std::array::from_fn(byte), fill_random))
    };
    let keys = lines.filter(|it| !it.1.is_empty()).map(key).collect::<Result<Vec<_>, _>>()?;
    if keys.is_empty() { Err("it is empty".to_owned()) } else { Ok(keys) }
}

impl MasterKeys {
    /// Reads the file, if the setting names one.
    pub fn read(path: Option<&Path>) -> Result<Option<Self>, String> {
        let Some(path) = path else { return Ok(None) };
        let unusable = |why| format!("encryption_key_file {}: {why}", path.display());
        // Check the length first, because a device or a pipe has none and may never end.
        let keys = match files().length(path) {
            Some(0) => Err("it is empty, or no regular file".to_owned()),
            Some(length) if length > FILE_BYTES_MAX => Err(format!("it has {length} bytes")),
            _ => parse(&files().read(path).map_err(|it| unusable(it.to_string()))?),
        };
        let form = "a key is 64 hexadecimal digits, as from `openssl rand -hex 32`";
        let keys = keys.map_err(|why| unusable(format!("{why}; {form}")))?;
        Ok(Some(Self { path: path.to_owned(), keys }))
    }

    pub fn current(&self) -> &Key {
        &self.keys[0]
    }

    /// Returns all keys, the current one first.
    pub fn all(&self) -> &[Key] {
        &self.keys
    }

    /// Returns the ids of all keys, the current one first.
    pub fn ids(&self) -> Vec<String> {
        self.keys.iter().map(|it| it.id().to_string()).collect()
    }

    /// Describes which keys the file holds, for an error about a key that it lacks.
    pub fn mismatch(&self) -> String {
        format!("{} holds the wrong key ({})", self.path.display(), self.ids().join(", "))
    }

    pub fn open(&self, name: &str, envelope: &[u8]) -> Result<Vec<u8>, OpenError> {
        let id = KeyId::of_envelope(envelope).ok_or(OpenError::Damaged)?;
        let key = self.keys.iter().find(|it| it.id() == id);
        let key = key.ok_or_else(|| OpenError::WrongKey(id, self.mismatch()))?;
        key.open(name, envelope).ok_or(OpenError::Damaged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_editors_and_shells_save_it() {
        let (digits, id) = ("ab".repeat(32), data_key(&[0xab; 32]).id());
        let windows = format!("\u{feff}{}\r\n\r\n", digits.to_uppercase());
        let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [digits.as_bytes(), windows.as_bytes(), &utf16] {
            assert_eq!(parse(bytes).unwrap().iter().map(Key::id).collect::<Vec<_>>(), [id]);
        }
        let error = |text: &str| parse(text.as_bytes()).unwrap_err();
        assert_eq!(error(" \n"), "it is empty");
        assert_eq!(error(&format!("{digits}\n{digits}0")), "line 2 has 65 digits");
        assert!(error(&"+a".repeat(32)).contains("no hexadecimal digit"));
    }
}
