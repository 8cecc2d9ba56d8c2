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

/// Calls `each` for every event.
pub(super) fn read(text: &str, each: Each<'_>) -> Result<(), FormatError> {
    let mut events = Events::new(each);
    json_layout::objects(text, |line, fields| events.push(line, fields))
}
