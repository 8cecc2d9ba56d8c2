//! Detects the format of a file from its content.

use super::{Format, binary, encoding, jepsen_log};

/// The number of bytes at the start of a file that are inspected to see whether it is a list of
/// events.
const START_BYTES: usize = 1 << 12;

pub(super) fn format(bytes: &[u8]) -> Option<Format> {
    if bytes.starts_with(&binary::MAGIC) {
        return Some(Format::Binary);
    }
    let lines = || bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let first = lines().find(|line| !line.is_empty() && !line.starts_with(b";"))?;
    let start = &bytes[first.as_ptr().addr() - bytes.as_ptr().addr()..];
    let start = String::from_utf8_lossy(&start[..start.len().min(START_BYTES)]);
    let data = of_data(&start);
    // A log may start with anything, even with the test map.
    let is_event =
        |line: &str| [":type :", ":value ", "\"type\""].iter().any(|it| line.contains(it));
    if data.is_some() && start.lines().take(8).any(is_event) && !start.contains("jepsen.core") {
        return data;
    }
    let is_log = |line: &[u8]| {
        let line = encoding::of_log(line);
        let is_event = |it| jepsen_log::logged_event(it).is_some() || jepsen_log::is_bare_event(it);
        line.lines().any(is_event)
    };
    if lines().any(is_log) || data.is_none() && start.contains("jepsen.core") {
        return Some(Format::JepsenLog);
    }
    // If the data follows a heading, still pick its format, so that the reader's error names the
    // offending line.
    data.or_else(|| lines().take(16).find_map(|line| of_data(&String::from_utf8_lossy(line))))
}

/// Detects the format of a text that starts with a bracket or an EDN tag.
fn of_data(start: &str) -> Option<Format> {
    let inner = start.trim_start_matches(|it: char| "[({,".contains(it) || it.is_whitespace());
    let line = inner.lines().next().unwrap_or_default();
    match (start.chars().next()?, inner.chars().next()) {
        ('[' | '(' | '{', Some(':')) => {
            let is_text = [":f :get", ":f :put", ":f :append"].iter().any(|f| line.contains(f));
            let is_porcupine = is_text && line.contains(":key ");
            Some(if is_porcupine { Format::Porcupine } else { Format::JepsenEdn })
        }
        ('#', _) | ('[' | '(', None | Some('#' | ';' | ']' | ')')) => Some(Format::JepsenEdn),
        ('{', _) | ('[', Some('"')) => Some(Format::JsonLines),
        _ => None,
    }
}

/// Returns the error message for a file whose format was not recognized.
pub(super) fn cause(bytes: &[u8]) -> String {
    let compressed = |tool: &str| {
        format!("the file is compressed; decompress it first: {tool} FILE | lincheck check -")
    };
    match bytes {
        [0x1F, 0x8B, ..] => compressed("zcat"),
        [0x28, 0xB5, 0x2F, 0xFD, ..] => compressed("zstdcat"),
        [0xFD, b'7', b'z', b'X', b'Z', ..] => compressed("xzcat"),
        [b'B', b'Z', b'h', ..] => compressed("bzcat"),
        [b'P', b'K', 3, 4, ..] => "the file is a zip archive; unpack it first".to_owned(),
        [b'J', b'E', b'P', b'S', b'E', b'N', ..] => {
            "this is Jepsen's binary test file; use history.edn from the same directory".to_owned()
        }
        _ if encoding::lossy(bytes).trim().is_empty() => "the file is empty".to_owned(),
        _ => "no history in a known format; expected JSON lines, a JSON array, EDN, jepsen.log, \
              history.txt or lincheck's binary format"
            .to_owned(),
    }
}
