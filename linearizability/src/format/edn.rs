//! Parses the subset of EDN, Clojure's data notation, that histories use: nil, booleans, numbers,
//! keywords, strings, vectors, lists, sets, maps and comments. Tags are kept. Symbols,
//! characters and numbers other than 64-bit integers are kept verbatim.
//!
//! Source: the edn format, <https://github.com/edn-format/edn>.

use super::datum::Datum;

/// The deepest nesting that is accepted.
const DEPTH_MAX: usize = 64;

/// A syntax error in EDN, with its position in the text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EdnError {
    /// The number of lines in the text before the line of the error.
    pub(crate) lines_before: usize,
    /// What is wrong, and what was expected.
    pub message: String,
}

/// Parses a text that consists of exactly one value.
///
/// # Errors
/// Fails on invalid syntax. The error says what was expected, and at which column.
pub fn parse(text: &str) -> Result<Datum, EdnError> {
    let mut parser = Parser::new(text);
    let value = parser.value()?;
    parser.skip_space();
    if parser.is_at_end() { Ok(value) } else { Err(parser.expected("the end of the value")) }
}

/// Returns the name of a key in a map of the form `#:namespace{..}`.
fn qualified(namespace: &str, name: &str) -> String {
    match name.strip_prefix("_/") {
        Some(plain) => plain.to_owned(),
        None if name.contains('/') => name.to_owned(),
        None => format!("{namespace}/{name}"),
    }
}

/// An EDN parser: a text and the current position in it.
#[derive(Debug)]
pub struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// The number of line breaks before the byte offset `counted`.
    lines: usize,
    counted: usize,
}

impl<'a> Parser<'a> {
    /// Creates a parser at the start of `text`.
    #[must_use]
    pub const fn new(text: &'a str) -> Self {
        Self { text, at: 0, lines: 0, counted: 0 }
    }

    /// Returns whether the whole text has been consumed. Does not skip white space, so call
    /// `skip_space` first.
    #[must_use]
    pub(crate) const fn is_at_end(&self) -> bool {
        self.at == self.text.len()
    }

    /// Returns the number of lines before the line of the next character.
    pub(crate) fn lines_before(&mut self) -> usize {
        self.lines += self.text[self.counted..self.at].matches('\n').count();
        self.counted = self.at;
        self.lines
    }

    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Skips white space, commas, comments and values discarded by `#_`.
    pub(crate) fn skip_space(&mut self) {
        self.skip_space_at(0);
    }

    fn skip_space_at(&mut self, depth: usize) {
        loop {
            match &self.text.as_bytes()[self.at..] {
                [b' ' | b',' | b'\t'..=b'\r' | 0, ..] => self.at += 1,
                [b';', ..] => self.at += self.rest().find('\n').unwrap_or(self.rest().len()),
                [b'#', b'_', ..] if depth < DEPTH_MAX => {
                    self.at += 2;
                    if self.nested(depth + 1).is_err() {
                        return;
                    }
                }
                [0x80..=0xFF, ..] if self.rest().starts_with(char::is_whitespace) => {
                    self.at += self.rest().len() - self.rest().trim_start().len();
                }
                _ => return,
            }
        }
    }

    /// Returns an error that says that `what` was expected at the current position.
    pub(crate) fn expected(&mut self, what: &str) -> EdnError {
        let column = self.at - self.text[..self.at].rfind('\n').map_or(0, |before| before + 1) + 1;
        let message = if self.rest().is_empty() {
            format!("ends in the middle; expected {what}; the file may be truncated")
        } else {
            format!("malformed at column {column}; expected {what}")
        };
        EdnError { lines_before: self.lines_before(), message }
    }

    /// Consumes `symbol` if it is the next character, and returns whether it was.
    pub(crate) fn take(&mut self, symbol: char) -> bool {
        let there = self.rest().starts_with(symbol);
        if there {
            self.at += symbol.len_utf8();
        }
        there
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest();
        let ends = |c: char| {
            matches!(c, ',' | ';' | '"' | '[' | ']' | '{' | '}' | '(' | ')') || c.is_whitespace()
        };
        let word = &rest[..rest.find(ends).unwrap_or(rest.len())];
        self.at += word.len();
        word
    }

    /// Reads the next value.
    ///
    /// # Errors
    /// Fails on invalid syntax. The error says what was expected, and at which column.
    pub fn value(&mut self) -> Result<Datum, EdnError> {
        self.nested(0)
    }

    /// Reads the next value. If it is a map, tagged or not, calls `field` for each entry, and
    /// returns true.
    pub(super) fn fields(&mut self, mut field: impl FnMut(&str, Datum)) -> Result<bool, EdnError> {
        if self.rest().starts_with('#') && !self.rest().starts_with("#{") {
            self.word();
            self.skip_space();
        }
        if !self.take('{') {
            return self.value().map(|_| false);
        }
        loop {
            self.skip_space();
            if self.take('}') {
                return Ok(true);
            }
            if self.take(':') {
                let name = self.word();
                field(name, self.value_of_key(0)?);
            } else {
                let (key, value) = (self.nested(1)?, self.value_of_key(0)?);
                field(&key.word().map_or_else(|| key.to_string(), str::to_owned), value);
            }
        }
    }

