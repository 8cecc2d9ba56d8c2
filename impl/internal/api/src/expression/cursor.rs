//! The parser state that all expressions share: the position, document paths and errors.
//!
//! A syntax error anywhere in the text takes precedence over semantic errors. The highest-priority
//! semantic error is therefore held back until the end of the text is reached.

use super::placeholders::Placeholders;
use super::reserved::is_reserved;
use super::token::{Token, TokenKind, tokens};
use super::wording::Wrong;
use ringleader_item::limits::{EXPRESSION_SIZE_MAX, PATH_LENGTH_MAX};
use ringleader_item::{AttributeValue, Path, PathElement, allowance};

/// The bytes charged to the memory budget for whatever is built from one token.
const WORD_SIZE: usize = 128;

/// Charges `bytes` to the request's memory budget.
pub(super) fn spend(bytes: usize) -> Result<(), String> {
    allowance::take(bytes).map_err(|error| error.to_string())
}

/// A cursor over the tokens of an expression.
pub(super) struct Cursor<'t, 'p, 'r> {
    text: &'t str,
    tokens: Vec<Token<'t>>,
    next: usize,
    pub(super) placeholders: &'p mut Placeholders<'r>,
    /// The cap on the rank of semantic errors. An error with a higher rank is treated as having
    /// this one.
    pub(super) rank_max: u8,
    /// The highest-priority semantic error so far, with its rank.
    meaning: Option<(u8, String)>,
    /// The position of the matching closing parenthesis for each opening one, indexed by position.
    /// Computed on first use.
    closing: Option<Vec<usize>>,
}

impl<'t, 'p, 'r> Cursor<'t, 'p, 'r> {
    /// Tokenizes a text and starts at its first token. Fails if the text is empty or too long.
    pub(super) fn start(
        text: &'t str,
        placeholders: &'p mut Placeholders<'r>,
    ) -> Result<Self, String> {
        if text.len() > EXPRESSION_SIZE_MAX {
            return Err(Wrong::TooLong(text.len()).into());
        }
        let tokens = tokens(text);
        if tokens.is_empty() {
            return Err(Wrong::Empty.into());
        }
        spend(tokens.len() * WORD_SIZE)?;
        Ok(Self {
            text,
            tokens,
            next: 0,
            placeholders,
            rank_max: u8::MAX,
            meaning: None,
            closing: None,
        })
    }

