//! Keys and values: small copyable tokens, and the table of names for those that were text.

use std::fmt;

use rustc_hash::FxHashMap;

/// A key or a value of a history.
///
/// The search only ever compares tokens, so text is replaced by its number in a [`Names`] table
/// when a history is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Token {
    /// An integer, stored directly.
    Number(i64),
    /// The text with this index in the history's [`Names`].
    Text(u32),
    /// A placeholder for all values that no operation of the partition can tell apart. Only the
    /// search creates it, and it never occurs in a history.
    Unobserved,
}

impl From<i64> for Token {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

/// The texts behind [`Token::Text`].
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// Every text once, by index.
    texts: Vec<String>,
    /// The index of each text.
    indexes: FxHashMap<String, u32>,
    /// The index of each value that is neither a text nor a number, by its notation.
    notations: FxHashMap<String, u32>,
}

impl Names {
    /// The token of a text; the same text always gets the same token.
    ///
    /// # Panics
    /// Panics if there are more than `u32::MAX` distinct texts, which would not fit in memory.
    pub fn token(&mut self, text: &str) -> Token {
        if let Some(index) = self.indexes.get(text) {
            return Token::Text(*index);
        }
        let index = u32::try_from(self.texts.len()).expect("2^32 texts do not fit in memory");
        self.texts.push(text.to_owned());
        self.indexes.insert(text.to_owned(), index);
        Token::Text(index)
    }

    /// Returns the token of the value with this notation. It differs from the token of a text with
    /// the same characters.
    pub(crate) fn token_of_notation(&mut self, notation: String) -> Token {
        Token::Text(*self.notations.entry(notation).or_insert_with_key(|notation| {
            self.texts.push(notation.clone());
            u32::try_from(self.texts.len() - 1).expect("2^32 texts do not fit in memory")
        }))
    }

    /// The text of a token, when it stands for one.
    #[must_use]
    pub fn text(&self, token: Token) -> Option<&str> {
        match token {
            Token::Text(index) => self.texts.get(index as usize).map(String::as_str),
            Token::Number(_) | Token::Unobserved => None,
        }
    }

    /// Returns a wrapper that displays a token in human-readable form.
    #[must_use]
    pub fn show(&self, token: Token) -> Shown<'_> {
        Shown { names: self, token }
    }
}

/// Displays a token with its text.
#[derive(Clone, Copy, Debug)]
pub struct Shown<'a> {
    /// Where texts are looked up.
    names: &'a Names,
    /// What is shown.
    token: Token,
}

impl fmt::Display for Shown<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.token {
            Token::Number(number) => write!(formatter, "{number}"),
            Token::Text(_) => match self.names.text(self.token).unwrap_or("(nameless)") {
                // Quote a numeric text, so that the text "7" is not mistaken for the number 7.
                text if text.parse::<i64>().is_ok() => write!(formatter, "{text:?}"),
                // Quote a text that would look like another value of the history.
                text if self.names.notations.contains_key(text)
                    && self.names.indexes.get(text).map(|it| Token::Text(*it))
                        == Some(self.token) =>
                {
                    write!(formatter, "{text:?}")
                }
                // Escape control characters and quote outer white space, so that corrupt bytes are
                // visible and cannot affect a terminal.
                text if text.contains(char::is_control) || text.trim() != text => {
                    write!(formatter, "{text:?}")
                }
                text => formatter.write_str(text),
            },
            Token::Unobserved => formatter.write_str("(a value nobody observed)"),
        }
    }
}