    fn nested(&mut self, depth: usize) -> Result<Datum, EdnError> {
        if depth > DEPTH_MAX {
            let message = format!("nested deeper than {DEPTH_MAX}");
            return Err(EdnError { lines_before: self.lines_before(), message });
        }
        self.skip_space_at(depth);
        let first = self.text.as_bytes().get(self.at).copied().unwrap_or_default();
        self.at += usize::from(matches!(first, b'"' | b'[' | b'(' | b'{' | b'#' | b':' | b'\\'));
        match first {
            b'"' => self.string(),
            b'[' => self.members(']', depth),
            b'(' => self.members(')', depth),
            b'{' => self.map(depth),
            b'#' => self.dispatch(depth),
            b':' => Ok(Datum::Keyword(self.word().to_owned())),
            b'\\' => {
                let start = self.at - 1;
                self.at += self.rest().chars().next().map_or(0, char::len_utf8);
                self.word();
                Ok(Datum::Other(self.text[start..self.at].to_owned()))
            }
            _ => Ok(match self.word() {
                "" => return Err(self.expected("a value")),
                "nil" => Datum::Nil,
                "true" => Datum::Bool(true),
                "false" => Datum::Bool(false),
                // `3N` is the integer 3.
                word => (word.strip_suffix('N').unwrap_or(word).parse())
                    .map_or_else(|_| Datum::Other(word.to_owned()), Datum::Number),
            }),
        }
    }

    /// Parses the form that follows a `#`, such as a set or a tagged value.
    fn dispatch(&mut self, depth: usize) -> Result<Datum, EdnError> {
        let start = self.at - 1;
        if self.take('{') {
            // Sort the members, so that equal sets become equal values.
            let mut set = self.members('}', depth)?;
            if let Datum::Vector(members) = &mut set {
                members.sort_by_cached_key(|member| {
                    if let Datum::Number(number) = member {
                        Ok(*number)
                    } else {
                        Err(member.notation())
                    }
                });
            }
            return Ok(Datum::Tagged(Box::new((String::new(), set))));
        }
        if self.take('<') {
            // Old versions of Clojure print Java objects as `#<...>`.
            let end = self.rest().find('>').ok_or_else(|| self.expected("a closing >"))?;
            self.at += end + 1;
        } else if let tag = self.word()
            && !tag.starts_with(['#', '\''])
        {
            return Ok(match (tag.strip_prefix(':'), self.nested(depth + 1)?) {
                (Some(namespace), Datum::Map(mut entries)) => {
                    for (key, _) in &mut entries {
                        if let Datum::Keyword(name) = key {
                            *name = qualified(namespace, name);
                        }
                    }
                    Datum::Map(entries)
                }
                (_, value) => Datum::Tagged(Box::new((tag.to_owned(), value))),
            });
        }
        Ok(Datum::Other(self.text[start..self.at].to_owned()))
    }

    fn string(&mut self) -> Result<Datum, EdnError> {
        let mut text = String::new();
        let mut characters = self.rest().char_indices();
        while let Some((offset, character)) = characters.next() {
            match character {
                '"' => {
                    self.at += offset + 1;
                    return Ok(Datum::Text(text));
                }
                '\\' => match characters.next().map(|(_, escaped)| escaped) {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    Some('b') => text.push('\x08'),
                    Some('f') => text.push('\x0c'),
                    Some('u') => {
                        let digits = characters.as_str().get(..4).unwrap_or_default();
                        match u32::from_str_radix(digits, 16).ok().and_then(char::from_u32) {
                            Some(coded) => text.extend(characters.nth(3).map(|_| coded)),
                            None => text.push_str("\\u"),
                        }
                    }
                    escaped => text.extend(escaped),
                },
                plain => text.push(plain),
            }
        }
        let lines_before = self.lines_before();
        let message =
            "line ends in the middle; expected a closing quote; the file may be truncated";
        Err(EdnError { lines_before, message: message.to_owned() })
    }

    fn members(&mut self, close: char, depth: usize) -> Result<Datum, EdnError> {
        let mut members = Vec::new();
        loop {
            self.skip_space_at(depth);
            if self.take(close) {
                return Ok(Datum::Vector(members));
            }
            members.push(self.nested(depth + 1)?);
        }
    }

    fn map(&mut self, depth: usize) -> Result<Datum, EdnError> {
        let mut entries = Vec::new();
        loop {
            self.skip_space_at(depth);
            if self.take('}') {
                return Ok(Datum::Map(entries));
            }
            entries.push((self.nested(depth + 1)?, self.value_of_key(depth)?));
        }
    }

    fn value_of_key(&mut self, depth: usize) -> Result<Datum, EdnError> {
        self.skip_space_at(depth);
        if self.rest().starts_with('}') {
            return Err(self.expected("a value for the last key"));
        }
        self.nested(depth + 1)
    }
}
