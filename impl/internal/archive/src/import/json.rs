//! Divides `DynamoDB` JSON into rows. Each top-level object is a row, regardless of line breaks.
//!
//! The brackets and commas of a list around the objects are skipped. An unclosed object ends before
//! the next line that could begin another object, so that the following items are not lost with it.

/// An incremental scanner that finds the end of the next row as more text arrives.
#[derive(Default)]
pub(super) struct Scanner {
    /// The number of bytes of the text scanned so far.
    at: usize,
    /// The number of line breaks in the file so far. `column` counts the bytes since the last one.
    breaks: u64,
    column: usize,
    follows_return: bool,
    /// Whether the current line has only white space so far.
    is_indentation: bool,
    row: Option<Open>,
    /// The number of unclosed lists around the rows.
    pub(super) open_lists: usize,
}

/// A row whose start has been scanned, but not its end.
struct Open {
    start: usize,
    breaks: u64,
    column: usize,
    /// The nesting depth of braces. It is 0 if the row is not an object, in which case the row ends
    /// with its line.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// A piece to remove from the front of the text.
pub(super) struct Found {
    pub(super) length: usize,
    /// The offset and the line number of the row in this piece, if the piece contains one.
    pub(super) row: Option<(usize, u64)>,
}

impl Open {
    /// Returns whether this byte closes the object.
    fn add(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.depth == 0 => {}
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = self.is_in_string,
            b'"' => self.is_in_string = !self.is_in_string,
            b'{' if !self.is_in_string => self.depth += 1,
            b'}' if !self.is_in_string => {
                self.depth -= 1;
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }
}

impl Scanner {
    /// Returns the line on which the open row began, or the current line if no row is open.
    pub(super) fn line(&self) -> u64 {
        self.row.as_ref().map_or(self.breaks, |it| it.breaks) + 1
    }

    /// Scans to the end of the next piece, or returns `None` if more text is needed. The caller
    /// must remove the piece from the text before the next call.
    pub(super) fn next(&mut self, text: &[u8], is_last: bool) -> Option<Found> {
        while let Some(&byte) = text.get(self.at) {
            let is_break = matches!(byte, b'\n' | b'\r');
            if let Some(row) = &self.row {
                let begins_another =
                    byte == b'{' && self.is_indentation && self.column <= row.column;
                if begins_another || is_break && (row.depth == 0 || row.is_in_string) {
                    return Some(self.take());
                }
            }
            let is_closed = if let Some(row) = &mut self.row {
                row.add(byte)
            } else {
                self.row = self.begin(byte);
                self.open_lists = (self.open_lists + usize::from(byte == b'['))
                    .saturating_sub((byte == b']').into());
                false
            };
            self.breaks += u64::from(is_break && !(byte == b'\n' && self.follows_return));
            self.column = if is_break { 0 } else { self.column + 1 };
            self.is_indentation = is_break || self.is_indentation && byte.is_ascii_whitespace();
            (self.at, self.follows_return) = (self.at + 1, byte == b'\r');
            if is_closed {
                return Some(self.take());
            }
        }
        (self.at > 0 && (is_last || self.row.is_none())).then(|| self.take())
    }

    /// Starts a row at this byte, unless the byte may appear between rows. Such bytes include the
    /// byte order marks of concatenated files, and the Ctrl-Z that may end a Windows file.
    fn begin(&self, byte: u8) -> Option<Open> {
        let is_between = byte.is_ascii_whitespace() || b"[],\xef\xbb\xbf\x1a".contains(&byte);
        (!is_between).then_some(Open {
            start: self.at,
            breaks: self.breaks,
            column: self.column,
            depth: (byte == b'{').into(),
            is_in_string: false,
            is_escaped: false,
        })
    }

    fn take(&mut self) -> Found {
        let row = self.row.take().map(|it| (it.start, it.breaks + 1));
        Found { length: std::mem::take(&mut self.at), row }
    }
}
