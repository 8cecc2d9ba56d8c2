//! Jepsen's `jepsen.log` (or its console output) and `history.txt`.
//!
//! ```text
//! INFO  jepsen.util - 4   :invoke   :cas   [1 0]
//! 2026-01-05 10:00:00,001{GMT}  INFO  [jepsen worker 4] jepsen.util: 4  :fail  :cas  [1 0]
//! INFO [2026-01-05 10:00:00,001] jepsen worker 4 - jepsen.util 4  :info  :write  3  :timeout
//! 4  :ok  :read  3
//! ```
//!
//! An event is a process, a type, an operation, an EDN value and optionally an error. In a log,
//! everything that the event logger did not write is skipped: the test map, other loggers, stack
//! traces, the analysis. In `history.txt`, every line is an event or continues an error. The line
//! number stands for the time. [`jepsen`](super::jepsen) says what the events mean.

use super::datum::Datum;
use super::dialect::Each;
use super::edn::Parser;
use super::jepsen::Events;
use super::record::{Fields, Kind};
use super::{FormatError, Problem};

/// The loggers that Jepsen's versions have used for events.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];

/// Calls `each` for every event.
pub(super) fn read(text: &str, each: Each<'_>) -> Result<(), FormatError> {
    let mut events = Events::new(each);
    let is_log = text.lines().find_map(|line| {
        logged_event(line).map(|_| true).or_else(|| is_bare_event(line).then_some(false))
    });
    let Some(is_log) = is_log else {
        let cause = "the log has no operations; the test may have stopped before it ran, or \
                     logged none (use history.edn from the same directory)";
        return Err(Problem::Syntax(cause.to_owned()).at(1));
    };
    // Whether the next line may be free text: a heading, or a continuation of the previous event's
    // error.
    let mut may_be_text = true;
    for (line, content) in (1..).zip(text.lines()) {
        let event = if is_log {
            logged_event(content)
        } else {
            let has_type = content.split_whitespace().take(3).any(is_type);
            let is_text = content.trim().is_empty() || may_be_text && !has_type;
            (!is_text).then_some(content)
        };
        let Some(event) = event else { continue };
        let (fields, has_error) = fields(event, line).map_err(|problem| {
            let is_cut = !text.ends_with('\n') && line == text.lines().count();
            match problem.to_string() {
                cause if is_cut && !cause.contains("truncated") => {
                    Problem::Syntax(format!("{cause}; the file may be truncated")).at(line)
                }
                _ => problem.at(line),
            }
        })?;
        may_be_text = has_error;
        events.push(line, fields)?;
    }
    Ok(())
}

/// The first word of a text, and the rest.
fn word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_at(text.bytes().position(|it| it.is_ascii_whitespace()).unwrap_or(text.len()))
}

fn is_process(word: &str) -> bool {
    word == ":nemesis" || word.parse::<u64>().is_ok()
}

fn is_type(word: &str) -> bool {
    word.strip_prefix(':').and_then(Kind::of).is_some()
}

/// Whether a line starts with a process and a type.
pub(super) fn is_bare_event(line: &str) -> bool {
    let (process, rest) = word(line);
    is_process(process) && is_type(word(rest).0)
}

/// Extracts the event from a log line, if the line contains one.
pub(super) fn logged_event(line: &str) -> Option<&str> {
    let mut names = line.match_indices('j').map(|(at, _)| &line[at..]);
    let rest = names.find_map(|name| LOGGERS.iter().find_map(|it| name.strip_prefix(it)))?;
    let event = rest.strip_prefix([':', ' '])?.trim_start_matches([' ', '-']);
    let (process, rest) = word(event);
    (is_process(process) && word(rest).0.starts_with(':')).then_some(event)
}

/// The fields of an event, and whether free text follows its value.
fn fields(event: &str, line: usize) -> Result<(Fields, bool), Problem> {
    let wrong = |field, found: &str, expected| {
        let found = if found.is_empty() { "missing" } else { found }.to_owned();
        Problem::Field { field, found, expected }
    };
    let (process, rest) = word(event);
    let (kind, rest) = word(rest);
    let (f, rest) = word(rest);
    if !is_process(process) {
        return Err(wrong("process", process, "a whole number from 0, or :nemesis"));
    }
    let mut fields = Fields::default();
    let name = kind.strip_prefix(':').filter(|name| Kind::of(name).is_some());
    fields.set_kind(name.ok_or_else(|| wrong("type", kind, ":invoke, :ok, :fail or :info"))?);
    fields.time = i64::try_from(line).ok().map(Datum::Number);
    fields.f = f.strip_prefix(':').map(|f| Datum::Keyword(f.to_owned()));
    let Ok(process) = process.parse() else {
        fields.process = Some(Datum::Keyword("nemesis".to_owned()));
        return Ok((fields, true));
    };
    fields.process = Some(Datum::Number(process));
    if fields.f.is_none() && f != "nil" {
        return Err(wrong("f", f, "the name of an operation, such as :read"));
    }
    if rest.trim().is_empty() {
        return Err(wrong("value", "", "a value such as nil; the file may be truncated"));
    }
    let mut parser = Parser::new(rest);
    let value = parser.value().map_err(|error| Problem::Syntax(error.message))?;
    if matches!(kind, ":invoke" | ":ok") && is_abbreviated(&value) {
        let cause = "the value is abbreviated with `...`; use history.edn, which has all of it";
        return Err(Problem::Syntax(cause.to_owned()));
    }
    fields.value = Some(value);
    let error = parser.rest().trim();
    if !error.is_empty() {
        fields.set("error", Datum::Text(error.to_owned()));
    }
    Ok((fields, !error.is_empty()))
}

fn is_abbreviated(value: &Datum) -> bool {
    matches!(value, Datum::Other(symbol) if symbol == "...")
        || value.elements().is_some_and(|members| members.iter().any(is_abbreviated))
}
