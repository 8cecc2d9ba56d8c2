//! Splits a source into tokens, each with its line and column. A comment runs from `#` to the end
//! of its line.

use anyhow::{Error, Result, anyhow};
use std::fmt::Display;

/// The punctuation tokens. Each must come before any token that is a prefix of it.
const PUNCTUATION: [&str; 20] = [
    "<->", ":=", "->", "==", "!=", "<=", ">=", "<", ">", "=", "!", "&", "|", "(", ")", "{", "}",
    ",", ".", ":",
];

/// Operators from other languages, each with its equivalent in this language, for error messages.
const FOREIGN: [(&str, &str); 5] =
    [("<=>", "(a) == (b)"), ("==>", "->"), ("=>", "->"), ("&&", "&"), ("||", "|")];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'s> {
    /// The token's text, which is empty for the token that marks the end of the source.
    pub(crate) text: &'s str,
    line: usize,
    column: usize,
}

impl Token<'_> {
    /// Returns an error that gives this token's line and column.
    pub(crate) fn error(self, message: impl Display) -> Error {
        anyhow!("line {}, column {}: {message}", self.line, self.column)
    }

    /// Returns the error for finding this token in place of something else.
    pub(crate) fn instead_of(self, expected: &str) -> Error {
        match self.text {
            "" => self.error(format!("expected {expected}, but the file ends")),
            text => self.error(format!("expected {expected}, but found `{text}`")),
        }
    }
}

/// Splits a source into tokens, followed by an empty token that marks the end.
pub(crate) fn tokens(source: &str) -> Result<Vec<Token<'_>>> {
    let source = source.strip_prefix('\u{feff}').unwrap_or(source);
    let mut tokens = Vec::new();
    for (line, text) in (1..).zip(source.lines()) {
        // Reject a lone carriage return. An editor may show it as a line break, so a claim that
        // seems to be on the next line could really be part of a comment.
        if let Some(column) = text.trim_end().chars().position(|it| it == '\r') {
            let place = Token { text: "", line, column: column + 1 };
            return Err(place.error("a line must end with LF or CRLF, not with CR alone"));
        }
        let code = text.split('#').next().unwrap_or_default();
        let mut rest = code.trim_start();
        while let Some(first) = rest.chars().next() {
            let column = code[..code.len() - rest.len()].chars().count() + 1;
            if let Some((theirs, ours)) = FOREIGN.into_iter().find(|it| rest.starts_with(it.0)) {
                let place = Token { text: "", line, column };
                return Err(place.error(format!("write `{ours}`, not `{theirs}`")));
            }
            let is_in_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
            let word = rest.split(|it| !is_in_word(it)).next().filter(|it| !it.is_empty());
            let Some(text) = word.or(PUNCTUATION.into_iter().find(|it| rest.starts_with(it)))
            else {
                let place = Token { text: "", line, column };
                return Err(place.error(format!("unexpected character {first:?}")));
            };
            tokens.push(Token { text, line, column });
            rest = rest[text.len()..].trim_start();
        }
    }
    tokens.push(Token { text: "", line: source.lines().count() + 1, column: 1 });
    Ok(tokens)
}
