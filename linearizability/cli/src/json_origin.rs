//! Distinguishes lincheck's JSON format from a Jepsen history in JSON. The two have the same
//! syntax, but differ in how events are ordered, in their assumptions and in their default levels.
//! The decision depends only on the fields of the events, never on the layout of the file.

use lincheck::format::Format;
use serde_json::{Deserializer, Map, Value};

type Object = Map<String, Value>;

/// The fields of lincheck's format that Jepsen's events do not have.
const NATIVE_FIELDS: [&str; 10] =
    ["clock_skew", "key", "if", "failed", "old", "seen", "sum", "context", "phase", "ordered_by"];

/// The maximum number of events that are inspected to detect the format, before the file is parsed.
pub(crate) const EVENTS_MAX: usize = 1_000;

/// Calls `attempt` with the given format, or else with the format detected from the content.
///
/// JSON lines are read as a Jepsen history if they clearly are one, or if they look like one and
/// cannot be read as lincheck's own format.
pub(crate) fn with_format<T>(
    given: Option<Format>,
    bytes: &[u8],
    mut attempt: impl FnMut(Format) -> Result<T, String>,
) -> Result<T, String> {
    let format =
        given.or_else(|| Format::detect(bytes)).ok_or_else(|| Format::why_undetected(bytes))?;
    if given.is_some() || format != Format::JsonLines {
        return attempt(format);
    }
    if is_jepsens(bytes) {
        return attempt(Format::JepsenJson);
    }
    attempt(format).or_else(|error| {
        if may_be_jepsens(bytes) { attempt(Format::JepsenJson) } else { Err(error) }
    })
}

/// Iterates over the JSON objects in `bytes`, and stops at the first malformed one.
fn objects(mut bytes: &[u8]) -> impl Iterator<Item = Object> {
    std::iter::from_fn(move || {
        bytes = &bytes[bytes.iter().position(|byte| *byte == b'{')?..];
        let mut objects = Deserializer::from_slice(bytes).into_iter();
        let object = objects.next()?.ok()?;
        bytes = &bytes[objects.byte_offset()..];
        Some(object)
    })
}

fn word<'a>(event: &'a Object, field: &str) -> &'a str {
    event.get(field).and_then(Value::as_str).unwrap_or_default()
}

fn is_of_nemesis(event: &Object) -> bool {
    word(event, "process").trim_start_matches(':') == "nemesis"
}

/// Returns whether an event has a feature that occurs in Jepsen's format but not in lincheck's.
fn has_jepsens_mark(event: &Object) -> bool {
    let is_read = word(event, "type") == "invoke" && word(event, "f") == "read";
    let pair = event.get("value").and_then(Value::as_array).map(Vec::as_slice);
    let has_independent_key = is_read && matches!(pair, Some([_, Value::Null]));
    event.contains_key("index")
        || is_of_nemesis(event)
        || word(event, "f").starts_with(':')
        || has_independent_key
}

/// Returns whether the bytes look like a Jepsen history: either the first event has no time, or
/// some event has a feature of Jepsen's format and no event has a field that is specific to
/// lincheck.
fn is_jepsens(bytes: &[u8]) -> bool {
    let events: Vec<Object> = objects(bytes).take(EVENTS_MAX).collect();
    let Some(first) = events.first().filter(|it| !it.contains_key("conventions")) else {
        return false;
    };
    let is_native = |event: &Object| NATIVE_FIELDS.iter().any(|name| event.contains_key(*name));
    !first.contains_key("time")
        || events.iter().any(has_jepsens_mark) && !events.iter().any(is_native)
}

/// Whether a file that is not valid in lincheck's format should be tried as Jepsen's.
fn may_be_jepsens(bytes: &[u8]) -> bool {
    objects(bytes).next().is_some_and(|it| it.contains_key("index"))
        || objects(bytes).any(|it| is_of_nemesis(&it))
}
