//! The elements of a set, as a state of the search and as the result of a read.

use std::fmt;

use crate::models::trie::Trie;
use crate::token::Token;

/// An immutable set of tokens. Its copies share their memory, and neighboring numbers take a bit each.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Elements(Trie<u64>);

/// The first key of the texts. The numbers have the keys below it.
const TEXTS: u64 = 1 << 58;
const UNOBSERVED: u64 = TEXTS << 1;

/// Returns the key of a token's word in the trie, and its bit in that word.
fn place(token: Token) -> (u64, u64) {
    let (first, number) = match token {
        Token::Number(number) => (0, number.abs_diff(i64::MIN)),
        Token::Text(index) => (TEXTS, u64::from(index)),
        Token::Unobserved => (UNOBSERVED, 0),
    };
    (first + number / 64, 1 << (number % 64))
}

/// Returns the token of the lowest bit in a word.
fn lowest(key: u64, word: u64) -> Token {
    let number = key % TEXTS * 64 + u64::from(word.trailing_zeros());
    match key {
        ..TEXTS => Token::Number(i64::MIN.wrapping_add_unsigned(number)),
        TEXTS..UNOBSERVED => Token::Text(u32::try_from(number).expect("it was an index")),
        UNOBSERVED.. => Token::Unobserved,
    }
}

impl Elements {
    /// Returns whether the set has this element.
    #[must_use]
    pub fn contains(&self, token: Token) -> bool {
        let (key, bit) = place(token);
        self.word(key) & bit != 0
    }

    /// Iterates over the elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Token> {
        self.0.iter().flat_map(|(key, word)| {
            let words = std::iter::successors(Some(word), |word| Some(word & word.wrapping_sub(1)));
            words.take_while(|word| *word != 0).map(move |word| lowest(key, word))
        })
    }

    fn word(&self, key: u64) -> u64 {
        self.0.get(key).unwrap_or(0)
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|(_, word)| u64::from(word.count_ones())).sum()
    }

    /// Returns a copy in which an element is present or absent.
    pub(super) fn with(&self, token: Token, is_present: bool) -> Self {
        let (key, bit) = place(token);
        let before = self.word(key);
        let after = if is_present { before | bit } else { before & !bit };
        if after == before {
            return self.clone();
        }
        Self(self.0.with(key, (after != 0).then_some(after)))
    }

    /// Returns an element that only one of two sets has. May miss one only if their hashes are equal.
    pub(super) fn difference(&self, other: &Self) -> Option<Token> {
        let key = self.0.difference(&other.0)?;
        Some(lowest(key, self.word(key) ^ other.word(key)))
    }
}

impl FromIterator<Token> for Elements {
    fn from_iter<I: IntoIterator<Item = Token>>(tokens: I) -> Self {
        let mut words: Vec<(u64, u64)> = tokens.into_iter().map(place).collect();
        words.sort_unstable_by_key(|(key, _)| *key);
        words.dedup_by(|(key, bit), (kept, word)| {
            *word |= if key == kept { *bit } else { 0 };
            key == kept
        });
        Self(Trie::from_sorted(&words))
    }
}

impl fmt::Debug for Elements {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_token_comes_back_in_order() {
        let numbers = [i64::MIN, -65, -1, 0, 1, 63, 64, i64::MAX].map(Token::Number);
        let others = [Token::Text(0), Token::Text(u32::MAX), Token::Unobserved];
        let tokens: Vec<Token> = numbers.into_iter().chain(others).collect();
        let all: Elements = tokens.iter().rev().chain(&tokens).copied().collect();
        assert_eq!(all.iter().collect::<Vec<_>>(), tokens);
        assert_eq!(all.count(), 11);
        for token in tokens {
            let rest = all.with(token, false);
            assert!(all.contains(token) && !rest.contains(token));
            assert_eq!(rest.difference(&all), Some(token));
            assert_eq!(rest.with(token, true), all);
        }
    }
}
