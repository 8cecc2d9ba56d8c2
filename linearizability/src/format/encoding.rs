//! Reads the bytes of a file as UTF-8 text.

use std::borrow::Cow;
use std::fmt::Write as _;

use super::{FormatError, Problem};

/// Returns the text of a file, or an error that names the first line that is not UTF-8.
pub(super) fn strict(bytes: &[u8]) -> Result<Cow<'_, str>, FormatError> {
    let text = str::from_utf8(bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
        Problem::Syntax("not UTF-8 text".to_owned()).at(line)
    })?;
    Ok(with_line_feeds(text.into()))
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
        for chunk in bytes.utf8_chunks() {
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
