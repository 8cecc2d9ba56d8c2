//! Tells lincheck's JSON lines from a Jepsen history in JSON lines. The two share their syntax, but
//! differ in the order of events with one `time`, in their assumptions and in their default levels.

use lincheck::format::json_lines;
use lincheck::format::record::Entry;
use serde_json::{Deserializer, Map, Value};

type Object = Map<String, Value>;

/// The fields of lincheck's format that Jepsen's events do not have.
const NATIVE_FIELDS: [&str; 9] =
    ["key", "if", "failed", "old", "seen", "sum", "context", "phase", "conventions"];

/// How many events decide the format before the file is read.
const EVENTS_MAX: usize = 1_000;

/// The file from its first object on.
fn start(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.iter().position(|byte| *byte == b'{').unwrap_or(bytes.len())..]
}

/// The objects, up to the first malformed one.
fn objects(bytes: &[u8]) -> impl Iterator<Item = Object> {
    Deserializer::from_slice(start(bytes)).into_iter().map_while(Result::ok)
}

fn has_jepsens_fields(event: &Object) -> bool {
    event.contains_key("f") && !NATIVE_FIELDS.iter().any(|name| event.contains_key(*name))
}

/// Whether the first event has Jepsen's `index`, and does not name its conventions.
pub(crate) fn may_be_jepsens(bytes: &[u8]) -> bool {
    let first = objects(bytes).next();
    first.is_some_and(|it| it.contains_key("index") && !it.contains_key("conventions"))
}

/// Whether the events have an `index` and only Jepsen's fields, and lincheck did not write them.
pub(crate) fn is_jepsens(bytes: &[u8]) -> bool {
    let fits = |event: Object| event.contains_key("index") && has_jepsens_fields(&event);
    may_be_jepsens(bytes) && !is_converted(bytes) && objects(bytes).take(EVENTS_MAX).all(fits)
}

/// Whether the first line is exactly as `convert` writes it. The first release kept the `index` of a
/// converted history without adding `conventions`, and its files keep their verdicts.
fn is_converted(bytes: &[u8]) -> bool {
    let line = start(bytes).split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line.trim_ascii());
    matches!(json_lines::entry(&line), Ok(Entry::Event(it)) if json_lines::line_of(&it) == line)
}

/// Whether the first object has an `index`, has no `time`, or spans several lines.
pub(crate) fn starts_like_jepsens(bytes: &[u8]) -> bool {
    let mut objects = Deserializer::from_slice(start(bytes)).into_iter::<Object>();
    let Some(Ok(first)) = objects.next() else { return false };
    let is_indented = start(bytes)[..objects.byte_offset()].contains(&b'\n');
    first.contains_key("index") || !first.contains_key("time") || is_indented
}

/// Whether the events have only Jepsen's fields, and do what only Jepsen allows: the time steps back,
/// or a process has a name.
pub(crate) fn needs_jepsens_rules(bytes: &[u8]) -> bool {
    let (mut now, mut needs) = (None, false);
    for event in objects(bytes) {
        if !has_jepsens_fields(&event) {
            return false;
        }
        if let Some(time) = event.get("time").and_then(Value::as_u64) {
            needs |= now.replace(time) > Some(time);
        }
        needs |= event.get("process").is_some_and(Value::is_string);
    }
    needs
}
