//! Decodes the bytes of a file as text.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::{FormatError, Problem};

/// Decodes a file in UTF-8, or in UTF-16 with a byte order mark, which is what redirection in
/// PowerShell produces.
pub(super) fn strict(bytes: &[u8]) -> Result<Cow<'_, str>, FormatError> {
    let text = match utf_16(bytes) {
        Some(text) => text.into(),
        None => std::str::from_utf8(without_mark(bytes)).map(Cow::from).map_err(|error| {
            let valid = &without_mark(bytes)[..error.valid_up_to()];
            let line = valid.split(|byte| *byte == b'\n').count();
            Problem::Syntax("not UTF-8 text".to_owned()).at(line)
        })?,
    };
    Ok(with_line_feeds(text))
}

/// Converts carriage returns to line feeds if they are the only line endings. Such a file would
/// otherwise be read as a single line.
fn with_line_feeds(text: Cow<'_, str>) -> Cow<'_, str> {
    let has_only_returns = !text.trim_end().contains('\n') && text.contains('\r');
    if has_only_returns { text.replace('\r', "\n").into() } else { text }
}

/// Like [`strict`], but accepts invalid bytes, as Jepsen's readers do. Each invalid byte becomes a
/// replacement character and two hex digits, so that a corrupt value still differs from the value
/// that was written.
pub(super) fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    strict(bytes).unwrap_or_else(|_| {
        let mut text = String::with_capacity(bytes.len());
        for chunk in without_mark(bytes).utf8_chunks() {
            text.push_str(chunk.valid());
            for byte in chunk.invalid() {
                let _ = write!(text, "{}{byte:02x}", char::REPLACEMENT_CHARACTER);
            }
        }
        with_line_feeds(text.into())
    })
}

/// Like [`lossy`], but also removes the NUL bytes and color codes that crashes and terminals leave
/// in logs.
pub(super) fn of_log(bytes: &[u8]) -> Cow<'_, str> {
    let text = lossy(bytes);
    if !text.contains('\0') && !text.contains('\x1b') {
        return text;
    }
    let mut pieces = text.split("\x1b[");
    let mut clean = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
        clean.push_str(rest.strip_prefix(['m', 'K']).unwrap_or(piece));
    }
    clean.retain(|it| it != '\0');
    clean.into()
}

fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

pub(super) fn utf_16(bytes: &[u8]) -> Option<String> {
    let unit = match bytes {
        [0xFF, 0xFE, ..] => u16::from_le_bytes,
        [0xFE, 0xFF, ..] => u16::from_be_bytes,
        _ => return None,
    };
    let units: Vec<u16> = bytes[2..].chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    Some(String::from_utf16_lossy(&units))
}
