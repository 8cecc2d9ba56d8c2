//! A Jepsen history in JSON, as elle-cli reads it: objects in one array or one after the other,
//! with any layout.
//!
//! ```text
//! [{"type":"invoke","f":"write","value":6,"process":0,"index":0},
//!  {"type":"ok","f":"write","value":6,"process":0,"index":1}]
//! ```
//!
//! [`jepsen`](super::jepsen) says what the events mean.

use super::dialect::Each;
use super::jepsen::Events;
use super::{FormatError, json_layout};

/// Calls `each` for every object.
///
/// # Errors
/// Fails at the first line that is invalid or that `each` rejects. The error names the line.
pub fn read(bytes: &[u8], each: Each<'_>) -> Result<(), FormatError> {
    read_into(&super::encoding::strict(bytes)?, Events::new(each))
}

/// Like [`read`], but never splits a value into an independent key and a value.
///
/// # Errors
/// Fails at the first line that is invalid or that `each` rejects. The error names the line.
pub fn read_unsplit(bytes: &[u8], each: Each<'_>) -> Result<(), FormatError> {
    read_into(&super::encoding::strict(bytes)?, Events::unsplit(each))
}

pub(super) fn read_into(text: &str, mut events: Events<'_>) -> Result<(), FormatError> {
    json_layout::objects(text, |line, fields| events.push(line, fields))?;
    events.finish()
}
