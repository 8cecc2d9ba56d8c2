//! Reads the text files that people write, such as settings, keys and policies.

use crate::files;
use std::io;
use std::path::Path;

/// Decodes UTF-8, or the encoding that a byte order mark names.
pub fn decode_text(bytes: &[u8]) -> io::Result<String> {
    match encoding_rs::UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, encoding, true) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("it is not {} text", encoding.name()),
        )),
    }
}

/// Reads a file, and decodes it with [`decode_text`].
pub fn read_text(path: &Path) -> io::Result<String> {
    decode_text(&files().read(path)?)
}

#[cfg(test)]
mod tests {
    use super::decode_text;

    #[test]
    fn only_a_byte_order_mark_chooses_another_encoding() {
        for bytes in
            [&b"\xc3\xa9"[..], b"\xef\xbb\xbf\xc3\xa9", b"\xff\xfe\xe9\0", b"\xfe\xff\0\xe9"]
        {
            assert_eq!(decode_text(bytes).unwrap(), "\u{e9}");
        }
        assert_eq!(decode_text(b"\xe9\0").unwrap_err().to_string(), "it is not UTF-8 text");
    }
}
