//! The tokens of a statement.

use super::syntax::malformed;
use crate::ApiError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Token<'t> {
    /// A keyword, a function or an unquoted name.
    Word(&'t str),
    /// A name in double quotes.
    Quoted(String),
    /// A string in single quotes.
    Text(String),
    Number(&'t str),
    Sign(&'static str),
}

/// The punctuation and operator tokens. Longer ones come before their prefixes, so that the longest
/// match wins.
const SIGNS: [&str; 23] = [
    "<<", ">>", "<>", "!=", "<=", ">=", "=", "<", ">", "(", ")", "[", "]", "{", "}", ",", ".", ":",
    "*", "+", "-", "?", ";",
];

/// The tokens of a text, each with the offset at which it starts.
pub(super) fn tokens(text: &str) -> Result<Vec<(usize, Token<'_>)>, ApiError> {
    let (mut tokens, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start();
        let Some(first) = rest.chars().next() else { return Ok(tokens) };
        let offset = text.len() - rest.len();
        if rest.starts_with("--") {
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
            continue;
        }
        if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").ok_or_else(|| malformed("Unterminated comment"))?.1;
            continue;
        }
        let is_fraction = first == '.' && rest[1..].starts_with(|it: char| it.is_ascii_digit());
        let (token, length) = if first == '\'' || first == '"' {
            let (content, length) = quoted(rest, first)?;
            (if first == '"' { Token::Quoted(content) } else { Token::Text(content) }, length)
        } else if first.is_ascii_digit() || is_fraction {
            let length = number_length(rest.as_bytes());
            (Token::Number(&rest[..length]), length)
        } else if is_word(first) {
            let length = rest.find(|it| !is_word(it)).unwrap_or(rest.len());
            (Token::Word(&rest[..length]), length)
        } else if let Some(sign) = SIGNS.iter().find(|sign| rest.starts_with(**sign)) {
            (Token::Sign(sign), sign.len())
        } else {
            return Err(malformed(format!(
                "Unexpected character {first:?} at position {}",
                offset + 1
            )));
        };
        tokens.push((offset, token));
        rest = &rest[length..];
    }
}

fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '$')
}

/// Reads the quoted string at the start of `text`. Returns its content and its length in the text.
/// A doubled quote stands for one quote character.
fn quoted(text: &str, quote: char) -> Result<(String, usize), ApiError> {
    let (mut content, mut rest) = (String::new(), &text[1..]);
    loop {
        let (part, after) =
            rest.split_once(quote).ok_or_else(|| malformed("Unterminated quotation"))?;
        content.push_str(part);
        let Some(more) = after.strip_prefix(quote) else {
            return Ok((content, text.len() - after.len()));
        };
        content.push(quote);
        rest = more;
    }
}

/// The length of the number that `text` starts with: digits, a fraction and an exponent.
fn number_length(text: &[u8]) -> usize {
    let digits =
        |from: usize| from + text[from..].iter().take_while(|it| it.is_ascii_digit()).count();
    let mut length = digits(0);
    if text.get(length) == Some(&b'.') {
        length = digits(length + 1);
    }
    match text[length..] {
        [b'e' | b'E', b'0'..=b'9', ..] => digits(length + 1),
        [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => digits(length + 2),
        _ => length,
    }
}