    /// Returns the highest-priority semantic error, if any. Call this at the end of the text.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.meaning.take().map_or(Ok(()), |(_, message)| Err(message))
    }

    pub(super) fn at_end(&self) -> bool {
        self.next == self.tokens.len()
    }

    /// Returns the index of the next token.
    pub(super) fn position(&self) -> usize {
        self.next
    }

    pub(super) fn advance(&mut self) {
        self.next += 1;
    }

    /// Steps back over the token that [`Cursor::advance`] or an `accept` method last consumed.
    pub(super) fn retreat(&mut self) {
        self.next -= 1;
    }

    pub(super) fn peek(&self, ahead: usize) -> Option<Token<'t>> {
        self.tokens.get(self.next + ahead).copied()
    }

    pub(super) fn accept_sign(&mut self, sign: &str) -> bool {
        let found = self.peek(0).is_some_and(|token| token.text == sign);
        self.next += usize::from(found);
        found
    }

    pub(super) fn require_sign(&mut self, sign: &str) -> Result<(), String> {
        if self.accept_sign(sign) { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub(super) fn accept_keyword(&mut self, keyword: &str) -> bool {
        let found = self.peek(0).is_some_and(|token| is_keyword(token.text, keyword));
        self.next += usize::from(found);
        found
    }

    /// Records a semantic error, unless one with the same or a higher priority is already recorded.
    pub(super) fn mean(&mut self, wrong: &Wrong<'_>) {
        let rank = wrong.rank().min(self.rank_max);
        if self.meaning.as_ref().is_none_or(|(foremost, _)| rank < *foremost) {
            self.meaning = Some((rank, wrong.to_string()));
        }
    }

    pub(super) fn has_error_of_meaning(&self) -> bool {
        self.meaning.is_some()
    }

    /// Returns whether the next token opens a parenthesized group that is followed by one of
    /// `words`.
    pub(super) fn is_group_before(&mut self, words: &[&str]) -> bool {
        if self.peek(0).is_none_or(|token| token.text != "(") {
            return false;
        }
        let closing = self.closing.get_or_insert_with(|| {
            let (mut closing, mut open) = (vec![self.tokens.len(); self.tokens.len()], Vec::new());
            for (at, token) in self.tokens.iter().enumerate() {
                match token.text {
                    "(" => open.push(at),
                    ")" => open.pop().into_iter().for_each(|start| closing[start] = at),
                    _ => {}
                }
            }
            closing
        });
        let after = self.tokens.get(closing[self.next] + 1);
        after.is_some_and(|token| words.iter().any(|word| is_keyword(token.text, word)))
    }

    /// Reads the closing parentheses for `count` opening ones. More than one pair is reported as
    /// redundant.
    pub(super) fn close(&mut self, count: usize) -> Result<(), String> {
        if count > 1 {
            self.mean(&Wrong::Parentheses);
        }
        (0..count).try_for_each(|_| self.require_sign(")"))
    }

    /// Returns the message for a syntax error at the next token.
    pub(super) fn syntax_error(&self) -> String {
        let token = self.peek(0).map_or("<EOF>", |token| token.text);
        let start = self.next.saturating_sub(1).min(self.tokens.len() - 1);
        let end = (self.next + 2).min(self.tokens.len());
        // Tokens are slices of the text.
        let offset = |token: &Token<'_>| token.text.as_ptr().addr() - self.text.as_ptr().addr();
        let last = &self.tokens[end - 1];
        let near = &self.text[offset(&self.tokens[start])..offset(last) + last.text.len()];
        Wrong::Syntax { token, near }.into()
    }

    /// Returns the function's name, if the next tokens start a function call.
    pub(super) fn call(&self) -> Option<&'t str> {
        let name = self.peek(0).filter(|it| it.kind == TokenKind::Word && !is_operator(it.text))?;
        self.peek(1).filter(|token| token.text == "(").map(|_| name.text)
    }

    /// Parses a `:value` placeholder. Returns `None` if it is not defined.
    pub(super) fn value(&mut self) -> Result<Option<AttributeValue>, String> {
        let is_value = |token: &Token<'_>| token.kind == TokenKind::ValuePlaceholder;
        let Some(token) = self.peek(0).filter(is_value) else { return Err(self.syntax_error()) };
        self.next += 1;
        let value = self.placeholders.value(token.text);
        // Charge for two copies, because a key condition copies the value once more.
        spend(2 * value.map_or(0, allowance::of_copy))?;
        let value = value.cloned();
        if value.is_none() {
            self.mean(&Wrong::UndefinedValue(token.text));
        }
        Ok(value)
    }

    /// Parses a document path. Returns `None` if the path has a semantic error.
    pub(super) fn path(&mut self) -> Result<Option<Path>, String> {
        let mut path = self.name()?.map(|root| Path { root, elements: Vec::new() });
        loop {
            let element = if self.accept_sign(".") {
                self.name()?.map(PathElement::Name)
            } else if self.accept_sign("[") {
                let index = self.index()?;
                self.require_sign("]")?;
                index.map(PathElement::Index)
            } else {
                break;
            };
            path = path.zip(element).map(|(mut path, element)| {
                path.elements.push(element);
                path
            });
        }
        let length = path.as_ref().map_or(0, |path| 1 + path.elements.len());
        if length > PATH_LENGTH_MAX {
            self.mean(&Wrong::PathTooLong(length));
            return Ok(None);
        }
        Ok(path)
    }

    fn name(&mut self) -> Result<Option<String>, String> {
        let Some(token) = self.peek(0) else { return Err(self.syntax_error()) };
        match token.kind {
            TokenKind::Word if !is_operator(token.text) => {
                self.next += 1;
                if is_reserved(token.text) {
                    self.mean(&Wrong::Reserved(token.text));
                    return Ok(None);
                }
                Ok(Some(token.text.to_owned()))
            }
            TokenKind::NamePlaceholder => {
                self.next += 1;
                let name = self.placeholders.name(token.text);
                // Charge for several copies: a projection stores the name three times, and building
                // an error message copies it even more often.
                spend(8 * name.map_or(0, str::len))?;
                let name = name.map(str::to_owned);
                if name.is_none() {
                    self.mean(&Wrong::UndefinedName(token.text));
                }
                Ok(name)
            }
            TokenKind::Word
            | TokenKind::ValuePlaceholder
            | TokenKind::Digits
            | TokenKind::Sign
            | TokenKind::Unknown => Err(self.syntax_error()),
        }
    }

    fn index(&mut self) -> Result<Option<u32>, String> {
        let Some(token) = self.peek(0).filter(|token| token.kind == TokenKind::Digits) else {
            return Err(self.syntax_error());
        };
        self.next += 1;
        let index = token.text.parse().ok();
        if index.is_none() {
            self.mean(&Wrong::Index(token.text));
        }
        Ok(index)
    }
}

/// The words that are always operators, wherever they appear.
const KEYWORDS: [&str; 5] = ["AND", "OR", "NOT", "BETWEEN", "IN"];

fn is_operator(word: &str) -> bool {
    KEYWORDS.iter().any(|keyword| is_keyword(word, keyword))
}

fn is_keyword(word: &str, keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword)
}

/// Formats a path as `DynamoDB` does: `[a, b, [0]]`.
pub(super) fn display(path: &Path) -> String {
    let mut names = vec![path.root.clone()];
    names.extend(path.elements.iter().map(|element| match element {
        PathElement::Name(name) => name.clone(),
        PathElement::Index(index) => format!("[{index}]"),
    }));
    format!("[{}]", names.join(", "))
}
