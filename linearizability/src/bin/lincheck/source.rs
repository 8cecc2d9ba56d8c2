//! Where the entries of a history come from: bytes in memory, or a long file of JSON lines that is read in pieces.
//!
//! Loading such a file whole would double the memory use of a check, and filling that memory would
//! take a fifth of the check's time.

use std::fs::File;
use std::io::{Read as _, Seek as _};

use lincheck::format::dialect::Each;
use lincheck::format::json_lines::Reader;
use lincheck::format::{FormatError, Problem, jepsen};

use crate::json_origin;
use crate::names::FormatName;
use crate::output::{read_start, size};
use crate::pairs::Pairs;

/// The minimum size of a file that is read in pieces. A shorter file is read whole.
const LONG_BYTES: u64 = 1 << 20;

/// The size of one piece, chosen to fit in the processor's cache.
const PIECE_BYTES: u64 = 1 << 17;

/// The content of a history.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Bytes(&'a [u8]),
    Lines(&'a LongFile),
}

impl Source<'_> {
    /// Calls `attempt` with the given format, or else with each format that the content may have.
    pub(crate) fn attempt<T>(
        self,
        given: Option<FormatName>,
        mut attempt: impl FnMut(FormatName) -> Result<T, String>,
    ) -> Result<T, String> {
        match self {
            Self::Bytes(bytes) => FormatName::attempt(given, bytes, attempt),
            Self::Lines(_) => attempt(FormatName::JsonLines),
        }
    }

    /// Calls `each` for every entry. `format` must be a format that [`Self::attempt`] passed to its
    /// closure.
    pub(crate) fn read(
        self,
        format: FormatName,
        pairs: Pairs,
        each: Each<'_>,
    ) -> Result<(), FormatError> {
        let read = |each: Each<'_>| match self {
            Self::Bytes(bytes) => format.read(bytes, each),
            Self::Lines(file) => file.read(each),
        };
        match pairs {
            Pairs::Keys => jepsen::split_keys(read, each),
            Pairs::Values => read(each),
        }
    }
}

/// A long file in lincheck's own format, with one event on each line.
pub(crate) struct LongFile {
    file: File,
    /// The length of the file when it was opened. Every pass stops there, so all passes read the
    /// same events even if the file grows.
    length: u64,
}

impl LongFile {
    /// Opens a file if it is long and its first lines are in lincheck's own format, with one event
    /// on each line. Returns `None` otherwise.
    pub(crate) fn open(path: &str, given: Option<FormatName>) -> Option<Self> {
        let length = size(path).filter(|length| *length >= LONG_BYTES)?;
        let start = read_start(path).ok()?;
        let lines: Vec<&str> = str::from_utf8(&start).ok()?.lines().collect();
        let is_of_this_kind = lines.len() >= json_origin::EVENTS_MAX
            && lines.iter().all(|line| Reader::default().entry(line).is_ok())
            && FormatName::attempt(given, &start, Ok) == Ok(FormatName::JsonLines);
        if !is_of_this_kind {
            return None;
        }
        let file = File::open(path).ok()?;
        Some(Self { file, length })
    }

    fn read(&self, each: Each<'_>) -> Result<(), FormatError> {
        let failed = |line: usize, cause: &dyn ToString| FormatError {
            line: line + 1,
            problem: Problem::Syntax(cause.to_string()),
        };
        (&self.file).rewind().map_err(|error| failed(0, &error))?;
        let (mut rest, mut reader) = ((&self.file).take(self.length), Reader::default());
        let (mut unread, mut line) = (Vec::new(), 0);
        while rest.limit() > 0 {
            let known = unread.len();
            let added = rest.by_ref().take(PIECE_BYTES).read_to_end(&mut unread);
            if added.map_err(|error| failed(line, &error))? == 0 {
                return Err(failed(line, &"the file has become shorter while it was read"));
            }
            let last_break = unread[known..].iter().rposition(|byte| *byte == b'\n');
            let whole_lines = last_break.map_or(0, |at| known + at + 1);
            let end = if rest.limit() == 0 { unread.len() } else { whole_lines };
            let text = str::from_utf8(&unread[..end]).map_err(|error| failed(line, &error))?;
            reader.lines(text, &mut line, each)?;
            unread.drain(..end);
        }
        Ok(())
    }
}
