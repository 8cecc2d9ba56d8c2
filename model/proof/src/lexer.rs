//! Splits a source into tokens, each with its place. A comment runs from `#` to the end of its line.

use anyhow::{Error, Result, anyhow};
use std::fmt::Display;

/// Longer ones come before their prefixes.
const PUNCTUATION: [&str; 20] = [
    "<->", ":=", "->", "==", "!=", "<=", ">=", "<", ">", "=", "!", "&", "|", "(", ")", "{", "}",
    ",", ".", ":",
];

/// Operators of other languages, each with ours.
const FOREIGN: [(&str, &str); 5] =
    [("<=>", "(a) == (b)"), ("==>", "->"), ("=>", "->"), ("&&", "&"), ("||", "|")];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'s> {
    /// Empty at the end of the source.
    pub(crate) text: &'s str,
    line: usize,
    column: usize,
}

impl Token<'_> {
    /// Returns an error that names this token's place.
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

/// Returns the tokens, and an empty one for the end.
pub(crate) fn tokens(source: &str) -> Result<Vec<Token<'_>>> {
    let source = source.strip_prefix('\u{feff}').unwrap_or(source);
    let mut tokens = Vec::new();
    for (line, text) in (1..).zip(source.lines()) {
        // An editor may show a lone carriage return as a line break. A comment would then hide the claim after it.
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
