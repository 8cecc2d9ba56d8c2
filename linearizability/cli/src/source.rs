//! Where the entries of a history come from: bytes in memory, or a long file of JSON lines that is read in pieces.
//!
//! Loading such a file whole would double the memory use of a check, and filling that memory would
//! take a fifth of the check's time.

use std::fs::File;
use std::io::{Read as _, Seek as _};

use lincheck::format::dialect::Each;
use lincheck::format::json_lines::Reader;
use lincheck::format::{Format, FormatError, Problem, jepsen};

use crate::input::{decoded, read_start, size};
use crate::json_origin;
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
        given: Option<Format>,
        mut attempt: impl FnMut(Format) -> Result<T, String>,
    ) -> Result<T, String> {
        match self {
            Self::Bytes(bytes) => json_origin::with_format(given, bytes, attempt),
            Self::Lines(_) => attempt(Format::JsonLines),
        }
    }

    /// Calls `each` for every entry. `format` must be a format that [`Self::attempt`] passed to its
    /// closure.
    pub(crate) fn read(
        self,
        format: Format,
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
    pub(crate) fn open(path: &str, given: Option<Format>) -> Option<Self> {
        let length = size(path).filter(|length| *length >= LONG_BYTES)?;
        let start = read_start(path).ok()?;
        let lines: Vec<&str> = str::from_utf8(&start).ok()?.lines().collect();
        let is_of_this_kind = lines.len() >= json_origin::EVENTS_MAX
            && lines.iter().all(|line| Reader::default().entry(line).is_ok())
            && json_origin::with_format(given, &start, Ok) == Ok(Format::JsonLines);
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
        let mut file = (&self.file).take(self.length);
        let mut rest = decoded(&mut file).map_err(|error| failed(0, &error))?;
        let (mut reader, mut unread, mut line) = (Reader::default(), Vec::new(), 0);
        let mut is_at_end = false;
        while !is_at_end {
            let known = unread.len();
            let added = rest.by_ref().take(PIECE_BYTES).read_to_end(&mut unread);
            is_at_end = added.map_err(|error| failed(line, &error))? == 0;
            let last_break = unread[known..].iter().rposition(|byte| *byte == b'\n');
            let end = if is_at_end { known } else { last_break.map_or(0, |at| known + at + 1) };
            let text = str::from_utf8(&unread[..end]).map_err(|error| failed(line, &error))?;
            reader.lines(text, &mut line, each)?;
            unread.drain(..end);
        }
        drop(rest);
        if file.limit() > 0 {
            return Err(failed(line, &"the file has become shorter while it was read"));
        }
        Ok(())
    }
}
